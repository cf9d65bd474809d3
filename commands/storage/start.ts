import path from 'node:path';
import { Args, Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { StandastandaloneNode } from '../../src/cluster/manager/standalone-node.js';
import { givenTls } from '../../src/cli/flags/new-cluster-flags.js';
import { addressOf, volumeFlags, walDirFlag } from '../../src/cli/flags/storage-flags.js';
import { DbError } from '../../src/base/errors.js';
import { silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';
import { addressText } from '../../src/net/routes.js';

export default class StorageStart extends ClusterCommand {
  static override summary = 'Start storage nodes of a cluster, or a standalone node on another host.';
  static override description = `With a cluster's directory, starts the node ID, or all nodes that are not running.

With --join, starts a standalone node in its own directory (-D). It gets the list of members from the nodes that it joins, follows them, and becomes a member with "aurora storage add ID --address ADDR:PORT". The directory remembers these options, so -D is enough for later starts, and a later --join changes only those that are given.`;
  static override examples = [
    '<%= config.bin %> storage start 2 -D ./aurora-data',
    '<%= config.bin %> storage start -D ./node4 --node 4 --join 10.0.0.1:5431,10.0.0.2:5431 --listen 10.0.0.4:5440 --secret-file ./secret --volume 0d5f...',
  ];
  static override args = { id: Args.string({ description: "name of a cluster's storage node" }) };
  static override flags = {
    ...directoryFlag,
    join: Flags.string({ description: 'members of the volume to ask', helpValue: 'HOST:PORT[,...]' }),
    listen: Flags.string({
      description: 'address to listen on',
      helpValue: 'ADDR:PORT',
      dependsOn: ['join'],
    }),
    advertise: Flags.string({
      description: 'address that others reach the node at (default: --listen)',
      helpValue: 'ADDR:PORT',
      dependsOn: ['join'],
    }),
    'secret-file': volumeFlags['secret-file'],
    'tls-ca': volumeFlags['tls-ca'],
    'tls-cert': Flags.string({
      description: "file with the node's certificate",
      helpValue: 'FILE',
      dependsOn: ['tls-ca'],
    }),
    'tls-key': volumeFlags['tls-key'],
    volume: volumeFlags.volume,
    node: Flags.string({
      description: 'name of the node in the volume',
      helpValue: 'ID',
      dependsOn: ['join'],
    }),
    'wal-dir': walDirFlag({
      description: "first move each node's WAL to a subdirectory of DIR, where it then stays",
    }),
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(StorageStart);
    const dir = this.requireCluster(flags.pgdata);
    const say = this.printer(flags);
    const timeoutMs = flags.timeout * 1000;
    const walDir = flags['wal-dir'];
    const standalone = new StandastandaloneNode(dir, { handleSignals: true });
    if (flags.join !== undefined) {
      const kept = await standalone.options();
      const needed = (
        name: 'listen' | 'secret-file' | 'volume' | 'node',
        before: string | undefined,
      ): string => {
        const value = flags[name] ?? before;
        if (value !== undefined) return value;
        throw new DbError('USAGE_JOIN', `--join needs --${name}, too`);
      };
      const listen = needed('listen', kept && addressText(kept));
      // An address that only repeated --listen follows it.
      const advertised = kept && kept.advertise !== addressText(kept) ? kept.advertise : listen;
      const node = {
        volumeId: needed('volume', kept?.volumeId),
        nodeId: needed('node', kept?.nodeId),
        ...addressOf(listen),
        advertise: flags.advertise ?? advertised,
        join: flags.join.split(','),
        secretFile: path.resolve(needed('secret-file', kept?.secretFile)),
        tls: givenTls(flags['tls-ca'], flags['tls-cert'], flags['tls-key']) ?? kept?.tls ?? null,
      };
      const { pid } = await standalone.join(node, { timeoutMs, walDir });
      say(`storage node started (PID: ${pid})`);
      if (!(await standalone.hasJoined()))
        this.printNotice(`warning: no member answers at ${flags.join} yet; the node keeps trying`);
      return;
    }
    if (await standalone.exists()) {
      const { pid } = await standalone.start({ timeoutMs, walDir });
      say(`storage node started (PID: ${pid})`);
      return;
    }
    const started = await this.cluster(dir).storage.start(args.id, { timeoutMs, walDir, progress: say });
    if (started.length === 0) say('nothing to start: it is already running');
  }
}
