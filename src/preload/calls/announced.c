#define _GNU_SOURCE
#include "announced.h"

#include <dlfcn.h>
#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#include "../agent/agent.h"
#include "../base/paths.h"
#include "../base/server.h"
#include "../files/borrowed.h"
#include "../files/templates.h"
#include "../pool/pool.h"

#define REMEMBERED_HANDLES 1024

static const struct aio_control **aio;
/* Shared by all workers. NULL if there can be none. */
static uint64_t *seen;

void announce(const struct tracked *t, struct range r)
{
    if (r.end - r.first > RUN_MAX) r.end = r.first + RUN_MAX;
    for (struct range run = remote_run(t, r); run.first < run.end; run = remote_run(t, r)) {
        if (count_lent(t, run) == 0 && !template_has(t, run) &&
            !pool_has(t->rel, run.first, run.end - run.first))
            agent_hint(t->rel, run.first, run.end - run.first);
        r.first = run.end;
    }
}

void announced_join(void)
{
    aio = dlsym(RTLD_DEFAULT, "pgaio_ctl");
    if (!aio) return; /* before PostgreSQL 18 */
    void *shared = mmap(NULL, REMEMBERED_HANDLES * sizeof *seen, PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared != MAP_FAILED) seen = shared;
    else complain("queued reads will not be announced: %s", strerror(errno));
}

/* Whether no worker has seen the handle's current read yet. A collision costs one more hint. */
static bool is_new(uint32_t index, uint64_t generation)
{
    uint64_t id = generation << 32 | index;
    return __atomic_exchange_n(&seen[index % REMEMBERED_HANDLES], id, __ATOMIC_RELAXED) != id;
}

/* The handles are read without a lock. One that changes meanwhile causes at worst a needless hint. */
void announce_queued(const struct tracked *t, struct range own)
{
    if (!seen || *server.MyBackendType != B_IO_WORKER) return;
    const struct aio_control *control = *aio;
    struct block_range file;
    /* The agent is far ahead of a sequential scan. */
    if (own.end - own.first >= SCAN_BLOCKS || !parse_main_fork(t->rel, &file)) return;
    /* Each process has the same number of handles. PostgreSQL leaves its own count of processes at 0. */
    uint32_t each = control->backends[1].first_handle;
    for (uint32_t b = 0; each > 0 && b < control->handle_count / each; b++) {
        if (control->backends[b].in_flight == 0) continue;
        uint32_t from = control->backends[b].first_handle;
        for (uint32_t i = from; i < from + each && i < control->handle_count; i++) {
            const volatile struct aio_handle *io = &control->handles[i];
            if (io->state != AIO_SUBMITTED || io->op != AIO_READ || io->target != AIO_TARGET_RELATION)
                continue;
            uint32_t block = io->first, count = io->count, first = block % SEGMENT_BLOCKS;
            if (io->database != file.database || io->relation != file.relation ||
                block - first != file.first || count >= SCAN_BLOCKS)
                continue;
            if (is_new(i, io->generation) && first != own.first)
                announce(t, blocks_of(t, (off_t) first * BLOCK_SIZE, (size_t) count * BLOCK_SIZE));
        }
    }
}
