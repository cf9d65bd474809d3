/*
 * Returns the WAL buffers to the kernel until they are used. PostgreSQL fills them with zeros at its start,
 * which takes megabytes of memory that a server with few writes never needs. A page that is returned reads as
 * zeros.
 */
#ifndef OPENAURORA_PAGEIN_ZERO_PAGES_H
#define OPENAURORA_PAGEIN_ZERO_PAGES_H

#pragma GCC visibility push(hidden)

/* Only for a postmaster that has no children yet: nothing may write to shared memory meanwhile. */
void zero_pages_return(void);

#pragma GCC visibility pop
#endif
