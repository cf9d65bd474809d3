/*
 * CREATE DATABASE without copying. The library makes the statement copy files, unless it names a strategy:
 * PostgreSQL's default writes every page of the template to the WAL, whereas file_copy logs only the fact,
 * and storage defers its own copy. The usual cost, two checkpoints, is small when nothing is synced to disk.
 *
 * PostgreSQL then creates the new directory, and lists the template's to copy each file. The library leaves
 * the relations out of that listing. They get a list instead, from which their files are created on first use
 * (files/late.h). Their blocks come from the template's files (files/templates.h), or else from storage.
 */
#ifndef OPENAURORA_PAGEIN_COPIES_H
#define OPENAURORA_PAGEIN_COPIES_H

#pragma GCC visibility push(hidden)

/* To be called when the server is joined. */
void copies_join(void);

/* Reports a directory that PostgreSQL has just created. */
void copy_directory_made(const char *path);

/* Why PostgreSQL lists a directory. */
enum listing_use {
    LISTS_OTHERWISE,
    /* It wants to know only whether a template's directory is empty. */
    LISTS_TO_TEST,
    /* It is about to copy a template's files. The result is given once. */
    LISTS_TO_COPY,
    /* DROP DATABASE is about to remove the files. */
    LISTS_TO_DROP,
};
enum listing_use listing_use_of(const char *path);

/* The directory that the files are copied to, after LISTS_TO_COPY. */
const char *copy_target(void);

#pragma GCC visibility pop
#endif
