import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import {
  computeNameArg,
  replicaFlags,
  silentFlag,
  timeoutFlag,
  serverOptionsFlag,
} from '../../src/cli/flags/flags.js';
import { parseServerOptions } from '../../src/cli/flags/server-options.js';
import { terminalProgress } from '../../src/terminal/progress.js';

export default class ReplicaAdd extends ClusterCommand {
  static override summary = 'Add a read replica to a cluster and start it.';
  static override description = `A replica is a PostgreSQL hot standby that gets both its pages and its WAL from the storage nodes. Nothing is copied to create one, whatever the size of the database, and the primary only makes a checkpoint if the last one is old or over 2 MiB of WAL follows it. It follows the primary within milliseconds and accepts read-only queries. VACUUM on the primary keeps the rows that its queries can see.

Like any hot standby, it accepts connections only after the primary's open transactions with more than 64 subtransactions have ended. A replica that is not up within --timeout is kept, and continues to start. It is removed if it cannot start, or if ^C interrupts its start.

If the primary fails, the running replica with the highest --failover-priority takes over automatically, unless it was added with --no-failover.`;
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
