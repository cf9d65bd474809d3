#define _GNU_SOURCE
#include "marks.h"

#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "../base/real.h"

bool read_notes(int map_fd, struct range r, struct note *notes)
{
    size_t size = (r.end - r.first) * sizeof *notes;
    memset(notes, 0, size);
    return real.pread(map_fd, notes, size, NOTES_AT + (off_t) (r.first * sizeof *notes)) >= 0;
}

bool write_notes(int map_fd, struct range r, const struct note *notes)
{
    struct stat st;
    if (fstat(map_fd, &st) < 0) return false;
    ssize_t size = (ssize_t) ((r.end - r.first) * sizeof *notes);
    /* A map that ends sooner has no place for notes: its marks would seem to go on. */
    return st.st_size >= NOTES_AT && real.pwrite(map_fd, notes, (size_t) size, NOTES_AT + (off_t) (r.first * sizeof *notes)) == size;
}

bool apply_notes(int map_fd, struct range r, uint8_t *pages)
{
    struct note notes[RUN_MAX];
    if (!read_notes(map_fd, r, notes)) return false;
    for (uint32_t i = 0; i < r.end - r.first; i++) restore_page(&notes[i], pages + (size_t) i * BLOCK_SIZE);
    return true;
}

static struct sweep_state never;
struct sweep_state *sweep_state = &never;

int sweeps_configure(const char *path, bool writable)
{
    int fd = real.open(path, (writable ? O_RDWR : O_RDONLY) | O_CLOEXEC);
    if (fd < 0) return -1;
    void *mapped = mmap(NULL, sizeof *sweep_state, writable ? PROT_READ | PROT_WRITE : PROT_READ, MAP_SHARED, fd, 0);
    real.close(fd);
    if (mapped == MAP_FAILED) return -1;
    sweep_state = mapped;
    return 0;
}

bool sweeps_active(void) { return sweep_state != &never; }

void count_sweep(void)
{
    __atomic_fetch_add(&sweep_state->count, 1, __ATOMIC_SEQ_CST);
    __atomic_thread_fence(__ATOMIC_SEQ_CST); /* the kernel's plain loads and stores of pages follow, which on arm64 could pass the addition */
}
