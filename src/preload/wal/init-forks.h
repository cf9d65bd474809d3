/*
 * Puts the blocks that PostgreSQL writes without WAL (files/written.h) into the WAL before anybody relies on
 * them: the init forks that a transaction has made before it commits, and all such blocks before a checkpoint
 * ends. PostgreSQL itself promises an unlogged init fork only once it is synced. But here a branch or a
 * failover needs no checkpoint, and would otherwise get an index that cannot be used.
 */
#ifndef OPENAURORA_PAGEIN_INIT_FORKS_H
#define OPENAURORA_PAGEIN_INIT_FORKS_H

#pragma GCC visibility push(hidden)

void init_forks_join(void);

/* Reports a file that this process has created. Preserves errno. */
void init_forks_created(const char *path);

/* Reports a directory that this process is about to list. A checkpoint lists pg_wal after all its writes. */
void init_forks_listing(const char *path);

#pragma GCC visibility pop
#endif
