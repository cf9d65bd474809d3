#define _GNU_SOURCE
#include "copy-table.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#include "../base/server.h"
#include "../base/shared.h"

#define COPIES_MAX 2048
/* About 58,000 files. Only the part that is in use takes memory. */
#define LIST_BYTES (1u << 20)

/* In place of a key. */
#define UNUSED 0
#define TAKEN UINT64_MAX

static struct {
    /* Aligned for madvise(). */
    uint8_t lists[COPIES_MAX][LIST_BYTES];
    uint64_t keys[COPIES_MAX];
    /* Slots are taken in turn, so that one which has just been freed is not used again soon. */
    uint32_t turns, count;
    struct copy copies[COPIES_MAX];
} *table;

#define LOAD(field) __atomic_load_n(&(field), __ATOMIC_SEQ_CST)
#define STORE(field, value) __atomic_store_n(&(field), value, __ATOMIC_SEQ_CST)

static uint64_t key_of(struct place place) { return (uint64_t) place.spc << 32 | place.db; }

void copy_table_join(void)
{
    table = map_shared("openaurora-copies", sizeof *table);
    if (!table) complain("copies of databases will get all their files at once: %s", strerror(errno));
}

struct copy *copy_at(struct place place)
{
    if (!table || LOAD(table->count) == 0) return NULL;
    /* The newest copy is the likeliest. */
    uint32_t turns = LOAD(table->turns);
    for (uint32_t back = 1; back <= COPIES_MAX && (back <= turns || turns > COPIES_MAX); back++) {
        uint32_t slot = (turns - back) % COPIES_MAX;
        if (LOAD(table->keys[slot]) == key_of(place)) return &table->copies[slot];
    }
    return NULL;
}

/* Returns COPIES_MAX if all are in use. */
static uint32_t take_slot(void)
{
    for (uint32_t tries = 0; tries < COPIES_MAX; tries++) {
        uint32_t slot = __atomic_fetch_add(&table->turns, 1, __ATOMIC_SEQ_CST) % COPIES_MAX;
        uint64_t unused = UNUSED;
        if (__atomic_compare_exchange_n(&table->keys[slot], &unused, TAKEN, false, __ATOMIC_SEQ_CST,
                                        __ATOMIC_SEQ_CST))
            return slot;
    }
    return COPIES_MAX;
}

bool copy_add(struct place place, const char *template, uint64_t point, const struct late_file *files,
              uint32_t count, const struct stat *st)
{
    size_t states_at = sizeof(struct late_contents) + count * sizeof *files;
    if (!table || states_at + count > LIST_BYTES || strlen(template) >= DIRECTORY_BYTES) return false;
    uint32_t slot = take_slot();
    if (slot == COPIES_MAX) return false;
    struct copy *copy = &table->copies[slot];
    /* A process may still be waiting for the mutex of the slot's last copy. */
    if (!copy->list.contents) init_shared_mutex(&copy->mutex);
    struct late_contents *contents = (struct late_contents *) table->lists[slot];
    contents->count = count;
    memcpy(contents->files, files, count * sizeof *files);
    uint8_t *states = memset(table->lists[slot] + states_at, FILE_WAITS, count);
    copy->list = (struct late_list){.place = place, .contents = contents, .states = states, .st = *st};
    strcpy(copy->template, template);
    copy->point = point;
    __atomic_add_fetch(&table->count, 1, __ATOMIC_SEQ_CST);
    STORE(table->keys[slot], key_of(place));
    return true;
}

void copy_remove(struct place place)
{
    struct copy *copy = copy_at(place);
    if (!copy || !copy_lock(&copy->list, place)) return;
    size_t slot = (size_t) (copy - table->copies);
    STORE(table->keys[slot], TAKEN);
    copy_unlock(&copy->list);
    madvise(table->lists[slot], LIST_BYTES, MADV_REMOVE);
    __atomic_sub_fetch(&table->count, 1, __ATOMIC_SEQ_CST);
    STORE(table->keys[slot], UNUSED);
}

bool copy_lock(struct late_list *list, struct place place)
{
    struct copy *copy = (struct copy *) list;
    lock_shared_mutex(&copy->mutex);
    if (LOAD(table->keys[copy - table->copies]) == key_of(place)) return true;
    copy_unlock(list);
    return false;
}

void copy_unlock(struct late_list *list) { pthread_mutex_unlock(&((struct copy *) list)->mutex); }
