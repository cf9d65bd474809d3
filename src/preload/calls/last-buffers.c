#define _GNU_SOURCE
#include "last-buffers.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "../agent/agent.h"
#include "../base/lost.h"
#include "../base/paths.h"
#include "../base/real.h"
#include "../base/server.h"
#include "../buffers/unwritten.h"
#include "../files/blocks.h"
#include "../files/small-maps.h"
#include "../wal/positions.h"
#include "../wal/walgate.h"

#define LIST_NAME "last-buffers"
#define LIST_MAGIC 0x4250414fu
/* The next start waits meanwhile, so the buffers that are left after this long are only listed. */
#define WRITING_MS 300
/* The same for the maps that are still in memory. */
#define MAPS_MS 100
/* The process is killed if it hangs, for instance on a lock that the prewarmer holds while storage is away.
 */
#define HANG_SECONDS 3

struct list_head {
    uint32_t magic, has_fault;
    uint64_t complete, end, flushed;
    uint32_t has_written, blocks;
};

static struct {
    /* A process has died of a signal that may mean damaged memory. */
    bool has_fault;
    bool is_claimed;
} *shared;

static pid_t postmaster;
/* Each process of the server holds the writing end, until it ends or has finished with the files. */
static int alive[2] = {-1, -1};

pid_t waitpid(pid_t pid, int *status, int options)
{
    ready();
    pid_t ended = real.waitpid(pid, status, options);
    /* It is the only sign of a truncation under a mapping. */
    if (ended > 0 && status && server_joined && *server.MyBackendType == B_INVALID && WIFSIGNALED(*status) &&
        WTERMSIG(*status) == SIGBUS)
        file_lost("a mapped file", "has been cut short, or cannot be read");
    if (ended > 0 && status && shared && WIFSIGNALED(*status) && WTERMSIG(*status) != SIGKILL &&
        getpid() == postmaster)
        shared->has_fault = true;
    return ended;
}

/* ---- the buffers ---- */

static bool is_same_segment(const struct buffer_tag *a, const struct buffer_tag *b)
{
    return memcmp(a, b, offsetof(struct buffer_tag, fork)) == 0 &&
           a->block / SEGMENT_BLOCKS == b->block / SEGMENT_BLOCKS;
}

/* Returns -1 unless the file exists and has a map. It is not created, since that may need the daemon. */
static int open_segment(const struct buffer_tag *tag)
{
    char rel[PATH_MAX], *directory = server.GetDatabasePath(tag->database, tag->tablespace);
    uint32_t segment = tag->block / SEGMENT_BLOCKS;
    int length = snprintf(rel, sizeof rel, "%s/%u", directory, tag->relation);
    if (segment > 0) snprintf(rel + length, sizeof rel - (size_t) length, ".%u", segment);
    server.pfree(directory);
    int fd = real.open(rel, O_RDWR | O_CLOEXEC);
    if (fd < 0 || (track(fd, rel, O_RDWR) == 0 && tracked(fd))) return fd;
    close(fd);
    return -1;
}

/* Returns whether the file needs no entry in the list for this block. An absent block stays absent. */
static bool write_buffer(int fd, const struct buffer *buffer)
{
    uint32_t block = buffer->tag.block % SEGMENT_BLOCKS;
    if (fd < 0 || buffer->id < 0 || block >= tracked(fd)->nblocks) return false;
    if (!is_present(tracked(fd), block)) return true;
    const uint8_t *page = (const uint8_t *) *server.BufferBlocks + (size_t) buffer->id * BLOCK_SIZE;
    return pwrite(fd, page, BLOCK_SIZE, (off_t) block * BLOCK_SIZE) == BLOCK_SIZE;
}

/* Returns the number of buffers that were not written, which it moves to the front. */
static int write_buffers(struct buffer *buffers, int count)
{
    int64_t deadline_ms = agent_now_ms() + WRITING_MS;
    struct buffer_tag opened = {0};
    int fd = -1, left = 0;
    for (int i = 0; i < count; i++) {
        bool has_time = agent_now_ms() < deadline_ms;
        if (has_time && !is_same_segment(&opened, &buffers[i].tag)) {
            if (fd >= 0) close(fd);
            opened = buffers[i].tag;
            fd = open_segment(&opened);
        }
        if (!has_time || !write_buffer(fd, &buffers[i])) buffers[left++] = buffers[i];
    }
    if (fd >= 0) close(fd);
    return left;
}

/* ---- the list ---- */

static bool write_list(struct list_head head, const struct buffer *buffers)
{
    char path[PATH_MAX], fresh[PATH_MAX];
    if (map_path(path, LIST_NAME) < 0 || map_path(fresh, LIST_NAME ".new") < 0) return false;
    FILE *list = real.fopen(fresh, "we");
    if (!list) return false;
    fwrite(&head, sizeof head, 1, list);
    for (uint32_t i = 0; i < head.blocks; i++) fwrite(&buffers[i].tag, sizeof buffers[i].tag, 1, list);
    bool is_written = !ferror(list);
    return fclose(list) == 0 && is_written && real.rename(fresh, path) == 0;
}

/*
 * Otherwise a block that is written now would get a stamp that the next start refuses. The insert position
 * comes last, since a killed process may hold its spinlock.
 */
static bool is_all_durable(const struct list_head *head)
{
    return !walgate_active() || (head->flushed <= head->end && position_inserted() <= head->end);
}

static void settle_buffers(void)
{
    struct list_head head = {LIST_MAGIC, shared->has_fault, position_replayed(), position_replaying(), 0, 0,
                             0};
    if (walgate_active()) {
        head.complete = head.end = walgate_durable();
        head.flushed = server.GetFlushRecPtr(NULL);
    }
    struct buffer *buffers = malloc((size_t) *server.NBuffers * sizeof *buffers);
    int count = buffers ? find_unwritten(buffers) : -1;
    if (count < 0) {
        complain("could not keep the cache: %s", buffers ? "shared memory is damaged" : "out of memory");
    } else {
        /* A file without a map is not adopted. */
        if (!head.has_fault) small_maps_write(agent_now_ms() + MAPS_MS);
        head.has_written = !head.has_fault && is_all_durable(&head);
        if (head.has_written) count = write_buffers(buffers, count);
        head.blocks = (uint32_t) count;
        /* The directory may have been removed. */
        if (!write_list(head, buffers) && errno != ENOENT)
            complain("could not keep the cache: %s", strerror(errno));
    }
    free(buffers);
}

/* ---- the last process ---- */

static void settle_if_last(void)
{
    if (alive[1] < 0 || files_are_lost()) return;
    real.close(alive[1]);
    alive[1] = -1;
    struct pollfd others = {alive[0], POLLIN, 0};
    if (poll(&others, 1, 0) != 1 || !(others.revents & POLLHUP)) return;
    if (__atomic_exchange_n(&shared->is_claimed, true, __ATOMIC_SEQ_CST)) return;
    sigset_t blocked, before;
    sigfillset(&blocked);
    sigdelset(&blocked, SIGALRM);
    signal(SIGALRM, SIG_DFL);
    alarm(HANG_SECONDS);
    sigprocmask(SIG_SETMASK, &blocked, &before);
    settle_buffers();
    alarm(0);
    sigprocmask(SIG_SETMASK, &before, NULL);
}

/* The postmaster has waited for its children, and is about to unmap the shared memory. */
static void on_postmaster_exit(int code, uintptr_t arg)
{
    (void) code, (void) arg;
    settle_if_last();
}

/*
 * The children of a killed postmaster end one after the other. The library ends them with quick_exit(), since
 * _exit() would not lead here.
 */
__attribute__((destructor)) static void on_child_exit(void)
{
    if (postmaster == 0 || !server_is_orphan()) return;
    /* They notice its death while the kernel is still closing its files, among them its end of our pipe. */
    for (int tries = 0; getppid() == postmaster && tries < 1000; tries++)
        nanosleep(&(struct timespec){0, 1000000}, NULL);
    settle_if_last();
}

void last_buffers_join(void)
{
    /* A server whose start has failed is tried again in the same directory. Its list says nothing about this
     * one. */
    char path[PATH_MAX];
    if (map_path(path, LIST_NAME) < 0 || (real.unlink(path) < 0 && errno != ENOENT)) {
        complain("could not start: %s cannot be removed: %s", LIST_NAME, strerror(errno));
        _exit(1);
    }
    void *mapped = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (mapped == MAP_FAILED || pipe2(alive, O_CLOEXEC) < 0) {
        complain("the cache will not survive a crash: %s", strerror(errno));
        return;
    }
    shared = mapped;
    postmaster = getpid();
    server.on_shmem_exit(on_postmaster_exit, 0);
    at_quick_exit(on_child_exit);
}
