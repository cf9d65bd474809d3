import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import {
  computeNameArg,
  replicaFlags,
  silentFlag,
  timeoutFlag,
  serverOptionsFlag,
} from '../../src/cli/flags.js';
import { parseServerOptions } from '../../src/cli/server-options.js';
import { terminalProgress } from '../../src/terminal/progress.js';

export default class ReplicaAdd extends ClusterCommand {
  static override summary = 'Add a read replica to a cluster and start it.';
  static override description = `A replica is a PostgreSQL hot standby whose pages and whose log both come from the storage nodes: nothing is copied to make one, whatever the
size of the database, and the primary has no part in it beyond a checkpoint when the last one is old. It follows the primary within milliseconds and
takes queries that only read. Vacuum on the primary leaves the rows that its queries see.

It lets readers in once transactions of the primary with more than 64 subtransactions that are open meanwhile have ended, as any hot standby. A replica that is not up within
--timeout stays, and comes up by itself; it is removed again if it cannot start, or if ^C interrupts its start.

When the primary is gone, the replica with the highest --failover-priority that runs becomes the primary by itself, unless it was added with --no-failover.`;
  static override examples = [
    '<%= config.bin %> replica add reader1 -D ./aurora-data',
    '<%= config.bin %> replica add reporting -D ./aurora-data -p 5440 --no-failover -o "-c max_parallel_workers_per_gather=4"',
  ];
  static override args = computeNameArg;
  static override flags = {
    ...clusterFlag,
    ...replicaFlags,
    start: Flags.boolean({ description: 'start it now (the default)', allowNo: true, default: true }),
    ...serverOptionsFlag('settings for its PostgreSQL, e.g. "-c work_mem=64MB"'),
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(ReplicaAdd);
    const say = this.printer(flags);
    const own = parseServerOptions(flags.options);
    const { port, pid } = await this.cluster(flags.pgdata).computes.addReplica(args.name, {
      port: flags.port ?? own.port,
      failover: flags.failover,
      priority: flags['failover-priority'],
      settings: own.settings,
      cacheBytes: flags['cache-size'],
      start: flags.start,
      timeoutMs: flags.timeout * 1000,
      progress: say,
      meter: terminalProgress(say),
    });
    say(
      pid === null
        ? `replica "${args.name}" added on port ${port}`
        : `replica "${args.name}" started on port ${port}`,
    );
  }
}
