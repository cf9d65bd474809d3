/* The highest LSN at which this run has read from storage. The daemon raises it in MAPS/read-lsn beforehand.
 */
#ifndef OPENAURORA_PAGEIN_READ_LSN_H
#define OPENAURORA_PAGEIN_READ_LSN_H

#include <stdint.h>

#pragma GCC visibility push(hidden)

/* 0, also if there is no such file, or -1 with errno. */
int read_lsn_configure(void);

/* The stamp for pages that have just been fetched. STAMP_FETCHED if the LSN is not known. */
uint64_t read_lsn(void);

#pragma GCC visibility pop
#endif
