/*
 * Keeps the server of a copy, such as a branch, from connecting to anything but itself and the destinations
 * that its user has allowed. A copy has the original's foreign servers, subscriptions and jobs, and they all
 * end in connect(). PROTOCOL.md describes the variables and the file.
 *
 * The rule also holds for the programs that sessions run. It does not hold for a login, which may ask LDAP or
 * RADIUS, for name lookups, or for the postmaster's own programs, such as ssl_passphrase_command.
 */
#ifndef OPENAURORA_PAGEIN_OUTBOUND_H
#define OPENAURORA_PAGEIN_OUTBOUND_H

#pragma GCC visibility push(hidden)

/* Reads the environment. */
void outbound_configure(void);
void outbound_join(void);

/* Returns the reason, once, if this thread's last connect() was refused with this errno; otherwise NULL. */
char *outbound_refusal(int number);

#pragma GCC visibility pop
#endif
