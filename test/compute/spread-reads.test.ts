/** Reads in a spread cluster: which holder is asked, what happens when groups move, and which errors are final. */
import assert from 'node:assert/strict';
import { cover } from '../../src/compute/nodes/coverage.js';
import { LeaseKeeper } from '../../src/compute/nodes/lease.js';
import type { StorageLinks } from '../../src/compute/nodes/links.js';
import { isGone, isLasting } from '../../src/compute/nodes/read-errors.js';
import { readUnchanged } from '../../src/compute/nodes/unchanged.js';
import { askVoters } from '../../src/compute/nodes/voters.js';
import type { DbError } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import { Pace } from '../../src/base/time/pace.js';
import { silent } from './fake-storage.js';
import { blockOf, GROUPS, RELATION, SpreadNodes } from './spread-nodes.js';

const share = (asked: readonly string[], nodeId: string): number =>
  asked.filter((one) => one === nodeId).length / asked.length;

describe('reads in a spread cluster', () => {
  it('go to the same holder of each group from every compute, and use all nodes', async () => {
    const [one, other] = [await SpreadNodes.known({}, 7), await SpreadNodes.known({}, 99)];
    const asked = await one.askedForAll();
    assert.deepEqual(await one.askedForAll(), asked);
    assert.deepEqual(await other.askedForAll(), asked);
    for (const { nodeId } of one.nodes) assert.ok(share(asked, nodeId) > 0.08, asked.join());
    const without = await SpreadNodes.known({ prefersHolders: false });
    assert.notDeepEqual(await without.askedForAll(), await without.askedForAll());
  });

  it('change their node only for the groups of one that is lost, or after a single slow answer not at all', async () => {
    const cluster = await SpreadNodes.known();
    const before = await cluster.askedForAll();
    cluster.node(4).tookMs = 20;
    await cluster.askedFor(before.indexOf('4'));
    cluster.node(4).tookMs = 0.2;
    cluster.kill(5);
    for (const [group, asked] of (await cluster.askedForAll()).entries())
      assert.match(asked, new RegExp(before[group] === '5' ? '^[46]$' : `^${before[group]}$`));
  });

  it('avoid a holder that is far away, and return to it when it is quick again', async () => {
    const cluster = await SpreadNodes.known();
    const before = await cluster.askedForAll();
    const after = async (tookMs: number): Promise<string[]> => {
      cluster.node(4).tookMs = tookMs;
      for (let i = 0; i < 20; i++) await cluster.askedForAll();
      return cluster.askedForAll();
    };
    assert.ok(share(await after(1), '4') < share(before, '4') / 3);
    assert.deepEqual(await after(0.2), before);
  });

  it('spread over the holders when many wait for one group', async () => {
    const cluster = await SpreadNodes.known();
    await cluster.askedForAll();
    const before = cluster.nodes.map(({ reads }) => reads);
    await Promise.all(Array.from({ length: 90 }, () => cluster.read(blockOf(1))));
    const asked = cluster.nodes.map(({ reads }, i) => reads > before[i]!);
    assert.deepEqual(asked, [false, false, false, true, true, true]);
  });

  it('prefer holders that have applied their LSN, and otherwise ask the writer for the WAL', async () => {
    const cluster = await SpreadNodes.known();
    const wanted: number[] = [];
    cluster.holders.on('wanted', (at) => wanted.push(at));
    for (const nodeId of ['2', '6']) cluster.holders.reached(nodeId, 2000);
    assert.deepEqual(new Set(await cluster.askedForAll(2000)), new Set(['2', '6']));
    assert.deepEqual(wanted, []);
    await cluster.askedFor(1, 3000);
    assert.deepEqual(wanted, [3000]);
  });

  it('are hedged to holders only, and reach the third when two hang', async () => {
    const cluster = await SpreadNodes.known();
    for (const n of [4, 5]) cluster.node(n).isFrozen = true;
    await Promise.all([1, 3, 5, 7, 9, 11].map((group) => cluster.read(blockOf(group))));
    assert.deepEqual(
      cluster.nodes.map(({ reads }) => reads > 0),
      [false, false, false, true, true, true],
    );
  });

  it('ask for no status without a placement, and continue when the cluster becomes spread', async () => {
    const cluster = new SpreadNodes();
    const shares = cluster.nodes.map(({ held }) => held);
    for (const node of cluster.nodes) node.held = null;
    const pages = Buffer.from(Array.from({ length: 11 }, (_, i) => 2 + i));
    for (; cluster.clock.ms < 20_000; cluster.clock.ms += 1000)
      assert.deepEqual(await cluster.read(2, 11), pages);
    assert.ok(cluster.nodes.every(({ statuses, reads }, i) => statuses === 0 && (i < 3 || reads === 0)));
    cluster.nodes.forEach((node, i) => (node.held = shares[i]!));
    assert.deepEqual(await cluster.read(2, 11), pages);
  });

  it('find a group that has left all its holders, without shunning them or asking them often', async () => {
    const cluster = await SpreadNodes.known();
    for (const [i, { held }] of cluster.nodes.entries()) held![i < 3 ? 'add' : 'delete'](1);
    cluster.node(3).isFrozen = true;
    const pages = await Promise.all(Array.from({ length: 50 }, () => cluster.read(blockOf(1))));
    assert.ok(pages.every(([page]) => page === blockOf(1)));
    assert.ok(cluster.nodes.every(({ statuses }) => statuses <= 3));
    assert.ok(cluster.router.shares().every(({ failures }) => failures === 0));
  });

  it('come to use a new holder although the old ones still answer', async () => {
    const cluster = await SpreadNodes.known();
    const onOdd = async (): Promise<string[]> =>
      (await cluster.askedForAll()).filter((_, group) => group % 2);
    cluster.node(1).held = new Set(GROUPS);
    assert.equal(share(await onOdd(), '1'), 0);
    cluster.clock.ms += 5000;
    assert.ok(share(await onOdd(), '1') > 0);
  });

  it('take the common part from page nodes only when no voter has it', async () => {
    const cluster = await SpreadNodes.known();
    const map = { ...RELATION, fork: 1, blkno: 0, count: 1, lsn: lsn(500) };
    for (let i = 0; i < 20; i++) await cluster.router.getPages('a map', map);
    assert.ok(cluster.nodes.slice(3).every(({ reads }) => reads === 0));
    cluster.kill(1, 2, 3);
    assert.deepEqual(await cluster.router.getPages('a map', map), Buffer.of(0));
  });

  describe('that fail', () => {
    const errorOf = (cluster: SpreadNodes): Promise<DbError> => {
      cluster.clock.ms += 1000;
      return cluster.read(blockOf(1)).then(
        () => assert.fail('it was read'),
        (err: DbError) => err,
      );
    };
    const kindOf = (err: unknown): string =>
      isGone(err)
        ? isLasting(err)
          ? 'gone'
          : 'wrong'
        : isLasting(err)
          ? 'lasting'
          : (err as DbError).reaction;

    it('wait while all holders are away, and name them', async () => {
      const cluster = await SpreadNodes.known();
      cluster.kill(4, 5, 6);
      const err = await errorOf(cluster);
      assert.equal(kindOf(err), 'retry');
      assert.match(
        err.message,
        /group 1 is on nodes 4, 5, 6; nodes 4, 5, 6 cannot be reached: start one of them/,
      );
      assert.equal((await cluster.read(blockOf(2))).length, 1);
    });

    it('name the members that never answered, if no holder is known', async () => {
      const cluster = new SpreadNodes();
      cluster.kill(4, 5, 6);
      assert.match((await errorOf(cluster)).message, /no connected node holds group 1; nodes 4, 5, 6 cannot/);
    });

    it('count history as gone only if no holder that may have it is away or behind', async () => {
      const cluster = await SpreadNodes.known();
      for (const n of [4, 5]) cluster.node(n).since = 800;
      await cluster.askedForAll();
      assert.ok(cluster.router.shares().every(({ failures }) => failures === 0));
      cluster.node(6).failure = 'NODE_BEHIND';
      assert.equal(kindOf(await errorOf(cluster)), 'retry');
      cluster.node(6).since = 800;
      assert.equal(kindOf(await errorOf(cluster)), 'gone');
      cluster.kill(6);
      assert.equal(kindOf(await errorOf(cluster)), 'retry');
      const later = await readUnchanged(lsn(500), { reached: lsn(900) }, (at) =>
        cluster.read(blockOf(1), 1, at),
      );
      assert.deepEqual(later, Buffer.of(blockOf(1)));
    });

    it('count WAL that cannot be replayed as lasting if most holders say so, whatever former holders say', async () => {
      const cluster = await SpreadNodes.known();
      for (const n of [1, 2, 3]) cluster.node(n).held!.add(1);
      await cluster.holders.refresh();
      for (const n of [1, 2, 3]) cluster.node(n).held!.delete(1);
      for (const n of [4, 5]) cluster.node(n).failure = 'INGEST_STOPPED';
      cluster.kill(6);
      assert.equal(kindOf(await errorOf(cluster)), 'lasting');
      cluster.kill(5);
      assert.equal(kindOf(await errorOf(cluster)), 'retry');
    });
  });
});

describe('requests to the members of a spread cluster', () => {
  it('wait for the present voters only', async () => {
    const cluster = await SpreadNodes.known();
    const ask = (): Promise<string[]> =>
      askVoters(cluster, ({ nodeId }) =>
        cluster
          .node(nodeId)
          .answers()
          .then(() => nodeId),
      );
    assert.deepEqual(await ask(), ['1', '2', '3']);
    cluster.node(1).isFrozen = true;
    cluster.configuration = cluster.withVoters('2', '3', '5');
    assert.deepEqual(await ask(), ['2', '3', '5']);
  });

  it('that must cover all groups wait for one holder of each, and for none that is away', async () => {
    const cluster = await SpreadNodes.known();
    for (const n of [1, 4, 5]) cluster.node(n).isFrozen = true;
    const late = (nodeId: string): Promise<void> =>
      nodeId === '6' ? new Promise((resolve) => setImmediate(resolve)) : cluster.node(nodeId).answers();
    const { succeeded, missed } = await cover(cluster, ({ nodeId }) => late(nodeId));
    assert.deepEqual([[...succeeded], missed], [['2', '3', '6'], []]);
    cluster.kill(4, 5, 6);
    assert.deepEqual((await cover(cluster, ({ nodeId }) => late(nodeId))).missed, [['4', '5', '6']]);
  });

  it('for a lease fail if the holders of one group have all lost the history', async () => {
    const cluster = await SpreadNodes.known();
    const take = async (...horizons: number[]): Promise<void> => {
      for (const [i, node] of cluster.nodes.entries())
        Object.assign(node, {
          renewLease: () => Promise.resolve({ horizon: horizons[i], ttlMs: 60_000 }),
          releaseLease: () => Promise.resolve(),
        });
      const links = Object.assign(cluster, { pace: new Pace(), on: () => undefined, off: () => undefined });
      const lease = new LeaseKeeper('test', links as unknown as StorageLinks, () => lsn(500), silent);
      await lease.take().finally(() => lease.close());
    };
    await take(600, 600, 400, 600, 400, 600);
    await assert.rejects(take(400, 400, 400, 600, 600, 600), { code: 'NODE_HISTORY_GONE' });
  });
});
