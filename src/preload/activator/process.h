/*
 * Signals to processes that need not be the activator's children. The kernel reuses pids, so a process is
 * known by its pid and its start time, which is compared again right before each signal.
 */
#ifndef OPENAURORA_ACTIVATOR_PROCESS_H
#define OPENAURORA_ACTIVATOR_PROCESS_H

#include <sys/types.h>

struct process {
    /* 0: there is none. */
    pid_t pid;
    /* In clock ticks since the boot; 0 if it had ended already. */
    unsigned long long start_time;
};

struct process process_of(pid_t pid);

/* Does nothing if the process has ended. */
void process_signal(struct process known, int number);

#endif
