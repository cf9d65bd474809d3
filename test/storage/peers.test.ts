// Storage nodes act on gossip: they ask a peer for its status only when gossip shows that its facts have changed, or
// until it has given a valid one. The compute's read router goes by the same gossip.
import assert from 'node:assert/strict';
import { ReadRouter } from '../../src/compute/nodes/read-router.js';
import type { MemberView } from '../../src/engine/gossip/index.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { StorageClient } from '../../src/net/storage-client.js';
import type { StorageNode } from '../../src/storage/node/node.js';
import { eventually } from '../helpers/cluster.js';
import { MiniWriter, TestVolume } from './volume.js';

const IDS = ['n1', 'n2', 'n3'];

describe('storage nodes that gossip', function () {
  this.timeout(120_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  /** The receivers of all status requests. The nodes run in this process, and the test sends none itself. */
  const asked: string[] = [];
  /** The node whose status is invalid. Its own requests do not count. */
  let oddNode: StorageNode | null = null;
  const { status } = StorageClient.prototype;

  const node = (id: string): StorageNode => volume.node(id).daemon!;
  const at = (fraction: number): Lsn => {
    const { recordEnds } = volume.recording;
    return recordEnds[Math.floor((recordEnds.length - 1) * fraction)]!;
  };

  before(async () => {
    volume = await TestVolume.create(IDS, ['CREATE TABLE t AS SELECT generate_series(1, 2000) i']);
    StorageClient.prototype.status = function (this: StorageClient, timeoutMs) {
      if (!oddNode?.home.peers.all.some(({ client }) => client === this)) asked.push(this.nodeId);
      return status.call(this, timeoutMs);
    };
    for (const id of IDS) await volume.start(id);
    await eventually('all nodes are connected', () =>
      IDS.every((id) => node(id).home.peers.connected.length === 2),
    );
    writer = new MiniWriter(volume, 1, 'writer');
  });
  after(async () => {
    StorageClient.prototype.status = status;
    writer?.close();
    await volume?.destroy();
  });

  async function rounds(count: number): Promise<void> {
    const done = (): number => node('n1').home.gossip.totals.rounds;
    const end = done() + count;
    await eventually(`${count} rounds of gossip`, () => {
      for (const id of IDS) node(id).pace.markActive(); // rounds in idle mode are ten times as long
      return done() >= end;
    });
  }

  /** Commits on n1 and n2 only, and waits until n3 has made pages of it. */
  async function commitWithoutThird(end: Lsn): Promise<void> {
    writer.write(end);
    await writer.committed(end);
    await eventually('n3 catches up', () => node('n3').status().appliedLsn === end);
  }

  it('send each other no status requests while they are idle', async () => {
    await rounds(5);
    asked.length = 0;
    await rounds(20);
    assert.deepEqual(asked, []);
  });

  it('ask for the status of a peer whose epoch has changed, and catch up with it', async () => {
    for (const id of ['n1', 'n2']) await writer.join(id);
    await writer.lead();
    await commitWithoutThird(at(0.5));
    assert.ok(asked.includes('n1') || asked.includes('n2'), asked.join());
    assert.equal(node('n3').status().history.at(-1)?.epoch, 1);
  });

  it('catch up within an epoch by gossip alone', async () => {
    await rounds(5);
    asked.length = 0;
    const before = node('n3').status().catchUp.fetchedBytes;
    await commitWithoutThird(at(1));
    assert.equal(node('n3').status().catchUp.fetchedBytes - before, at(1) - at(0.5));
    assert.deepEqual(asked, []);
  });

  it('report the free space of their peers', () => {
    for (const { id, freeBytes } of node('n1').home.gossip.view().members) assert.ok(freeBytes! > 0, id);
  });

  it('refuse a peer whose status is invalid, and ask it again until it is valid', async () => {
    const odd = (oddNode = node('n2'));
    const statusOf = odd.statusOf.bind(odd);
    odd.statusOf = (of) => ({ ...statusOf(of), promisedWriter: null as never });
    const { peers } = node('n1').home;
    assert.deepEqual(
      (await peers.refresh()).map(({ id }) => id),
      ['n3'],
    );
    peers.linkTo('n2')!.client!.close();
    asked.length = 0;
    await eventually('n2 is polled', () => asked.length >= 10);
    assert.deepEqual([...new Set(asked)], ['n2']);
    odd.statusOf = statusOf;
    await eventually('n2 is accepted', () => peers['peers'].every(({ hasAnswered }) => hasAnswered));
    oddNode = null;
    await rounds(10);
    asked.length = 0;
    await rounds(10);
    assert.deepEqual(asked, []);
  });

  it('keep a read router away from a peer that they suspect', async () => {
    // A clock that stands still between the reads: all nodes are equally fast.
    let nowMs = 0;
    const router = new ReadRouter({ gossip: true, now: () => nowMs });
    for (const id of IDS) router.add(await volume.client(id));
    const readers = async (): Promise<Set<string>> => {
      nowMs += 1000;
      const read = (client: StorageClient): Promise<string> => client.computes().then(() => client.nodeId);
      return new Set(await Promise.all(Array.from({ length: 100 }, () => router.read('a test', read))));
    };
    await eventually('all nodes are read from', async () => (await readers()).size === 3);
    // n3 falls silent towards its peers, and keeps answering clients.
    const { gossip } = node('n3').home;
    gossip['stopTicks']!();
    gossip.receive = (): void => undefined;
    await eventually('n3 is not read from', async () => !(await readers()).has('n3'));
  });
});

describe('a read router that fetches gossip', () => {
  /** Two nodes that take 1 ms for a read. Returns the share of the reads that go to node a. */
  async function shareOfA(member: Partial<MemberView>, silentAfterMs = Infinity): Promise<number> {
    let nowMs = 0;
    let seed = 7;
    const random = (): number => (seed = (seed * 48271) % 2147483647) / 2147483647;
    const router = new ReadRouter({ gossip: true, random, now: () => nowMs });
    const well = { state: 'alive', condition: 'ok', load: 0 };
    const members = [
      { ...well, id: 'a', ...member },
      { ...well, id: 'b' },
    ];
    const gossipView = (): Promise<unknown> =>
      Promise.resolve({ members: nowMs < silentAfterMs ? members : [] });
    for (const nodeId of ['a', 'b'])
      router.add({ nodeId, isOpen: true, gossipView } as unknown as StorageClient);
    const served: string[] = [];
    while (nowMs < 8000)
      await router.read('a test', ({ nodeId }) => {
        nowMs += 1;
        return Promise.resolve(served.push(nodeId));
      });
    return served.slice(-2000).filter((id) => id === 'a').length / 2000;
  }

  it('sends fewer reads to a node with a high load', async () => {
    const [even, loaded] = [await shareOfA({}), await shareOfA({ load: 1000 })];
    assert.ok(even > 0.4 && even < 0.6, `${even}`);
    assert.ok(loaded > 0.1 && loaded < 0.3, `${loaded}`);
  });

  it('sends none to a node that is suspected, full or damaged', async () => {
    for (const member of [
      { state: 'suspect' },
      { condition: 'disk-full' },
      { condition: 'damaged' },
    ] as const)
      assert.equal(await shareOfA(member), 0, JSON.stringify(member));
  });

  it('forgets gossip that is not repeated', async () => {
    assert.ok((await shareOfA({ state: 'suspect' }, 500)) > 0.4);
  });
});
