/* Refuses statements that would succeed but be useless or harmful here, or that storage could not replay. */
#ifndef OPENAURORA_PAGEIN_REFUSALS_H
#define OPENAURORA_PAGEIN_REFUSALS_H

#pragma GCC visibility push(hidden)

void refusals_join(void);

/*
 * Raises an error if this process is making a base backup of a masked branch, whose pages have the old row
 * versions. PostgreSQL has no hook for that, but the backup lists a directory before it sends any file.
 */
void refuse_masked_backup(void);

#pragma GCC visibility pop
#endif
