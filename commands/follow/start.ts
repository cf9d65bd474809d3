import { existsSync } from 'node:fs';
import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { followLines } from '../../src/cli/output/compute-table.js';
import { silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';
import { sourceArg, sourceOptions } from '../../src/cli/flags/follow-flags.js';
import { clusterOptions, newClusterFlags } from '../../src/cli/flags/new-cluster-flags.js';
import type { PromotionCheck } from '../../src/cluster/follow/mode-change.js';
import type { Following } from '../../src/cluster/manager/follow.js';
import { MAJORS_TEXT } from '../../src/engine/majors.js';
import { terminalProgress } from '../../src/terminal/progress.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';

const excludeFlag = (what: string) =>
  Flags.string({
    description: `with --logical: ${what}`,
    helpValue: 'PATTERN',
    multiple: true,
    multipleNonGreedy: true,
    dependsOn: ['logical'],
  });

export default class FollowStart extends ClusterCommand {
  static override summary = 'Copy a running PostgreSQL server or one of its databases, and follow it.';
  static override description = `The source is PostgreSQL ${MAJORS_TEXT}, or another cluster. The role needs the attribute REPLICATION, and access to a database for the checks. A URL with several hosts follows whichever is the primary. The password comes from PGPASSWORD, ~/.pgpass or a prompt.

In an empty directory, this checks the source, creates a replication slot there, copies it, and starts the cluster. Main is read-only until "aurora follow promote"; branches are writable.

In a cluster that follows, it replaces the URL or the password, or continues after "aurora follow stop". With --rewind, main first returns to the last point that it has in common with the source, and its former state is kept as a branch.

With --logical, it follows one database of PostgreSQL 14 or later by logical replication, which managed services allow. The role must be able to replicate and to read all rows, and should be a member of the tables' owners. Changes of the schema are followed too. The command returns when the first copy is complete; if it is interrupted, the cluster continues.`;
  static override examples = [
    '<%= config.bin %> follow start postgresql://replicator@db.example/postgres -D ./copy',
    '<%= config.bin %> follow start "postgresql://replicator@db1,db2/postgres?sslmode=verify-full" -D ./copy -p 5433',
    '<%= config.bin %> follow start postgresql://replicator@west.example -D ./east --rewind',
    '<%= config.bin %> follow start --logical postgresql://app@db.example/shop -D ./copy --exclude-table "audit.*"',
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
    rewind: Flags.boolean({ description: 'discard the transactions of main that the source lacks' }),
    logical: Flags.boolean({
      description: 'follow the database of the URL by logical replication',
      exclusive: ['rewind', 'max-rate', 'source-secret'],
    }),
    check: Flags.boolean({
      description: 'with --logical: only check the source, and name the risks',
      dependsOn: ['logical'],
    }),
    'exclude-schema': excludeFlag('leave out the schemas that match; "*" stands for any text'),
    'exclude-table': excludeFlag(
      'leave out the tables that match NAME or SCHEMA.NAME, with their partitions',
    ),
    'exclude-nothing': Flags.boolean({
      description: 'with --logical: forget the exclusions of an earlier start',
      dependsOn: ['logical'],
      exclusive: ['exclude-schema', 'exclude-table'],
    }),
    refresh: Flags.integer({
      description: 'with --logical: seconds between copies of what replication does not carry (default: 300)',
      helpValue: 'SECONDS',
      min: 1,
      max: 31_536_000,
      dependsOn: ['logical'],
    }),
    ...newClusterFlags,
    ...timeoutFlag('seconds to wait for the stream, after the copy'),
    ...silentFlag,
  };
  static override enableJsonFlag = true;

  async run(): Promise<Following | PromotionCheck> {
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
    else if (flags.logical) this.warnOfIgnored(raw, ['checkpoint'], 'with --logical');
    const options = {
      ...sourceOptions(args.url),
      ...clusterOptions(root, flags, say),
      checkpoint: flags.checkpoint,
      maxRate: flags['max-rate'],
      sourceSecret: flags['source-secret'],
      ignoresCollations: flags['ignore-collations'],
      rewinds: flags.rewind,
      isLogical: flags.logical,
      excludedSchemas: flags['exclude-schema'],
      excludedTables: flags['exclude-nothing'] ? [] : flags['exclude-table'],
      refreshMs: flags.refresh && flags.refresh * 1000,
      timeoutMs: flags.timeout * 1000,
      meter: terminalProgress(say),
      warn: this.printNotice,
    };
    if (flags.check) {
      const checked = await this.cluster(root).follow.checkLogical(args.url, options);
      for (const line of checked.notice) this.printNotice(line);
      say('no obstacle was found');
      return checked;
    }
    const following = await this.cluster(root).follow.start(args.url, options);
    const { rewound } = following;
    if (rewound)
      say(`main was rewound to ${rewound.lsn}; later transactions are in branch "${rewound.keptAs}"`);
    for (const line of followLines(following)) say(line);
    return following;
  }
}
