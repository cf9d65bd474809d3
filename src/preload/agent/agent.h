/* The client side of the page agent's protocol (PROTOCOL.md). Each process connects on first use. */
#ifndef OPENAURORA_PAGEIN_AGENT_H
#define OPENAURORA_PAGEIN_AGENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "../base/layouts.h"
#include "../layers.h"

#pragma GCC visibility push(hidden)

/* The errno of a read that needs history which storage no longer keeps (gone.c). */
#define HISTORY_GONE EKEYEXPIRED

/* Sets the socket path, which is copied, and the timeout for one operation. */
void agent_configure(const char *socket_path, int timeout_ms);

const char *agent_socket_path(void);

/* If an operation of this server has just timed out, or failed for a reason that sessions are to see: that
 * text. */
char *agent_failure(void);

/* Monotonic clock, milliseconds. */
int64_t agent_now_ms(void);

/* Returns the deadline of an operation that starts now. */
int64_t agent_deadline(void);

/*
 * Fetches `count` (1..RUN_MAX) blocks of the file `rel`, a path relative to the data directory, and retries
 * until `deadline_ms`. Returns the pages, aligned for direct I/O and valid until the next call, or NULL with
 * the reason in `why`. `keep` is set if they should be cached on disk. The caller holds agent_lock().
 */
char *agent_fetch(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms, bool *keep, char *why,
                  size_t why_size);

/*
 * Like agent_fetch(), for blocks that were not found in the pool. The agent may instead leave their names,
 * and set `is_named`; the result is then NULL.
 */
char *agent_fetch_or_name(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms, bool *keep,
                          bool *is_named, char *why, size_t why_size);

/* Has pages from the pool compared with storage's. 0, or -1 with `why`. The caller holds agent_lock(). */
int agent_check(const char *rel, uint32_t first, uint32_t count, const char *pooled, char *why,
                size_t why_size);

/* Has a borrowed page compared with storage's. 0, or -1 with `why`. */
int agent_check_borrowed(const char *rel, uint32_t block, const char *page, char *why, size_t why_size);

/* Reports the check of a write that was to be dropped. Otherwise like agent_check(). */
int agent_dropped(const char *rel, uint32_t block, bool is_right, char *why, size_t why_size);

/*
 * Like agent_fetch(), for blocks of which only one is needed. NULL if the cache has no space for them, or any
 * cannot be read now; the caller then fetches that block alone.
 */
char *agent_fetch_group(const char *rel, uint32_t first, uint32_t count, int64_t deadline_ms);

/* Announces that blocks will be wanted soon. Never waits, never fails. */
void agent_hint(const char *rel, uint32_t first, uint32_t count);

/* Makes a file's content durable in the volume. 0, or -1 with the reason in `why`. */
int agent_put_file(const char *name, const char *content, uint32_t size, char *why, size_t why_size);

/* Fetches one block as of `lsn` into `page`. 0, or -1 with the reason in `why`. */
int agent_fetch_at(const char *rel, uint32_t block, uint64_t lsn, char *page, char *why, size_t why_size);

/* Reports a damaged block. `obstacle` is NULL if it was repaired, and otherwise goes into agent_failure(). */
void agent_damaged(const char *rel, uint32_t block, const char *obstacle);

/* Creates a pending database directory (databases.h). 0, or -1 with the reason in `why`. */
int agent_make_directory(const char *rel, char *why, size_t why_size);

/* Reports the LSN from which storage has this file's database, a copy. 0, or -1 with the reason in `why`. */
int agent_copied(const char *rel, uint64_t lsn, char *why, size_t why_size);

/* The changes of replication slots that agent_slot() reports; PROTOCOL.md. */
enum {
    SLOT_SAVE = 1,
    SLOT_SAVE_AT_SHUTDOWN = 2,
    SLOT_DROP = 3,
    SLOT_MAPPINGS = 4,
    SLOT_DROP_AT_SHUTDOWN = 5,
    SLOT_CHECKPOINT = 6,
    SLOT_INIT_FORKS = 7,
    SLOT_WRITTEN_BLOCKS = 8
};

/*
 * Returns `*size` bytes of WAL records that store the change, valid until the next request, or NULL with the
 * reason in `why`.
 */
const char *agent_slot(uint32_t action, const char *name, const char *state, uint32_t state_size,
                       uint32_t *size, char *why, size_t why_size);

/*
 * Fetches a WAL segment from storage into pg_wal. 0, or -1 with the reason in `why`; errno is HISTORY_GONE if
 * storage does not have it.
 */
int agent_fetch_segment(const char *name, char *why, size_t why_size);

void agent_lock(void);
void agent_unlock(void);

#pragma GCC visibility pop
#endif
