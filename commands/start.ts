import { Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag, logFilePath } from '../src/cli/command.js';
import {
  waitFlags,
  logFlag,
  newBindirFlag,
  newPortFlag,
  serverOptionsFlag,
  silentFlag,
  timeoutFlag,
} from '../src/cli/flags/flags.js';
import { networkFlags } from '../src/cli/flags/storage-flags.js';
import { networkOf } from '../src/cluster/network.js';
import { parseServerOptions } from '../src/cli/flags/server-options.js';
import { lsnFlag } from '../src/cli/flags/inspect-flags.js';
import { terminalProgress } from '../src/terminal/progress.js';

export default class Start extends ClusterCommand {
  static override summary = 'Start a cluster: its storage nodes and its primary compute.';
  static override description = `Starts the daemons that are not running yet. As with pg_ctl, a server that is not up within --timeout continues to start, and the exit status is 1. ^C stops the daemons that this command started.

--options accepts the postmaster's options: -c NAME=VALUE, --NAME=VALUE, -p PORT (as --port), -N, -B, -S and so on. Settings that the cluster depends on are refused.`;
  static override examples = [
    '<%= config.bin %> start -D ./aurora-data',
    '<%= config.bin %> start -D ./aurora-data -p 5433 -l server.log',
  ];
  static override flags = {
    ...clusterFlag,
    ...newPortFlag,
    ...newBindirFlag,
    ...networkFlags,
    ...waitFlags,
    ...timeoutFlag('seconds to wait; a server that takes longer continues to start'),
    ...logFlag,
    username: Flags.string({
      char: 'U',
      description: "the superuser's name, if it was renamed",
      helpValue: 'NAME',
    }),
    ...silentFlag,
    'redo-verify': Flags.boolean({
      description:
        "from now on, storage nodes compare each page that they replay with PostgreSQL's image of it and stop at a difference; a test of OpenAurora, and slow",
      allowNo: true,
    }),
    'leave-out': lsnFlag({
      description:
        'for a cluster whose storage nodes stopped at a record that they cannot replay: skip the record at LSN; its changes are lost. Stop the storage nodes first',
    }),
    ...serverOptionsFlag(),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(Start);
    const say = this.printer(flags);
    const cluster = this.cluster(flags.pgdata);
    const { settings, port } = parseServerOptions(flags.options);
    const waits = flags.wait && !flags['dont-wait'];
    const started = await cluster.start({
      port: flags.port ?? port,
      pgBindir: flags['pg-bindir'],
      network: networkOf(flags.listen, flags.advertise),
      keepsAdvertise: flags.advertise === undefined,
      superuser: flags.username,
      ...this.reporting(flags),
      wait: waits,
      logFile: logFilePath(flags.log),
      settings,
      redoVerify: flags['redo-verify'],
      leaveOut: flags['leave-out'],
      meter: terminalProgress(say),
    });
    if (started.port === null) say('storage nodes started');
    else say(waits ? `server started on port ${started.port}` : 'server starting');
  }
}
