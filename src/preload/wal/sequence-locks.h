/*
 * Lets the daemon keep nextval() away from sequences while it logs their exact values (sequences.ts). LOCK
 * does not accept a sequence, and the commands that lock one rewrite it or make standbys wait. So in a
 * transaction it runs
 *
 *     NOTIFY "aurora lock", 'OID OID ...'
 *
 * which locks those that are free, without waiting, and lists them in the setting aurora.locked. Only a
 * superuser's NOTIFY has this meaning.
 */
#ifndef OPENAURORA_PAGEIN_SEQUENCE_LOCKS_H
#define OPENAURORA_PAGEIN_SEQUENCE_LOCKS_H

#pragma GCC visibility push(hidden)

void sequence_locks_join(void);

#pragma GCC visibility pop
#endif
