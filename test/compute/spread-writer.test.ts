/** The writer of a spread cluster: the batches for page nodes, and the progress that back-pressure follows. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { PageProgress } from '../../src/compute/shipping/page-progress.js';
import { VolumeWriter } from '../../src/compute/shipping/volume-writer.js';
import { lsn } from '../../src/engine/lsn.js';
import { QuorumConfig } from '../../src/engine/quorum/config.js';
import type { Configuration } from '../../src/engine/quorum/types.js';
import { WriterCore } from '../../src/engine/quorum/writer.js';
import { buildLog, SEGMENT } from '../engine/wal/log-builder.js';
import { FakeLinks, FakeNode, settle, silent } from './fake-storage.js';
import { SpreadNodes } from './spread-nodes.js';

const VOTERS = { voters: ['1', '2', '3'], writeQuorum: 2, readQuorum: 2 };
const X = lsn(SEGMENT + 8192 + 64);
const { bytes, records } = buildLog(
  X,
  Array.from({ length: 400 }, (_, i) => ({ mainData: Buffer.alloc(1000, i) })),
);

describe('the writer of a spread cluster', () => {
  let links: FakeLinks;
  let writer: VolumeWriter;
  let pageNode: FakeNode;
  let next: number;

  async function start(isSpread: boolean): Promise<void> {
    const nodes = ['1', '2', '3', '4'].map((id) => new FakeNode(id, lsn(SEGMENT), X));
    // Fake nodes answer in generation 0.
    const members = { generation: 0, members: nodes } as unknown as Configuration;
    const core = new WriterCore({ config: new QuorumConfig(VOTERS, members), writerId: 'w', epoch: 1 });
    for (const node of nodes) core.onPromiseAnswer(node.id, node.promise(core.promiseRequest()));
    core.lead(X);
    links = new FakeLinks();
    links.holders.isSpread = isSpread;
    for (const node of nodes) Object.assign(links.up(node), { configure: () => Promise.resolve() });
    pageNode = nodes[3]!;
    writer = new VolumeWriter(core, links.asLinks(), silent, SEGMENT);
    next = 0;
    await settle();
  }

  function send(count: number): void {
    const { endLsn } = records[(next += count) - 1]!;
    writer.sendLog(writer.endLsn, bytes.subarray(writer.endLsn - X, endLsn - X));
  }

  const commit = (): Promise<void> => (send(1), writer.committed(writer.endLsn, 30_000));
  const knowsAll = (): boolean =>
    pageNode.scl === writer.endLsn && pageNode.appends.at(-1)?.commitLsn === writer.endLsn;

  afterEach(() => writer.close());

  it('sends a page node many commits at once, and the last commit LSN without further ones', async () => {
    await start(true);
    const begunMs = performance.now();
    for (let i = 0; i < 100; i++) await commit();
    assert.ok(
      pageNode.appends.length <= 2 + (performance.now() - begunMs) / 40,
      `${pageNode.appends.length}`,
    );
    while (!knowsAll()) await sleep(5);
    assert.ok(pageNode.log.subarray(X - SEGMENT).equals(bytes.subarray(0, writer.endLsn - X)));
  });

  it('sends the batch at once when a reader waits for it, when it is long, and at the end', async () => {
    await start(true);
    await commit();
    links.holders.emit('wanted', writer.endLsn);
    assert.ok(knowsAll());
    links.holders.emit('wanted', records[next]!.endLsn);
    await commit();
    assert.ok(knowsAll());
    send(300);
    assert.equal(pageNode.scl, writer.endLsn);
    await commit();
    writer.close();
    assert.equal(pageNode.scl, writer.endLsn);
  });

  it('keeps a joining node up to date without a placement', async () => {
    await start(false);
    send(1);
    assert.equal(pageNode.scl, writer.endLsn);
  });
});

describe('back-pressure in a spread cluster', () => {
  it("follows the slowest group's second quickest live holder, and a quorum of the voters", async () => {
    const cluster = await SpreadNodes.known();
    const progress = new PageProgress({ commitLsn: lsn(1000), quorum: new QuorumConfig(VOTERS) }, cluster);
    const lagOf = (...applied: number[]): number | undefined => {
      applied.forEach((at, i) => progress.observe(`${i + 1}`, lsn(at)));
      return progress.ofQuorum?.lag;
    };
    assert.equal(lagOf(1000, 1000, 1000, 900, 700, 100), 300);
    assert.equal(lagOf(1000, 200, 100, 1000, 1000, 1000), 800);
    cluster.kill(4, 5);
    assert.equal(lagOf(1000, 1000, 1000, 1000, 1000, 600), 400);
    cluster.kill(6);
    assert.equal(lagOf(1000, 990, 900), 10);
  });
});
