import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import {
  asOfFlag,
  computeNameArg,
  expiresFlag,
  replicaFlags,
  serverOptionsFlag,
  silentFlag,
  timeoutFlag,
} from '../../src/cli/flags/flags.js';
import { aboutMoment, localTime, warningsOf } from '../../src/cluster/point-in-time/start.js';
import { parseServerOptions } from '../../src/cli/flags/server-options.js';
import { DbError } from '../../src/base/errors.js';
import { terminalProgress } from '../../src/terminal/progress.js';

export default class ComputeStart extends ClusterCommand {
  static override summary =
    'Start one compute of a running cluster: the primary, a replica, or a point-in-time compute.';
  static override description = `A former primary that was replaced while it was down comes back as a replica. To start all daemons that are not running, use "aurora start".

With --role replica, a compute that does not exist yet is created first, as by "aurora replica add". No data is copied.

With --as-of, a new compute shows the databases, whatever their size, as they were at that time, including passwords and pg_hba.conf. It is read-only; with --scratch it also accepts writes, which no other compute sees. The compute and its directory are removed when it is stopped or expires (--expires).`;
  static override examples = [
    '<%= config.bin %> compute start reader1 -D ./aurora-data',
    '<%= config.bin %> compute start reader2 --role replica -p 5434 -D ./aurora-data',
    '<%= config.bin %> compute start yesterday --as-of "2026-02-01 10:00" --scratch -D ./aurora-data',
  ];
  static override args = computeNameArg;
  static override flags = {
    ...clusterFlag,
    role: Flags.option({
      options: ['primary', 'replica'] as const,
      description: 'refuse to start anything else; a replica is made when no compute has that name',
      helpValue: 'primary|replica',
    })(),
    ...replicaFlags,
    'as-of': asOfFlag('create a compute that shows this point in time'),
    scratch: Flags.boolean({
      description: 'with --as-of: accept writes, which are lost when it stops',
      default: false,
    }),
    expires: expiresFlag(),
    ...serverOptionsFlag('settings for PostgreSQL, for this start only; a new replica keeps them'),
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(ComputeStart);
    const { name } = args;
    const own = parseServerOptions(flags.options);
    const { computes } = this.cluster(flags.pgdata);
    const progress = this.printer(flags);
    const options = { ...this.reporting(flags), settings: own.settings };
    const { failover, 'failover-priority': priority, 'cache-size': cacheBytes } = flags;
    const port = flags.port ?? own.port;
    const { 'as-of': asOf, scratch, expires: expiresMs } = flags;
    if (asOf !== undefined) {
      if ([flags.role, failover, priority].some((value) => value !== undefined))
        throw new DbError(
          'USAGE_PAST',
          'a compute as of a moment is neither primary nor replica, and never becomes one',
        );
      const wanted = { ...options, scratch, port, cacheBytes, expiresMs };
      const { past, port: taken, notice } = await computes.startAsOf(name, asOf, wanted);
      progress(`compute "${name}" started on port ${taken}`);
      [...aboutMoment(past), ...warningsOf(past)].forEach(progress);
      for (const line of notice) this.printNotice(line);
      return progress(`It ends at ${localTime(past.expiresAt)}, or with: aurora compute stop ${name}`);
    }
    if (scratch || expiresMs !== undefined)
      throw new DbError('USAGE_PAST', '--scratch and --expires are for a compute with --as-of');
    const isNew = flags.role === 'replica' && !(await computes.has(name));
    if (!isNew && [port, failover, priority, cacheBytes].some((value) => value !== undefined))
      throw new DbError(
        'USAGE_NEW_REPLICA',
        `-p, --cache-size, --failover and --failover-priority are for a new replica, and "${name}" is not one`,
        {
          hint:
            flags.role === 'replica'
              ? `Remove it and add it again: aurora replica remove ${name}`
              : 'Use --role replica to make one.',
        },
      );
    const meter = terminalProgress(progress);
    const compute = isNew
      ? await computes.addReplica(name, { ...options, meter, port, failover, priority, cacheBytes })
      : await computes.start(name, { ...options, meter, role: flags.role });
    progress(`${isNew ? 'replica' : 'compute'} "${name}" started on port ${compute.port}`);
  }
}
