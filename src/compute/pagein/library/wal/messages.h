/*
 * The daemon's messages for storage: settings files, unlogged blocks, marks of progress. pg_logical_emit_message() would name the session's database
 * in the record, and the consumers of that database's slots would get it. So a session of the daemon says
 *
 *     NOTIFY "aurora.PREFIX", 'CONTENT IN HEX'
 *
 * which logs a message of no database, is answered when a write quorum has it, and leaves the record's end in the setting aurora.logged.
 */
#ifndef OPENAURORA_PAGEIN_MESSAGES_H
#define OPENAURORA_PAGEIN_MESSAGES_H

#pragma GCC visibility push(hidden)

void messages_join(void);

#pragma GCC visibility pop
#endif
