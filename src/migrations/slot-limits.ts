/** The limits on replication slots that "aurora initdb" has put into postgresql.conf up to release 0.13. */

/** Only the lines right after the comment are ours. It goes with them, so a limit that a user sets later stays. */
const BLOCK =
  /^# Replication slots (?:outlive the compute\. Beyond .*|survive the loss of a compute\. .*\n# abandoned slot .*)\n((?:.+\n){0,2})/m;
const LIMITS = /^(max_slot_wal_keep_size = 10GB|idle_replication_slot_timeout = 7d)\n/gm;

export function withoutFormerLimits(text: string): string {
  return text.replace(BLOCK, (_, lines: string) => lines.replaceAll(LIMITS, ''));
}
