#define _GNU_SOURCE
#include "late.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../cache/marks.h"
#include "../layers.h"
#include "copy-table.h"
#include "databases.h"

#define MAGIC 0x5050414fu /* OAPP */

/* The lists that this process has used. None is ever removed, so they can be read without the mutex. */
static struct late_list *lists;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

/* ---- lists ---- */

static struct late_list *known(struct place place)
{
    struct late_list *list = __atomic_load_n(&lists, __ATOMIC_ACQUIRE);
    while (list && (list->place.spc != place.spc || list->place.db != place.db)) list = list->next;
    return list;
}

static int open_list(struct late_list *list)
{
    int fd = real.open(list->path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return lost_if_gone(list->path);
    struct late_contents *mapped = MAP_FAILED;
    if (fstat(fd, &list->st) == 0) {
        if (list->st.st_size == 0) file_lost(list->path, "has been cut short");
        else mapped = mmap(NULL, (size_t) list->st.st_size, PROT_READ, MAP_SHARED, fd, 0);
    }
    int saved = errno;
    real.close(fd);
    errno = saved;
    if (mapped == MAP_FAILED) return -1;
    size_t states_at = sizeof *mapped + mapped->count * sizeof mapped->files[0];
    if (mapped->magic != MAGIC || (size_t) list->st.st_size != states_at + mapped->count) {
        munmap(mapped, (size_t) list->st.st_size);
        return file_lost(list->path, "is damaged");
    }
    list->contents = mapped;
    list->states = (uint8_t *) mapped + states_at;
    return 0;
}

/* NULL with errno when it cannot be used. */
static struct late_list *load(const char *rel, size_t length, struct place place)
{
    char path[PATH_MAX], name[PATH_MAX];
    snprintf(name, sizeof name, "late/%.*s", (int) length, rel);
    if (map_path(path, name) < 0) return NULL;
    pthread_mutex_lock(&mutex);
    struct late_list *list = known(place);
    if (!list && (list = calloc(1, sizeof *list + strlen(path) + 1))) {
        list->place = place;
        list->path = strcpy((char *) (list + 1), path);
        if (open_list(list) == 0) {
            list->next = lists;
            __atomic_store_n(&lists, list, __ATOMIC_RELEASE);
        } else {
            int saved = errno;
            complain("%s: cannot be used: %s", path, strerror(saved));
            free(list);
            list = NULL;
            errno = saved == ENOENT ? EIO : saved;
        }
    }
    pthread_mutex_unlock(&mutex);
    return list;
}

/*
 * Finds the list of the directory that contains a path, and sets `name` to the rest of the path. Returns 2 if
 * this process has just ensured that the directory exists, 1 if it knew that already, 0 if the directory has
 * no list, and -1 with errno.
 */
static int find_list(const char *rel, struct late_list **list, const char **name)
{
    struct place place;
    size_t length = place_of(rel, &place);
    if (length == 0) return 0;
    *name = rel + length + strspn(rel + length, "/");
    struct copy *copy = copy_at(place);
    if ((*list = copy ? &copy->list : known(place))) return 1;
    int ready = database_ready(rel, length, place);
    if (ready <= 0) return ready;
    return (*list = load(rel, length, place)) ? 2 : -1;
}

int late_directory(const char *rel, const struct late_list **list)
{
    const char *name;
    struct late_list *found = NULL;
    int saved = errno, result = find_list(rel, &found, &name);
    if (result >= 0) errno = saved;
    *list = result > 0 && *name == '\0' ? found : NULL;
    return result < 0 ? -1 : 0;
}

/* ---- names ---- */

static const char *const fork_names[] = {"", "_fsm", "_vm", "_init"};

bool parse_file_name(const char *name, uint32_t *rel, uint32_t *fork, uint32_t *segment)
{
    char *end;
    if (*name < '1' || *name > '9') return false;
    unsigned long number = strtoul(name, &end, 10);
    size_t length = strcspn(end, ".");
    for (*fork = 0; strlen(fork_names[*fork]) != length || memcmp(end, fork_names[*fork], length) != 0;)
        if (++*fork == sizeof fork_names / sizeof fork_names[0]) return false;
    end += length;
    *rel = (uint32_t) number;
    *segment = *end == '.' && end[1] >= '1' && end[1] <= '9' ? (uint32_t) strtoul(end + 1, &end, 10) : 0;
    return *end == '\0' && number <= UINT32_MAX;
}

size_t late_named(const struct late_list *list, const char *name)
{
    uint32_t rel, fork, segment;
    if (!parse_file_name(name, &rel, &fork, &segment) || segment > 0) return SIZE_MAX;
    size_t low = 0, high = list->contents->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        const struct late_file *file = &list->contents->files[middle];
        if (file->rel < rel || (file->rel == rel && file->fork < fork)) low = middle + 1;
        else high = middle;
    }
    const struct late_file *file = &list->contents->files[low];
    return low < list->contents->count && file->rel == rel && file->fork == fork ? low : SIZE_MAX;
}

size_t late_count(const struct late_list *list) { return list->contents->count; }

uint32_t late_segments(const struct late_list *list, size_t i)
{
    uint32_t nblocks = list->contents->files[i].nblocks;
    return nblocks == 0 ? 1 : (nblocks - 1) / SEGMENT_BLOCKS + 1;
}

void late_name(const struct late_list *list, size_t i, char *out, size_t size)
{
    /* The list of a copy may have been freed, and its memory used again. */
    snprintf(out, size, "%u%s", list->contents->files[i].rel, fork_names[list->contents->files[i].fork % 4]);
}

bool late_waits(const struct late_list *list, size_t i)
{
    return __atomic_load_n(&list->states[i], __ATOMIC_ACQUIRE) == FILE_WAITS;
}

/* ---- states ---- */

static off_t state_at(const struct late_list *list, size_t i)
{
    return (const char *) list->states - (const char *) list->contents + (off_t) i;
}

/* Returns the descriptor that holds the lock, or -1 with errno. The kernel releases it if we die. */
static int lock_state(const struct late_list *list, size_t i)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = state_at(list, i), .l_len = 1};
    struct stat st;
    int fd = real.open(list->path, O_RDWR | O_CLOEXEC);
    if (fd < 0) return lost_if_gone(list->path);
    if (fstat(fd, &st) == 0 && (st.st_ino != list->st.st_ino || st.st_size != list->st.st_size)) {
        real.close(fd);
        return file_lost(list->path, "has been replaced or cut short");
    }
    while (fcntl(fd, F_OFD_SETLKW, &lock) < 0) {
        if (errno == EINTR) continue;
        int saved = errno;
        real.close(fd);
        errno = saved;
        return -1;
    }
    return fd;
}

static int set_done(int lock_fd, const struct late_list *list, size_t i)
{
    uint8_t done = FILE_DONE;
    __atomic_thread_fence(__ATOMIC_RELEASE); /* states are read without the lock */
    return real.pwrite(lock_fd, &done, 1, state_at(list, i)) == 1 ? 0 : -1;
}

static struct first_lengths lengths_of(const char *rel, uint32_t nblocks)
{
    return (struct first_lengths){(off_t) nblocks * BLOCK_SIZE,
                                  file_has_stamps(rel) ? STAMPED_MAP_BYTES : nblocks};
}

int late_lengths(const char *rel, struct first_lengths *first)
{
    char fork[32];
    const char *name;
    struct late_list *list;
    int found = find_list(rel, &list, &name);
    /* A copy's file gets its entry when it is created. */
    if (found <= 0 || !list->path) return found < 0 ? -1 : 0;
    size_t length = strcspn(name, ".");
    snprintf(fork, sizeof fork, "%.*s", (int) length, name);
    unsigned long segment = name[length] ? strtoul(name + length + 1, NULL, 10) : 0;
    size_t i = name[length] && segment == 0 ? SIZE_MAX : late_named(list, fork);
    if (i == SIZE_MAX || segment >= late_segments(list, i)) return 0;
    uint32_t left = list->contents->files[i].nblocks - (uint32_t) segment * SEGMENT_BLOCKS;
    *first = lengths_of(rel, left < SEGMENT_BLOCKS ? left : SEGMENT_BLOCKS);
    return 1;
}

/*
 * The map is created before the file, and the file gets its length before its name, so no process ever sees
 * it incomplete.
 */
static int make_file(const struct late_file *file, const char *rel)
{
    char data[PATH_MAX], map[PATH_MAX], fresh[PATH_MAX];
    off_t map_bytes = lengths_of(rel, file->nblocks).map_bytes;
    if (data_path(data, rel) < 0 || map_path(map, rel) < 0) return -1;
    if (snprintf(fresh, sizeof fresh, "%s.new", map) >= (int) sizeof fresh) {
        errno = ENAMETOOLONG;
        return -1;
    }
    /* It was adopted; or another process created it, but could not mark it as done on a full disk. */
    if (faccessat(AT_FDCWD, data, F_OK, 0) == 0) return 0;
    if (real.unlink(map) < 0 && errno != ENOENT) return -1; /* an adoption that failed may have left one */
    if (map_bytes > 0 && make_sparse(map, map_bytes) < 0) return -1;
    if (make_sparse(fresh, (off_t) file->nblocks * BLOCK_SIZE) < 0) return -1;
    return real.rename(fresh, data);
}

static int make_copied_file(const struct late_file *file, const char *rel)
{
    if (make_file(file, rel) < 0) return -1;
    expected_made(rel, lengths_of(rel, file->nblocks));
    return 0;
}

int make_copied_fork(const char *directory, const struct late_file *fork)
{
    char rel[PATH_MAX];
    struct late_file segment = *fork;
    for (uint32_t left = fork->nblocks, number = 0; number == 0 || left > 0;
         left -= segment.nblocks, number++) {
        segment.nblocks = left < SEGMENT_BLOCKS ? left : SEGMENT_BLOCKS;
        snprintf(rel, sizeof rel, number > 0 ? "%s/%u%s.%u" : "%s/%u%s", directory, fork->rel,
                 fork_names[fork->fork], number);
        if (make_copied_file(&segment, rel) < 0) return -1;
    }
    return 0;
}

/*
 * Marks a copy's file as done, after creating it if `makes`. Returns 1 if it was waiting, 0 if not, and -1
 * with errno.
 */
static int end_waiting(struct late_list *list, size_t i, const char *rel, bool makes)
{
    struct place place;
    place_of(rel, &place);
    if (!copy_lock(list, place)) return 0;
    int result = !late_waits(list, i)                                            ? 0
                 : makes && make_copied_file(&list->contents->files[i], rel) < 0 ? -1
                                                                                 : 1;
    if (result > 0) __atomic_store_n(&list->states[i], FILE_DONE, __ATOMIC_RELEASE);
    copy_unlock(list);
    return result;
}

void late_drop_waiting(const char *directory)
{
    struct place place;
    struct copy *copy = place_of(directory, &place) > 0 ? copy_at(place) : NULL;
    if (!copy || !copy_lock(&copy->list, place)) return;
    memset(copy->list.states, FILE_DONE, late_count(&copy->list));
    copy_unlock(&copy->list);
}

/*
 * If an earlier run has left this file, lets the agent adopt or discard it. No process may create or drop the
 * file before that, because the agent takes no lock. Returns 0, or -1 with errno.
 */
static int offer_kept(const struct late_file *file, const char *rel)
{
    char name[PATH_MAX], kept[PATH_MAX], why[512] = "";
    if (file->fork != 0) return 0;
    snprintf(name, sizeof name, "kept/data/%s", rel);
    if (map_path(kept, name) < 0) return -1;
    if (faccessat(AT_FDCWD, kept, F_OK, 0) < 0 && errno == ENOENT) return 0;
    if (agent_make_directory(rel, why, sizeof why) == 0) return 0;
    complain("%s: could not adopt this file from the last run: %s", rel, why);
    errno = EIO;
    return -1;
}

/* Creates a file of the start's list, unless another process has. Returns 0, or -1 with errno. */
static int make_listed(const struct late_list *list, size_t i, const char *rel)
{
    int lock_fd = lock_state(list, i);
    if (lock_fd < 0) return -1;
    bool is_made = !late_waits(list, i) ||
                   (make_file(&list->contents->files[i], rel) == 0 && set_done(lock_fd, list, i) == 0);
    int saved = errno;
    real.close(lock_fd);
    errno = saved;
    return is_made ? 0 : -1;
}

int late_make(const char *rel)
{
    const char *name;
    struct late_list *list;
    int saved = errno, found = find_list(rel, &list, &name);
    if (found < 0) return -1;
    size_t i = found > 0 ? late_named(list, name) : SIZE_MAX;
    if (i == SIZE_MAX) {
        errno = saved;
        return found == 2; /* the directory did not exist when the path was looked up */
    }
    if (!late_waits(list, i)) return 1;
    if (list->path && offer_kept(&list->contents->files[i], rel) < 0) return -1;
    if (list->path ? make_listed(list, i, rel) == 0 : end_waiting(list, i, rel, true) >= 0) return 1;
    saved = errno;
    complain("%s: could not create this file, whose blocks are in storage: %s", rel, strerror(saved));
    errno = saved;
    /* PostgreSQL would believe "not found". */
    return lost_if_gone(rel);
}

int late_drop(const char *rel)
{
    const char *name;
    struct late_list *list;
    int found = find_list(rel, &list, &name);
    if (found <= 0) return found;
    size_t i = late_named(list, name);
    if (i == SIZE_MAX || !late_waits(list, i)) return 0;
    if (!list->path) return end_waiting(list, i, rel, false);
    if (offer_kept(&list->contents->files[i], rel) < 0) return -1;
    int lock_fd = lock_state(list, i);
    if (lock_fd < 0) return -1;
    int result = !late_waits(list, i) ? 0 : set_done(lock_fd, list, i) < 0 ? -1 : 1, saved = errno;
    real.close(lock_fd);
    errno = saved;
    return result;
}

int late_stat(const char *rel, struct stat *st)
{
    const char *name;
    struct late_list *list;
    int saved = errno, found = find_list(rel, &list, &name);
    if (found < 0) return -1;
    size_t i = found > 0 ? late_named(list, name) : SIZE_MAX;
    errno = saved;
    if (i == SIZE_MAX) return found == 2 ? 2 : 0;
    if (!late_waits(list, i)) return 2;
    *st = list->st;
    st->st_size = (off_t) list->contents->files[i].nblocks * BLOCK_SIZE;
    st->st_blocks = 0;
    return 1;
}
