/*
 * Keeps all roles from the relations that a logical follower has withheld, because they may be empty or lack
 * partitions. Privileges alone would stop neither superusers nor the members of pg_read_all_data. The
 * condition is in the catalogs, so it also holds on replicas and at earlier LSNs.
 */
#ifndef OPENAURORA_PAGEIN_WITHHELD_H
#define OPENAURORA_PAGEIN_WITHHELD_H

#pragma GCC visibility push(hidden)

void withheld_join(void);

#pragma GCC visibility pop
#endif
