/**
 * A busy writer over nodes that the test drives by hand: its append channels, its spare node, and the cost of
 * one commit.
 */
import assert from 'node:assert/strict';
import { ROUNDS_BEFORE_CHANNELS } from '../../src/compute/shipping/append-channels.js';
import { VolumeWriter } from '../../src/compute/shipping/volume-writer.js';
import { DbError } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import { QuorumConfig } from '../../src/engine/quorum/config.js';
import { WriterCore } from '../../src/engine/quorum/writer.js';
import { ChannelReader, type AppendChannel, type ChannelHandlers } from '../../src/net/append-channel.js';
import { buildLog, SEGMENT } from '../engine/wal/log-builder.js';
import { FakeLinks, FakeNode, settle, silent, type FakeClient } from './fake-storage.js';

const BASE = lsn(SEGMENT);
const X = lsn(SEGMENT + 8192 + 64);
const config = new QuorumConfig({ voters: ['1', '2', '3'], writeQuorum: 2, readQuorum: 2 });
const { bytes, records } = buildLog(
  X,
  Array.from({ length: 3000 }, (_, i) => ({ mainData: Buffer.alloc(100, i) })),
);

class FakeChannel {
  sends = 0;
  /** Frames go nowhere. */
  isCut = false;
  handlers!: ChannelHandlers;
  private readonly reader = new ChannelReader((head, part) =>
    this.client.sendLog({ ...head, bytes: Buffer.from(part) }),
  );

  constructor(readonly client: FakeClient) {
    client.openChannel = async (handlers) => {
      this.handlers = handlers;
      return this as unknown as AppendChannel;
    };
  }

  send(frame: Buffer): void {
    this.sends++;
    if (!this.isCut) this.reader.push(frame, frame.length);
  }

  close(): void {
    this.isCut = true;
  }
}

describe('a busy writer', () => {
  const { now } = Object.getPrototypeOf(performance) as { now: () => number };
  /** The writer's clock stands still between a test's steps; its timers run. */
  let nowMs: number;
  let lanes: FakeChannel[];
  let writer: VolumeWriter;
  let next: number;

  function send(): void {
    const { endLsn } = records[next++]!;
    writer.sendLog(writer.endLsn, bytes.subarray(writer.endLsn - X, endLsn - X));
  }

  const commit = (): Promise<void> => (send(), writer.committed(writer.endLsn, 30_000));
  const hasAll = ({ client }: FakeChannel): boolean =>
    client.node.log.subarray(X - BASE).equals(bytes.subarray(0, writer.endLsn - X));

  /** Sends a round that goes to two nodes. Returns their append channels, then the spare one. */
  function sendToQuorum(): FakeChannel[] {
    const before = lanes.map(({ sends }) => sends);
    send();
    const used = lanes.filter(({ sends }, i) => sends > before[i]!);
    assert.equal(used.length, 2);
    return [...used, ...lanes.filter((lane) => !used.includes(lane))];
  }

  beforeEach(async () => {
    nowMs = now.call(performance);
    performance.now = () => nowMs;
    const nodes = ['1', '2', '3'].map((id) => new FakeNode(id, BASE, X));
    const links = new FakeLinks();
    const core = new WriterCore({ config, writerId: 'w', epoch: 1 });
    for (const node of nodes) core.onPromiseAnswer(node.id, node.promise(core.promiseRequest()));
    core.lead(X);
    lanes = nodes.map((node) => new FakeChannel(links.up(node)));
    writer = new VolumeWriter(core, links.asLinks(), silent, SEGMENT);
    await settle();
    for (next = 0; next < ROUNDS_BEFORE_CHANNELS + 3; await settle(3)) {
      assert.ok(
        next >= ROUNDS_BEFORE_CHANNELS || lanes.every(({ handlers }) => !handlers),
        'no lane so early',
      );
      nowMs += 10;
      await commit();
    }
  });
  afterEach(() => {
    writer.close();
    Reflect.deleteProperty(performance, 'now');
  });

  it('sends rounds that follow each other closely to a quorum, and to the third node after some milliseconds', async () => {
    const [, , spare] = sendToQuorum();
    assert.equal(hasAll(spare!), false);
    await writer.committed(writer.endLsn, 30_000);
    nowMs += 10;
    await commit();
    assert.ok(lanes.every(hasAll));
  });

  it('brings the spare node in when a node of the quorum stalls', async () => {
    for (const { client } of lanes) client.node.autoAck = false;
    const [stalled, other, spare] = sendToQuorum();
    other!.client.ack();
    other!.client.node.autoAck = spare!.client.node.autoAck = true;
    await writer.committed(writer.endLsn, 30_000);
    nowMs += 10;
    await commit();
    await settle(3);
    nowMs += 10;
    await commit();
    assert.equal(sendToQuorum()[2], stalled);
  });

  it('resends over the session what an append channel lost before it closed', async () => {
    for (const lane of lanes) lane.isCut = true;
    const committed = commit();
    for (const { handlers } of lanes) handlers.onClose(new DbError('NET_CLOSED', 'cut'));
    await committed;
    assert.ok(lanes.every(hasAll));
  });

  it('abandons append channels that silently drop appends', async () => {
    for (const lane of lanes) lane.isCut = true;
    nowMs += 10;
    const committed = commit();
    nowMs += 3000;
    await committed;
  });

  it('notices a dropped append that followed an acknowledged one', async () => {
    for (const { client } of lanes) client.node.autoAck = false;
    nowMs += 10;
    send();
    for (const lane of lanes) lane.isCut = true;
    const first = writer.endLsn;
    // Long enough not to be held back until the first is acknowledged.
    while (writer.endLsn - first < 300_000) send();
    for (const { client } of lanes) client.ack(first);
    await writer.committed(first, 30_000);
    for (const { client } of lanes) client.node.autoAck = true;
    nowMs += 3000;
    await writer.committed(writer.endLsn, 30_000);
  });

  it('leaves all WAL with all nodes when it closes', () => {
    for (const lane of lanes) lane.isCut = true;
    sendToQuorum();
    writer.close();
    assert.ok(lanes.every(hasAll));
  });

  it('allocates less than 8 KiB for a commit', () => {
    for (const lane of lanes) lane.isCut = true;
    const ack = {
      kind: 'accepted',
      epoch: 1,
      scl: X,
      learner: null,
      appliedLsn: X,
      generation: 0,
      life: 0,
    } as const;
    // The median, because a collection makes a batch seem free.
    const each = Array.from({ length: 51 }, () => {
      const before = process.memoryUsage().heapUsed;
      for (let i = 0; i < 50; i++) {
        send();
        for (const { handlers } of lanes.slice(0, 2)) handlers.onAck({ ...ack, scl: writer.endLsn });
      }
      return (process.memoryUsage().heapUsed - before) / 50;
    }).sort((a, b) => a - b)[25]!;
    assert.equal(writer.commitLsn, writer.endLsn);
    assert.ok(each < 8192, `${each} bytes`);
  });
});
