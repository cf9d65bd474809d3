/*
 * The daemon's messages to storage: settings files, unlogged blocks and progress markers.
 * pg_logical_emit_message() would put the session's database into the record, and the consumers of that
 * database's slots would receive it. So the daemon's session runs
 *
 *     NOTIFY "aurora.PREFIX", 'CONTENT IN HEX'
 *
 * which logs a message without a database, returns once a write quorum has it, and leaves the end of the
 * record in the setting aurora.logged.
 */
#ifndef OPENAURORA_PAGEIN_MESSAGES_H
#define OPENAURORA_PAGEIN_MESSAGES_H

#pragma GCC visibility push(hidden)

void messages_join(void);

#pragma GCC visibility pop
#endif
