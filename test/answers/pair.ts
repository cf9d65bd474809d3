/** The primary of the twins with a replica, and the events that end a primary: restarts, sleep, switchovers and crashes. */
import { statSync } from 'node:fs';
import path from 'node:path';
import { addReplica, startComputeNamed, stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { suspendCompute } from '../../src/cluster/computes/sleep.js';
import { stopCluster } from '../../src/cluster/daemons/stop.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { processOf, signalTo } from '../../src/base/daemon/signals.js';
import { eventually } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { ALL_ROWS } from './trial.js';
import { answerOf, assertSame, SETTINGS, SLOW_MS, withCache, type Twins } from './twins.js';

/**
 * takeover: the primary is stopped, and misses what its successor writes. cluster-restart: the replica stays
 * down, and misses what the primary writes. node-crash: a storage node is killed with the primary.
 */
export const EVENTS = [
  'restart',
  'cluster-restart',
  'sleep',
  'switchover',
  'takeover',
  'crash',
  'node-crash',
] as const;
export type Event = (typeof EVENTS)[number];

export class Pair {
  private primary = 'primary';
  private replica = 'reader';
  private readonly computes: Computes;
  private readonly common: { root: string; timeoutMs: number };

  constructor(private readonly twins: Twins) {
    this.computes = new Computes(twins.cluster);
    this.common = { root: twins.cluster.layout.root, timeoutMs: SLOW_MS };
  }

  async addReplica(): Promise<void> {
    const replica = { name: this.replica, start: true, failover: false, priority: 50, settings: SETTINGS };
    await withCache(this.twins.cache, () => addReplica({ ...this.common, ...replica }));
  }

  /**
   * Runs an event, after which there is a primary. The replica must be running, and may be down until
   * `checkReplica`. Returns whether the new primary has blocks of the table before anybody has read it.
   */
  async run(event: Event): Promise<boolean> {
    const { cluster } = this.twins;
    const [table] = await cluster.sql(`select pg_relation_filepath('item') as file`);
    await this.perform(event);
    cluster.port = this.computes.port(this.primary);
    cluster.computeDir = cluster.withManifest(
      ({ computes }) => computes.find(({ name }) => name === this.primary)!.dir,
    );
    // This wakes it, and opens the file, which adopts it, without reading a block.
    await cluster.sql(`select pg_read_binary_file('${table!['file'] as string}', 0, 0, true)`);
    const file = path.join(cluster.computeDir, 'pgdata', table!['file'] as string);
    return (statSync(file, { throwIfNoEntry: false })?.blocks ?? 0) > 0;
  }

  /**
   * Starts the replica if it is down, and compares its rows with PostgreSQL's. No transaction may be open: one
   * with many subtransactions keeps a new standby from accepting connections.
   */
  async checkReplica(): Promise<void> {
    const { computes, replica, twins } = this;
    if (computes.pid(replica) === null || (await this.isAsleep(replica))) await this.start(replica);
    await computes.is(replica, 'replica', SLOW_MS);
    const [reader, primary] = [await computes.client(replica), await twins.session()];
    try {
      const [lsn] = await answerOf(primary.ours, `select pg_logical_emit_message(false, '', '', true)`);
      const arrived = `select where pg_last_wal_replay_lsn() >= '${lsn}'`;
      await eventually(
        'the replica has it',
        async () => (await reader.query(arrived)).rowCount === 1,
        SLOW_MS,
      );
      assertSame(await answerOf(reader, ALL_ROWS), await answerOf(primary.theirs, ALL_ROWS), 'the replica');
    } finally {
      await Promise.all([computes.close(), primary.ours.end(), primary.theirs.end()]);
    }
  }

  private async perform(event: Event): Promise<void> {
    const { common, primary, replica } = this;
    const { cluster } = this.twins;
    const node = cluster.storageNodes[0]!.id;
    switch (event) {
      case 'restart':
        await this.stop(primary);
        return this.start(primary);
      case 'cluster-restart':
        await stopCluster({ ...common, mode: 'fast', wait: true });
        await Promise.all(cluster.storageNodes.map(({ id }) => cluster.startStorage(id)));
        return this.start(primary);
      case 'sleep':
        await suspendCompute(common.root, primary, SLOW_MS);
        // A replica that cannot follow wakes the primary.
        await eventually(
          'the replica sleeps too',
          async () => (await this.isAsleep(replica)) || !(await this.isAsleep(primary)),
          SLOW_MS,
        );
        return;
      case 'switchover':
      case 'takeover':
        if (event === 'takeover') await this.stop(primary);
        await promote({ ...common, name: replica, force: false });
        [this.primary, this.replica] = [replica, primary];
        return;
      case 'crash':
        await this.kill(primary);
        return this.start(primary);
      case 'node-crash':
        await Promise.all([this.kill(primary), cluster.killStorage(node)]);
        await cluster.startStorage(node);
        return this.start(primary);
    }
  }

  private async start(name: string): Promise<void> {
    await withCache(this.twins.cache, () => startComputeNamed({ ...this.common, name, settings: SETTINGS }));
  }

  private stop(name: string): Promise<void> {
    return stopComputeNamed({ ...this.common, name, mode: 'fast' });
  }

  /** Kills the activator too, if there is one: it would start another daemon. */
  private async kill(name: string): Promise<void> {
    const pids = [this.computes.pid(name)!, ...(await this.computes.pids(name))];
    for (const pid of pids) signalTo(processOf(pid), 'SIGKILL');
    for (const pid of pids) if (!(await gone(pid, SLOW_MS))) throw new Error(`process ${pid} does not end`);
  }

  private async isAsleep(name: string): Promise<boolean> {
    return (await this.computes.report(name)).state === 'asleep';
  }
}
