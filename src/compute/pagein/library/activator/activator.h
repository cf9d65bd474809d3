/*
 * The door: the process that stays when a compute sleeps. It holds PostgreSQL's listening sockets, starts the daemon for the next client, and hands
 * that client to the new postmaster. From its start to the compute's stop it is the compute's main process: the pid file names it, and signals are
 * passed on. It runs in this library's constructor, in any program, so that a package needs no second file of native code.
 *
 * The door is open while a postmaster accepts clients by itself; then it has no part in any session. While it is shut, it accepts them.
 *
 * The daemon (sleep/door.ts) has a socket to it as file 3, and sends texts that end with a NUL:
 *   open N PID, shut N PID   for this postmaster; the door answers with the line N when that has taken effect
 *   status, metrics TEXT     its pages while there is no daemon (pages.h)
 *   note TEXT                for the next daemon, as AURORA_WOKEN
 *   needs PATHS              files without which no daemon can start, one a line: health checks fail while one is missing
 *   refuse REASON            an attempt to start has failed, and waiting clients get the reason
 *   asleep, failed REASON, end STATUS   the last one before the daemon exits. A daemon that exits without it is started again.
 */
#ifndef OPENAURORA_PAGEIN_DOOR_H
#define OPENAURORA_PAGEIN_DOOR_H

#pragma GCC visibility push(hidden)

/* Returns the exit status. `command` starts the daemon. */
int door_main(char **command);

#pragma GCC visibility pop
#endif
