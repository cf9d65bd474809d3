/*
 * The activator: the small program that keeps running while a compute sleeps. It holds PostgreSQL's listening
 * sockets, starts the compute daemon when a client connects, and hands that client to the new postmaster.
 * From its start until the compute stops it is the compute's main process: the pid file names it, and it
 * forwards signals to the daemon.
 *
 * The activator is either open or shut. While it is open, the postmaster accepts clients itself, and the
 * activator has no part in any session. While it is shut, it accepts the clients and keeps them waiting.
 *
 * Its arguments are the command that starts the daemon. Commands recognize a compute's process by those
 * arguments. The daemons that it starts inherit its environment, and its working directory (place.h).
 *
 * An activator outlives an upgrade and then starts a daemon of the new release. So this protocol, the one in
 * sleep/passing.h and the names of the environment variables must stay compatible.
 *
 * The daemon (sleep/activator.ts) sends these messages, each terminated by a NUL:
 *
 *   open N PID, shut N PID   Open or shut for this postmaster. The answer is the line N, once that is done.
 *   status, metrics TEXT     The HTTP responses to serve while there is no daemon (pages.h).
 *   note TEXT                State for the next daemon, which gets it in AURORA_WOKEN.
 *   needs PATHS              Files that a daemon needs, one per line. Health checks fail if one is missing.
 *   listen                   Make the activator's own socket again, if its file has been removed.
 *   refuse REASON            An attempt to start has failed. Waiting clients get the reason as an error.
 *   asleep, failed REASON,   The last message before the daemon exits. A daemon that exits without one of
 *   end STATUS               these is restarted.
 */
#ifndef OPENAURORA_ACTIVATOR_H
#define OPENAURORA_ACTIVATOR_H

/* The socket between the daemon and the activator has this descriptor in whichever of them is the child. */
#define LINK_FD 3

#endif
