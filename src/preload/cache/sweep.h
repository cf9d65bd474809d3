/*
 * The sweeper: a separate process that evicts blocks to keep the compute's disk within its limit. The daemon
 * controls it (disk-cache.ts). PROTOCOL.md lists the commands, and page-rule.h decides which blocks may go.
 */
#ifndef OPENAURORA_PAGEIN_SWEEP_H
#define OPENAURORA_PAGEIN_SWEEP_H

#pragma GCC visibility push(hidden)

/* Runs the commands on standard input until that ends. Returns the process's exit status. */
int sweep_main(void);

#pragma GCC visibility pop
#endif
