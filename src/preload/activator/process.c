#define _GNU_SOURCE
#include "process.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* The blanks between the program's name and the start time in /proc/PID/stat. */
#define BLANKS_BEFORE_START_TIME 20

static unsigned long long start_time_of(pid_t pid)
{
    /* Clients may have taken all other descriptors. */
    static int reserve = -1;
    char path[32], stat[1024];
    snprintf(path, sizeof path, "/proc/%d/stat", (int) pid);
    if (reserve >= 0) close(reserve);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t size = fd < 0 ? 0 : read(fd, stat, sizeof stat - 1);
    if (fd >= 0) close(fd);
    reserve = open("/", O_PATH | O_CLOEXEC);
    stat[size > 0 ? size : 0] = '\0';
    const char *at = strrchr(stat, ')');
    for (int i = 0; at && i < BLANKS_BEFORE_START_TIME; i++) at = strchr(at + 1, ' ');
    return at ? strtoull(at, NULL, 10) : 0;
}

struct process process_of(pid_t pid) { return (struct process){pid, pid > 0 ? start_time_of(pid) : 0}; }

void process_signal(struct process known, int number)
{
    if (known.start_time != 0 && start_time_of(known.pid) == known.start_time) kill(known.pid, number);
}
