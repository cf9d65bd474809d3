import path from 'node:path';
import { Flags } from '@oclif/core';
import { AuroraCommand, branchFlag } from '../src/cli/command.js';
import { silentFlag } from '../src/cli/flags/flags.js';
import { shellWord } from '../src/base/shell-word.js';
import { DbError } from '../src/base/errors.js';
import { Interrupt } from '../src/cluster/operation/interrupt.js';
import { parseMoment } from '../src/engine/moment.js';
import { exportCluster, type Exported } from '../src/cluster/export/export.js';
import { terminalProgress } from '../src/terminal/progress.js';

export default class Export extends AuroraCommand {
  static override summary =
    'Export a cluster, even a running one, as a data directory for a plain PostgreSQL.';
  static override description = `The directory contains all databases, roles and settings, as after a clean shutdown at one point in time, and nothing specific to OpenAurora. The pages come from the storage nodes, so no primary needs to run. The cluster is not changed.

Prepared transactions are exported, and are still prepared. Unlogged tables have their rows if the primary is stopped or asleep; otherwise they are empty, as in a base backup, and are named. Replication slots are not exported. A sequence may skip up to 32 values. Settings that have no effect in a cluster, such as archive_mode, are commented out in the new configuration files. The cluster's port is left out too; to run next to the cluster, choose a port with -o "-p 5433".

An export as of an earlier time also has the passwords and pg_hba.conf of that time.

With --for-recovery, PostgreSQL first replays the cluster's WAL from that point, up to any later LSN or time. See docs/recover/COPIES.md.`;
  static override examples = [
    '<%= config.bin %> export -D ./plain',
    '<%= config.bin %> export -D ./plain --as-of "10 minutes ago"',
    '<%= config.bin %> export -D ./plain --data-checksums --cluster ./aurora-data',
  ];
  static override flags = {
    pgdata: Flags.string({
      char: 'D',
      description: 'the data directory to make: a new or an empty one',
      helpValue: 'DIR',
      required: true,
    }),
    cluster: Flags.string({
      description: 'directory of the cluster',
      env: 'AURORA_HOME',
      helpValue: 'DIR',
    }),
    ...branchFlag,
    'as-of': Flags.string({
      description: 'the point in time: a time, an age or an LSN (default: now)',
      helpValue: 'MOMENT',
    }),
    'data-checksums': Flags.boolean({
      char: 'k',
      description: 'give each page a checksum, as PostgreSQL 18 does in new clusters',
    }),
    'for-recovery': Flags.boolean({
      description: "make it for replaying the cluster's archived WAL: a start needs a restore_command",
    }),
    silent: { ...silentFlag.silent, charAliases: ['q' as const] },
  };
  static override enableJsonFlag = true;

  async run(): Promise<Exported> {
    const { flags } = await this.parse(Export);
    const { cluster: named = '' } = flags;
    if (named === '')
      throw new DbError(
        'USAGE_NO_CLUSTER',
        'no cluster specified and environment variable AURORA_HOME unset',
        {
          hint: 'Name its directory with --cluster. -D names the new data directory.',
        },
      );
    const root = this.requireCluster(named);
    const say = (line: string): void => {
      if (!flags.silent) this.printNotice(line);
    };
    const progress = terminalProgress(say);
    const interrupt = new Interrupt();
    try {
      const exported = await exportCluster({
        root,
        dataDir: flags.pgdata,
        moment: flags['as-of'] === undefined ? null : parseMoment(flags['as-of'], new Date()),
        forRecovery: flags['for-recovery'],
        checksums: flags['data-checksums'],
        stop: interrupt.signal,
        warn: (line) => {
          progress.end();
          this.printNotice(`warning: ${line}`);
        },
        onPages: (done, total) => {
          if (!flags.silent) progress.report({ what: 'exporting', done, total, unit: 'pages' });
        },
      });
      progress.end();
      for (const line of exported.notice) this.printNotice(line);
      if (!flags.silent) this.log(nextStep(exported));
      return exported;
    } finally {
      progress.end();
      interrupt.release();
    }
  }
}

function nextStep({ pgdata, owner, replayFrom, postgresMajor }: Exported): string {
  const as = owner === null ? '' : ` as "${owner}"`;
  const start = `\n\n    pg_ctl -D ${shellWord(pgdata)} -l logfile start\n`;
  if (replayFrom === null)
    return `\nSuccess. You can now start a PostgreSQL ${postgresMajor} on it${as} using:${start}`;
  return `\nSuccess. It continues with the cluster's WAL, of which it needs all segments from ${replayFrom} on. Set restore_command, and if it is
not to go to the end a recovery_target, in ${path.join(pgdata, 'postgresql.conf')}; then start a PostgreSQL ${postgresMajor} on it${as} using:${start}`;
}
