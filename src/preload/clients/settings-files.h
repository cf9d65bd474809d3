/*
 * PostgreSQL names the user's own files in hba_file, ident_file and config_file, so that edits of those files
 * last. This file supplies what the server must read besides them, or in their place.
 */
#ifndef OPENAURORA_PAGEIN_SETTINGS_FILES_H
#define OPENAURORA_PAGEIN_SETTINGS_FILES_H

#include <stdio.h>

#pragma GCC visibility push(hidden)

/*
 * The text that the postmaster loads in place of pg_hba.conf or pg_ident.conf: the daemon's own rules, and
 * then a directive that includes the file. NULL for any other use of any file.
 */
char *access_rules_for(const char *path);
/* The corrected copy of postgresql.conf (compute/settings/flattened.ts), if `path` names that file and it has
 * one. */
FILE *settings_copy_for(const char *path);

#pragma GCC visibility pop
#endif
