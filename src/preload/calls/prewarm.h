/* The prewarmer: a process that lists the blocks which are in use, or fetches such a list (PROTOCOL.md). */
#ifndef OPENAURORA_PAGEIN_PREWARM_H
#define OPENAURORA_PAGEIN_PREWARM_H

#pragma GCC visibility push(hidden)

/* Does the job, "list BLOCKS", "runs BLOCKS" or "fetch", and returns the exit status. */
int prewarm_main(const char *job);

#pragma GCC visibility pop
#endif
