import { Args, Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { passphrase } from '../src/cli/flags/backup-flags.js';
import { directoryFlag } from '../src/cli/command.js';
import { silentFlag, timeoutFlag } from '../src/cli/flags/flags.js';
import { fillProgress, newClusterFlags } from '../src/cli/flags/new-cluster-flags.js';
import { networkFlags, walDirFlag } from '../src/cli/flags/storage-flags.js';
import type { Joined } from '../src/cluster/hosts/join/join.js';
import { shellWord } from '../src/base/shell-word.js';
import { tokenIn } from '../src/cli/flags/input-files.js';
import { DbError } from '../src/base/errors.js';

export default class Join extends ClusterCommand {
  static override summary = 'Make this host a member of a cluster that runs on others.';
  static override description = `It needs the line that "aurora token create" prints on a host of the cluster. The directory must not exist, or be empty. All commands work on this host from then on; "aurora start" and
"aurora stop" start and stop the daemons of this host.

A host that "aurora restore --other-host" has named restores its share of the pages from the backups. It needs credentials for them, and AURORA_BACKUP_PASSPHRASE if they are encrypted.`;
  static override examples = [
    '<%= config.bin %> join --token-file ./token -D ./aurora-data',
    '<%= config.bin %> join --token-file - -D ./aurora-data --listen 10.0.0.2 -p 5433',
  ];
  static override enableJsonFlag = true;
  static override args = {
    token: Args.string({
      description: 'the token; other users of this host can see it here, so prefer --token-file',
      ignoreStdin: true,
    }),
  };
  static override flags = {
    ...directoryFlag,
    'token-file': Flags.string({
      description: 'file with the token, or with the whole line that was printed; - for standard input',
      helpValue: 'FILE',
    }),
    listen: Flags.string({
      description:
        'address that the daemons listen on; * for all (default: the one that the cluster is reached from)',
      helpValue: 'ADDRESS',
    }),
    advertise: networkFlags.advertise,
    port: newClusterFlags.port,
    zone: Flags.string({
      description: 'zone of the storage node (default: the emptiest)',
      helpValue: 'ZONE',
    }),
    'wal-dir': walDirFlag(),
    'cache-size': newClusterFlags['cache-size'],
    'pg-bindir': newClusterFlags['pg-bindir'],
    'run-as': newClusterFlags['run-as'],
    ...timeoutFlag('seconds to wait; unfinished steps can be resumed later', 3600),
    ...silentFlag,
  };

  async run(): Promise<Joined> {
    const { args, flags } = await this.parse(Join);
    const token = tokenOf(args.token, flags['token-file']);
    const cluster = this.cluster(flags.pgdata);
    const say = this.printer(flags);
    const joined = await cluster.hosts.join(token, {
      listen: flags.listen,
      advertise: flags.advertise,
      port: flags.port,
      zone: flags.zone,
      walDir: flags['wal-dir'],
      cacheBytes: flags['cache-size'],
      pgBindir: flags['pg-bindir'],
      runAs: flags['run-as'],
      timeoutMs: flags.timeout * 1000,
      passphrase: passphrase(),
      ...fillProgress(say),
    });
    const { compute, storageNode } = joined;
    if (compute) say(`replica "${compute.name}" started on port ${compute.port}`);
    if (storageNode !== null) say(`storage node ${storageNode} added`);
    say(`this host has joined; to see all hosts, run: aurora status -D ${shellWord(cluster.root)}`);
    return joined;
  }
}

/** Throws USAGE, USAGE_TOKEN. */
function tokenOf(argument: string | undefined, file: string | undefined): string {
  if (file === undefined && argument !== undefined) return argument;
  if (file !== undefined && argument === undefined) return tokenIn(file);
  throw new DbError(
    'USAGE',
    file === undefined ? 'missing required argument "token"' : 'the token is given twice',
    {
      hint: 'Give the line that "aurora token create" has printed with --token-file.',
    },
  );
}
