#define _GNU_SOURCE
#include "marks.h"

#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "../base/real.h"

bool read_fixups(int map_fd, struct range r, struct fixup *fixups)
{
    size_t size = (r.end - r.first) * sizeof *fixups;
    memset(fixups, 0, size);
    return real.pread(map_fd, fixups, size, FIXUPS_AT + (off_t) (r.first * sizeof *fixups)) >= 0;
}

bool write_fixups(int map_fd, struct range r, const struct fixup *fixups)
{
    struct stat st;
    if (fstat(map_fd, &st) < 0) return false;
    ssize_t size = (ssize_t) ((r.end - r.first) * sizeof *fixups);
    /* A shorter map cannot take fixups: extending it would appear to add marks. */
    return st.st_size >= STAMPED_MAP_BYTES &&
           real.pwrite(map_fd, fixups, (size_t) size, FIXUPS_AT + (off_t) (r.first * sizeof *fixups)) == size;
}

bool apply_fixups(int map_fd, struct range r, uint8_t *pages)
{
    struct fixup fixups[RUN_MAX];
    if (!read_fixups(map_fd, r, fixups)) return false;
    for (uint32_t i = 0; i < r.end - r.first; i++) restore_page(&fixups[i], pages + (size_t) i * BLOCK_SIZE);
    return true;
}

static struct sweep_state never;
struct sweep_state *sweep_state = &never;

int sweeps_configure(const char *path, bool writable)
{
    int fd = real.open(path, (writable ? O_RDWR : O_RDONLY) | O_CLOEXEC);
    if (fd < 0) return -1;
    void *mapped =
        mmap(NULL, sizeof *sweep_state, writable ? PROT_READ | PROT_WRITE : PROT_READ, MAP_SHARED, fd, 0);
    real.close(fd);
    if (mapped == MAP_FAILED) return -1;
    sweep_state = mapped;
    return 0;
}

bool sweeps_active(void) { return sweep_state != &never; }

void count_sweep(void)
{
    __atomic_fetch_add(&sweep_state->count, 1, __ATOMIC_SEQ_CST);
    __atomic_thread_fence(__ATOMIC_SEQ_CST); /* on arm64 the kernel's page accesses could overtake the add */
}
