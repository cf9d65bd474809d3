/*
 * The page-in library: demand paging for an unmodified PostgreSQL. It is preloaded into postgres, and fetches
 * absent blocks of relation and SLRU files from the compute daemon's page agent on first use. PROTOCOL.md
 * describes the formats of the maps and of the wire protocol.
 *
 * Each directory is a layer. A file includes and calls only files of its own layer or a lower one, and never
 * in a cycle (test/compute/pagein-layers.test.ts). Below calls/, the C library is called through `real`,
 * because a plain close() would lead back to the top. From the top, with the guarantee that each provides:
 *
 *   calls/   The C library functions that the library intercepts, and its startup. No other layer exports
 *            symbols. To PostgreSQL every file looks complete and local, and a failure is an errno or an SQL
 *            error, never a page of zeros.
 *   clients/ Who may connect. pg_hba.conf applies to the client of a gateway, and neither a rule nor an SQL
 *            statement locks the daemon out.
 *   sleep/   The postmaster's side of the activator. A client that connects while PostgreSQL is starting,
 *            going to sleep or asleep is kept waiting, with its bytes unread.
 *   buffers/ What the files lack of the shared buffers. A block that lacks a change is not lent.
 *   wal/     PostgreSQL's WAL, commits and replication slots. No commit is acknowledged, and no WAL or change
 *            leaves the server, before a write quorum has it. The WAL that storage lacks is bounded.
 *   files/   Files, their remote maps, and block I/O. A read returns the bytes last written, or else
 *            storage's page or a lender's copy of it, and never damaged ones. Reading a present block costs
 *            a checksum, but no lock and no extra system call. A file that something else has removed or
 *            cut short ends the run.
 *   cache/   The marks in a map, and the sweeper, which evicts blocks. A block leaves the disk only if the
 *            same page will come back, and page-rule.h alone decides that.
 *   pool/    The reader of the page pool. A hit is the page that the agent would have sent; anything else,
 *            whatever the pool holds, is a miss.
 *   agent/   The client of the page agent. A request is retried until its deadline or the postmaster's death,
 *            and ends with a complete reply or with a reason.
 *   base/    The C library's own functions, paths, PostgreSQL's symbols and layouts, and the reports for
 *            traces. It knows nothing of storage.
 *
 * Below all of them is the format of the pool, in src/engine/pages/pool/reader.
 *
 * activator/ is not part of the library. It is a separate program, which holds a sleeping compute's port.
 *
 * The definitions below are shared by all layers.
 */
#ifndef OPENAURORA_PAGEIN_LAYERS_H
#define OPENAURORA_PAGEIN_LAYERS_H

#include <stdint.h>

/* Longest run of blocks that is handled at once; the agent refuses a longer FETCH. */
#define RUN_MAX 128

/* Blocks [first, end) of the mapped part of a file. */
struct range {
    uint32_t first, end;
};

#endif
