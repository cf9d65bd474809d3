/** A source, and a cluster with one storage node that follows it. */
import { PRIMARY } from '../../lab/servers/cluster-driver.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { freePort } from '../../src/cluster/ports.js';
import type { FollowStatus } from '../../src/compute/control/status.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { inBranch, queryOf } from './contents.js';
import { assertSameDump, dumpOfSource, sortedDump, type Address } from './dumps.js';
import {
  DATABASE,
  env,
  sourceMajor,
  startManagedSource,
  type ManagedSource,
  type ServiceName,
} from './source.js';

const CATCH_UP_MS = 120_000;

export class Followed {
  private constructor(
    public source: ManagedSource,
    readonly cluster: TestCluster,
    /** Undefined: that of main. */
    readonly major: number | undefined,
  ) {}

  static async prepare(service: ServiceName, major = sourceMajor()): Promise<Followed> {
    return new Followed(await startManagedSource(service, major), await TestCluster.place(), major);
  }

  get follow(): TestCluster['manager']['follow'] {
    return this.cluster.manager.follow;
  }

  get address(): Address {
    const { layout, port, superuser: user } = this.cluster;
    return { host: Cluster.use(layout.root, ({ manifest }) => manifest.volume.socketDir), port, user };
  }

  async start(options: { refreshMs?: number; warn?: (line: string) => void } = {}): Promise<FollowStatus> {
    const cluster = { port: await freePort(), storageNodes: 1, computeName: PRIMARY };
    const started = await this.follow.start(this.source.url, {
      env,
      isLogical: true,
      ...cluster,
      ...options,
    });
    this.cluster.poll();
    return started;
  }

  main(text: string): Promise<Record<string, unknown>[]> {
    return this.cluster.sql(text, DATABASE);
  }

  /** Writes to main behind the follower's back, or reads what it withholds. */
  async tamper(text: string): Promise<Record<string, unknown>[]> {
    const client = await this.cluster.client(DATABASE);
    await client.query('set session_replication_role = replica');
    return queryOf(client)(text).finally(() => client.end());
  }

  /** Waits without a command that would make the follower look. `notFollowed`: so many objects may be left out. */
  async caughtUp({ isRefreshed = false, notFollowed = 0 } = {}): Promise<void> {
    const now = new Date().toISOString();
    const isCaughtUp = async (): Promise<boolean> => {
      const { state, logical } = await this.follow.status();
      const times = [logical!.consistentAt!, ...(isRefreshed ? [logical!.refreshedAt!] : [])];
      return (
        state === 'streaming' && times.every((at) => at > now) && logical!.notFollowed!.length <= notFollowed
      );
    };
    await eventually('main has caught up', isCaughtUp, CATCH_UP_MS);
  }

  /** Returns the number of lines. The source must not be written meanwhile. */
  async assertEqual(copy: 'main' | 'a branch'): Promise<number> {
    const expected = await dumpOfSource(this.source.server, { isRestored: this.major !== undefined });
    const compare = async (address: Address): Promise<void> =>
      assertSameDump(await sortedDump(address), expected);
    await (copy === 'main'
      ? compare(this.address)
      : inBranch(this.cluster, (_query, _said, address) => compare(address)));
    return expected.length;
  }

  /** Runs a statement at the source again and again during `work`. If it fails, so does this. */
  async whileRepeating(text: string, work: () => Promise<void>): Promise<void> {
    let isOver = false;
    const client = await this.source.server.client(DATABASE);
    await client.query('set session authorization replicator');
    const repeat = async (): Promise<void> => {
      while (!isOver) await client.query(`begin; ${text}; commit; select pg_sleep(0.03)`);
    };
    await Promise.all([repeat(), work().finally(() => (isOver = true))]).finally(() => client.end());
  }

  async describe(): Promise<string> {
    if (!this.cluster.port) return '';
    const logs = (await this.cluster.logs(25)).replace(/^.*"component":"storage".*\n/gm, '');
    return `${logs}\n${JSON.stringify(await this.follow.status().catch(String))}`;
  }

  async destroy(): Promise<void> {
    await this.cluster.destroy().finally(() => this.source.server.destroy());
  }
}
