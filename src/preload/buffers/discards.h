/*
 * Records the databases whose files may lack changes for good, because dirty buffers were discarded and the
 * files stayed. Each has an empty file MAPS/stale-OID. Its blocks are neither lent nor adopted.
 */
#ifndef OPENAURORA_PAGEIN_DISCARDS_H
#define OPENAURORA_PAGEIN_DISCARDS_H

#pragma GCC visibility push(hidden)

void discards_join(void);

/* PostgreSQL only warns if it cannot truncate or remove a dropped relation's file. This preserves errno. */
void removal_failed(const char *rel);

#pragma GCC visibility pop
#endif
