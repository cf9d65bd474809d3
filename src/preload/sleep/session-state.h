/*
 * Tracks the state of an idle session that sleep would destroy and that no view shows to other sessions:
 * LISTEN channels and cursors WITH HOLD. While a session has any, the file MAPS/session.PID.listen or
 * MAPS/session.PID.cursor exists, and the daemon stays awake (sleep/activity.ts).
 */
#ifndef OPENAURORA_PAGEIN_SESSION_STATE_H
#define OPENAURORA_PAGEIN_SESSION_STATE_H

#pragma GCC visibility push(hidden)

void session_state_join(void);

#pragma GCC visibility pop
#endif
