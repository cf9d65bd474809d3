/**
 * Picks the cause of a crash from the end of PostgreSQL's log. It goes into the daemon's log and to /healthz, which
 * needs no password, so statements and details are left out: they may hold passwords and rows.
 */

/** The first such label on a line is PostgreSQL's own. Further lines of a message begin with a tab. */
const LABELLED = /^(?!\t).*?\b([A-Z]+): {2}(.*)$/;
const LIBRARY = /^openaurora pagein\b/;

/** Returns '' if the log names none, as when it is in another language or goes elsewhere. */
export function crashCause(log: string): string {
  const lines = log.split('\n');
  const messages = lines.flatMap((line) => {
    const [, level, text] = LABELLED.exec(line) ?? [];
    return level ? [`${level}: ${text}`] : [];
  });
  const killed = messages.findLast((message) => /^LOG: .* \(PID \d+\) was terminated by /.test(message));
  const exitedAt = messages.findLastIndex((message) => /^LOG: .* \(PID \d+\) exited with /.test(message));
  const fatal = messages.slice(0, Math.max(exitedAt, 0)).findLast((message) => message.startsWith('FATAL: '));
  return [
    lines.findLast((line) => LIBRARY.test(line)),
    messages.find((message) => message.startsWith('PANIC: ')),
    ...(killed ? [killed] : [fatal, messages[exitedAt]]),
  ]
    .filter(Boolean)
    .join('; ');
}
