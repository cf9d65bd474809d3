/*
 * The activator's directory and installation, either of which may go away while a compute sleeps. The rules
 * are those of base/daemon/held-directory.ts and base/daemon/installation.ts.
 */
#ifndef OPENAURORA_ACTIVATOR_PLACE_H
#define OPENAURORA_ACTIVATOR_PLACE_H

#include <stdbool.h>

#define PLACE_CHECK_MS 2000

/* Notes what the working directory holds, which is that of the compute's cluster or branch. */
void place_hold(void);

/* Whether that directory was moved, replaced, deleted or emptied. */
bool place_is_lost(void);

/* Returns `file`, unless it is Node.js or the daemon's script, is gone, and another installation has it. */
const char *place_installed(const char *file);

#endif
