/*
 * What the server's last process does with the shared buffers, however the server has ended. It writes the
 * dirty ones that are known to be right, and lists the blocks whose copies in the files may be wrong, so that
 * the next start can adopt all others. docs/architecture/compute.md has the argument, and PROTOCOL.md the
 * list's format. If anything fails there is no list, and that start is cold.
 */
#ifndef OPENAURORA_PAGEIN_LAST_BUFFERS_H
#define OPENAURORA_PAGEIN_LAST_BUFFERS_H

#pragma GCC visibility push(hidden)

/* Call this in the postmaster, before its first fork. */
void last_buffers_join(void);

#pragma GCC visibility pop
#endif
