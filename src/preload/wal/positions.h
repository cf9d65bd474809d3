/* How far this server's WAL has got, for stamps and repairs (files/stamped.h) and for the list of buffers. */
#ifndef OPENAURORA_PAGEIN_POSITIONS_H
#define OPENAURORA_PAGEIN_POSITIONS_H

#include <stdint.h>

#pragma GCC visibility push(hidden)

/* Call this in the postmaster, before its first fork. 0, or -1 with errno. */
int positions_join(void);

/* On a primary: the end of the last record that was inserted. It takes a spinlock. */
uint64_t position_inserted(void);

/* On a standby: the ends of the last record that was replayed completely, and of the last that was begun. */
uint64_t position_replayed(void);
uint64_t position_replaying(void);

#pragma GCC visibility pop
#endif
