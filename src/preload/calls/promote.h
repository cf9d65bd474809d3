/* Prevents a standby from being promoted by PostgreSQL's own means. */
#ifndef OPENAURORA_PAGEIN_PROMOTE_H
#define OPENAURORA_PAGEIN_PROMOTE_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

/*
 * Whether this is the file that promotes a standby (PROMOTE_SIGNAL_FILE, xlogrecovery.c). If so, sets errno
 * to EPERM and logs what to do instead.
 */
bool refuses_promotion(const char *path);
/* Whether this is that file, which stat() must not find. Removes it if it was created from outside. */
bool takes_promotion(const char *path);

#pragma GCC visibility pop
#endif
