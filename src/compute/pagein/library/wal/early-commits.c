#define _GNU_SOURCE
#include "early-commits.h"

#include <string.h>
#include <sys/mman.h>

#include "../../../../engine/pages/pool/reader/format.h"
#include "../base/server.h"
#include "walgate.h"

static struct {
    /* The count stays raised if a process dies within its commit. */
    uint64_t under_way, last_end;
    /* For each place, the end of the WAL at the last write that was noted. */
    uint64_t written_at[WRITE_PLACES];
} *shared;

static bool is_under_way;

static void raise_to(uint64_t *word, uint64_t lsn)
{
    uint64_t seen = __atomic_load_n(word, __ATOMIC_SEQ_CST);
    while (seen < lsn &&
           !__atomic_compare_exchange_n(word, &seen, lsn, true, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) {
    }
}

bool early_commits_join(void)
{
    void *mapped = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (mapped != MAP_FAILED) shared = mapped;
    return shared != NULL;
}

void early_commit_begins(void)
{
    if (!shared || is_under_way) return;
    is_under_way = true;
    __atomic_fetch_add(&shared->under_way, 1, __ATOMIC_SEQ_CST);
}

void early_commit_ends(void)
{
    if (!is_under_way) return;
    is_under_way = false;
    raise_to(&shared->last_end, *server.XactLastCommitEnd);
    __atomic_fetch_sub(&shared->under_way, 1, __ATOMIC_SEQ_CST);
}

bool early_commits_before(uint64_t lsn)
{
    /* In this order, a commit that ends between the two loads is seen by the second. */
    return !shared || (__atomic_load_n(&shared->under_way, __ATOMIC_SEQ_CST) == 0 &&
                       __atomic_load_n(&shared->last_end, __ATOMIC_SEQ_CST) <= lsn);
}

void early_commits_written(const char *rel, struct range r)
{
    if (!shared) return;
    __atomic_thread_fence(
        __ATOMIC_SEQ_CST); /* the loads below must not overtake the kernel's copy of the page */
    if (early_commits_before(walgate_durable())) return;
    uint64_t end = server.GetXLogInsertRecPtr();
    uint32_t file = pool_crc(rel, strlen(rel));
    for (uint32_t block = r.first; block < r.end; block++)
        raise_to(&shared->written_at[(file + block) % WRITE_PLACES], end);
}

bool early_commits_marked(uint32_t place, uint64_t lsn) { return shared && shared->written_at[place] > lsn; }
