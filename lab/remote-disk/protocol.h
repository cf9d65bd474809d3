/*
 * The protocol between the preloaded library (client.c) and the disk's server (server.c): first the secret
 * that both have from their environment, since other accounts of this machine reach the port, too; then a
 * header, a path, bytes.
 */
#ifndef OPENAURORA_LAB_DISK_H
#define OPENAURORA_LAB_DISK_H

#include <stdint.h>

enum disk_op {
    DISK_WRITE = 1, /* length bytes follow; no answer */
    DISK_SYNC,      /* answered with one byte when all that came before on this connection is on disk */
    DISK_READ,      /* answered with length bytes, zeros where there are none */
    DISK_TRUNCATE,  /* to offset; no answer */
    DISK_UNLINK,    /* no answer */
    DISK_RENAME,    /* length bytes follow: the new path; no answer */
    DISK_COUNTS,    /* answered with struct disk_counts */
};

struct disk_header {
    uint32_t op, path_length;
    uint64_t offset, length;
};

/* Bytes that came and went, with headers. */
struct disk_counts {
    uint64_t log_bytes, page_bytes, read_bytes, syncs;
};

#define DISK_PATH_MAX 1024
#define DISK_SECRET "AURORA_LAB_DISK_SECRET"
#define DISK_SECRET_LENGTH 32
/* Linux writes and reads files by such pages; so does a remote disk. */
#define DISK_PAGE 4096

#endif
