/*
 * Ends the server when something else has removed, replaced or shortened one of its files. Its daemon then
 * starts a new one from storage.
 */
#ifndef OPENAURORA_PAGEIN_LOST_H
#define OPENAURORA_PAGEIN_LOST_H

#include <stdbool.h>

#pragma GCC visibility push(hidden)

/* Call this in the postmaster, before it forks. Returns 0, or -1 with errno. */
int lost_join(void);

/*
 * Logs that `name` `what`, as in "is missing", and shuts the server down at once. Returns -1 with errno EIO,
 * so that the caller's operation fails meanwhile. In another program than the server it only does that.
 */
int file_lost(const char *name, const char *what);
/* The same after a failed call on a file that must exist, if errno says that it is gone or off limits. */
int lost_if_gone(const char *name);

/* Whether any process of the server has called file_lost(). */
bool files_are_lost(void);

#pragma GCC visibility pop
#endif
