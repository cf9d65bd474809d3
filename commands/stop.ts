import { spawn } from 'node:child_process';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag } from '../src/cli/command.js';
import { waitFlags, silentFlag, timeoutFlag, stopModeFlag } from '../src/cli/flags/flags.js';

export default class Stop extends ClusterCommand {
  static override summary = 'Stop a cluster: its compute, then its storage nodes.';
  static override examples = [
    '<%= config.bin %> stop -D ./aurora-data',
    '<%= config.bin %> stop -D ./aurora-data -m immediate',
  ];
  static override flags = {
    ...clusterFlag,
    mode: stopModeFlag({ default: 'fast' }),
    ...waitFlags,
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(Stop);
    const say = this.printer(flags);
    const cluster = this.cluster(flags.pgdata);
    const wait = flags.wait && !flags['dont-wait'];
    await cluster.stop({
      mode: flags.mode,
      ...this.reporting(flags),
      wait,
    });
    const source = await cluster.follow.source();
    if (source !== null)
      this.printNotice(
        `warning: ${source} keeps WAL for this cluster until it is started, or "aurora follow stop" is run`,
      );
    if (wait) return say('server stopped');
    // The storage nodes must outlive the compute, so a detached process waits for it and then stops them.
    const args = [
      process.argv[1]!,
      'stop',
      '-D',
      cluster.root,
      '-m',
      flags.mode,
      '-t',
      String(flags.timeout),
    ];
    spawn(process.execPath, args, { detached: true, stdio: 'ignore' }).unref();
    say('server shutting down');
  }
}
