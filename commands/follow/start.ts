import { existsSync } from 'node:fs';
import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { followLines } from '../../src/cli/output/compute-table.js';
import { silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';
import { sourceArg, sourceOptions } from '../../src/cli/flags/follow-flags.js';
import { clusterOptions, newClusterFlags } from '../../src/cli/flags/new-cluster-flags.js';
import type { Following } from '../../src/cluster/manager/follow.js';
import { MAJORS_TEXT } from '../../src/engine/majors.js';
import { terminalProgress } from '../../src/terminal/progress.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';

export default class FollowStart extends ClusterCommand {
  static override summary = 'Copy a running PostgreSQL server, and follow its WAL.';
  static override description = `The source is PostgreSQL ${MAJORS_TEXT}, or another cluster. The role needs the attribute REPLICATION, and access to a database for the checks. A URL with several hosts follows whichever is the primary. The password comes from PGPASSWORD, ~/.pgpass or a prompt.

In an empty directory, this checks the source, creates a replication slot there, copies it, and starts the cluster. Main is read-only until "aurora follow promote"; branches are writable.

In a cluster that follows, it replaces the URL or the password, or continues after "aurora follow stop". With --rewind, main first returns to the last point that it has in common with the source, and its former state is kept as a branch.`;
  static override examples = [
    '<%= config.bin %> follow start postgresql://replicator@db.example/postgres -D ./copy',
    '<%= config.bin %> follow start "postgresql://replicator@db1,db2/postgres?sslmode=verify-full" -D ./copy -p 5433',
    '<%= config.bin %> follow start postgresql://replicator@west.example -D ./east --rewind',
  ];
  static override args = sourceArg('URL or connection string of the source');
  static override flags = {
    ...directoryFlag,
    checkpoint: Flags.option({
      char: 'c',
      description: "the source's checkpoint before the copy, as for pg_basebackup",
      options: ['fast', 'spread'] as const,
      default: 'spread',
    })(),
    'max-rate': Flags.string({
      char: 'r',
      description: 'limit of the copy in kB/s, or with the suffix k or M',
      helpValue: 'RATE',
    }),
    'source-secret': Flags.string({
      description: 'if the source is a cluster: a copy of its file "secret"',
      helpValue: 'FILE',
    }),
    'ignore-collations': Flags.boolean({
      description: 'follow although this host sorts text or trigrams differently from the source',
    }),
    rewind: Flags.boolean({ description: 'give up the transactions of main that the source lacks' }),
    ...newClusterFlags,
    ...timeoutFlag('seconds to wait for the stream, after the copy'),
    ...silentFlag,
  };
  static override enableJsonFlag = true;

  async run(): Promise<Following> {
    const { args, flags, raw } = await this.parse(FollowStart);
    const root = this.requireCluster(flags.pgdata);
    const say = this.printer(flags);
    const ofCopy = [
      ...Object.keys(newClusterFlags),
      'checkpoint',
      'max-rate',
      'source-secret',
      'ignore-collations',
    ];
    if (existsSync(clusterLayout(root).manifest)) this.warnOfIgnored(raw, ofCopy, 'in a cluster that exists');
    const following = await this.cluster(root).follow.start(args.url, {
      ...sourceOptions(args.url),
      ...clusterOptions(root, flags, say),
      checkpoint: flags.checkpoint,
      maxRate: flags['max-rate'],
      sourceSecret: flags['source-secret'],
      ignoresCollations: flags['ignore-collations'],
      rewinds: flags.rewind,
      timeoutMs: flags.timeout * 1000,
      meter: terminalProgress(say),
      warn: this.printWarning,
    });
    const { rewound } = following;
    if (rewound)
      say(`main was rewound to ${rewound.lsn}; later transactions are in branch "${rewound.keptAs}"`);
    for (const line of followLines(following)) say(line);
    return following;
  }
}
