#define _GNU_SOURCE
#include "hints.h"

#include <string.h>
#include <sys/mman.h>

#include "../../engine/pages/pool/reader/format.h"
#include "../cache/page-rule.h"
#include "../pool/pool.h"

#define PLACES (1u << 17)
/* The lowest bits of a note. */
enum { WAS_DROPPED = 1, WAS_BORROWED = 2, NOTE_FLAGS = 3 };

/* Shared by the server's processes. A note that another block has replaced only costs a write. */
static uint64_t *notes;
static bool drops_always;

bool hints_are_always_dropped(void) { return drops_always; }

void hints_configure(bool always)
{
    drops_always = always;
    void *shared =
        mmap(NULL, PLACES * sizeof *notes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared != MAP_FAILED) notes = shared;
}

static uint64_t mix(uint64_t x)
{
    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
    x = (x ^ x >> 27) * 0x94d049bb133111ebu;
    return x ^ x >> 31;
}

/* A hash of the block, its page's LSN, and the checksum of all but the hints. 0 if it is no heap page. */
static uint64_t note_of(uint32_t file, uint32_t block, const char *page)
{
    uint8_t copy[BLOCK_SIZE];
    uint64_t lsn;
    memcpy(copy, page, sizeof copy);
    if (!clear_heap_hints(copy)) return 0;
    memcpy(&lsn, copy, sizeof lsn);
    uint64_t hash = mix(mix(mix((uint64_t) file << 32 | block) ^ lsn) ^ pool_crc(copy, sizeof copy));
    return hash & ~(uint64_t) NOTE_FLAGS;
}

static uint32_t file_of(const struct tracked *t) { return pool_crc(t->rel, strlen(t->rel)); }

static void add_note(uint32_t file, uint32_t block, const char *page, uint64_t flags)
{
    uint64_t *place = &notes[(file + block) % PLACES], note = note_of(file, block, page) | flags;
    if ((__atomic_load_n(place, __ATOMIC_RELAXED) & ~(uint64_t) WAS_DROPPED) != note)
        __atomic_store_n(place, note, __ATOMIC_RELAXED);
}

void hints_note(const struct tracked *t, struct range run, const char *pages)
{
    if (!notes || !file_may_leave(t->rel)) return;
    uint32_t file = file_of(t);
    for (uint32_t block = run.first; block < run.end; block++, pages += BLOCK_SIZE)
        add_note(file, block, pages, 0);
}

void hints_note_borrowed(const struct tracked *t, uint32_t block, const char *page)
{
    if (notes && page_may_get_hints((const uint8_t *) page)) add_note(file_of(t), block, page, WAS_BORROWED);
}

bool hints_was_borrowed(const struct tracked *t, uint32_t block)
{
    return __atomic_load_n(&notes[(file_of(t) + block) % PLACES], __ATOMIC_RELAXED) & WAS_BORROWED;
}

bool hints_alone_differ(const char *page, const char *other)
{
    uint8_t copies[2][BLOCK_SIZE];
    memcpy(copies[0], page, BLOCK_SIZE);
    memcpy(copies[1], other, BLOCK_SIZE);
    return clear_heap_hints(copies[0]) && clear_heap_hints(copies[1]) &&
           memcmp(copies[0], copies[1], BLOCK_SIZE) == 0;
}

bool hints_drop(const struct tracked *t, uint32_t length, uint32_t block, const char *page)
{
    if (!notes || block >= length || state_of(t, block) != REMOTE) return false;
    uint32_t file = file_of(t);
    uint64_t *place = &notes[(file + block) % PLACES], noted = __atomic_load_n(place, __ATOMIC_RELAXED);
    if (noted <= NOTE_FLAGS || (noted & ~(uint64_t) NOTE_FLAGS) != note_of(file, block, page)) return false;
    if (noted & WAS_DROPPED) return drops_always || pool_disk_is_short();
    __atomic_store_n(place, noted | WAS_DROPPED, __ATOMIC_RELAXED);
    return true;
}
