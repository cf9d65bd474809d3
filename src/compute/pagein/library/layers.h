/*
 * The page-in library: demand paging for an unmodified PostgreSQL. Preloaded into postgres, it fetches absent blocks of relation and SLRU files from
 * the compute daemon's page agent on first use. PROTOCOL.md has the formats of the maps and of the wire.
 *
 * Each folder is a floor. A file includes and calls only files of its own floor and of those below, and never in a circle
 * (test/compute/pagein-layers.test.ts). Below calls/, the C library is called through `real`: a plain close() would lead back to the top.
 *
 *   calls/   The C library's functions that postgres calls, and the library's start. No other floor exports a symbol.
 *            Promise: to PostgreSQL every file looks whole and local, and a failure is an errno or an SQL error, never a page of zeros.
 *   door/    The process that holds a sleeping compute's port, and the postmaster's side of it.
 *            Promise: a client that comes while PostgreSQL starts, stops for sleep or is gone waits, with its bytes unread.
 *   log/     PostgreSQL's log, commits and replication slots.
 *            Promise: no commit is answered, and no log or change leaves the server, before a write quorum has it; log that storage lacks is bounded.
 *   files/   Files, their remote maps, and the reading and writing of their blocks.
 *            Promise: a read returns the bytes last written, or else storage's page; a present block is read without a lock or a system call of ours.
 *   cache/   The marks in a map, and the sweeper, which gives blocks up.
 *            Promise: a block leaves the disk only if the same page will come back. page-rule.h is the one place that decides this.
 *   agent/   The client of the page agent's protocol.
 *            Promise: a request is retried until its deadline or the postmaster's death, and ends with a whole answer or with a reason.
 *   base/    The C library's own functions, paths, and the symbols of the running PostgreSQL.
 *            Promise: it knows nothing of blocks or storage.
 *
 * The units below are shared by all floors.
 */
#ifndef OPENAURORA_PAGEIN_FLOORS_H
#define OPENAURORA_PAGEIN_FLOORS_H

#include <stdint.h>

/* Longest run of blocks that is handled at once; the agent refuses a longer FETCH. */
#define RUN_MAX 128

/* Blocks [first, end) of the mapped part of a file. */
struct range {
    uint32_t first, end;
};

#endif
