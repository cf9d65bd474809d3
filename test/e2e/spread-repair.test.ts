/**
 * The last copies of a group survive when its holders are away for long, are damaged, or lose their disks. Three voters
 * and three page nodes run in this process, and only the page nodes hold group 0.
 */
import assert from 'node:assert/strict';
import { existsSync, rmSync } from 'node:fs';
import path from 'node:path';
import { DbError } from '../../src/base/errors.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { RelationFork } from '../../src/engine/pages/types.js';
import {
  firstPlacement,
  namedNodes,
  nodesFrom,
  type Placement,
} from '../../src/engine/placement/placement.js';
import { stripesOf } from '../../src/engine/placement/striping.js';
import type { StorageConfigInput } from '../../src/storage/config.js';
import { DAMAGED_PAGES_DIRECTORY } from '../../src/storage/directories.js';
import type { StorageNode } from '../../src/storage/node/node.js';
import { eventually } from '../helpers/cluster.js';
import { unsettled } from '../helpers/spread.js';
import { MiniWriter, TestVolume } from '../storage/volume.js';

const CHANGE = `UPDATE account SET name = 'x' || name WHERE id % 4 = 0`;
const WORKLOAD = [
  `CREATE TABLE account (id int PRIMARY KEY, name text);
   INSERT INTO account SELECT i, md5(i::text) FROM generate_series(1, 2000) i`,
  CHANGE,
  'SELECT pg_switch_wal()',
  CHANGE,
];
/** The relation file of the table. */
const ACCOUNT = 16384;
const VOTERS = ['n1', 'n2', 'n3'];
const PAGE_NODES = ['n4', 'n5', 'n6'];
const IDS = [...VOTERS, ...PAGE_NODES];
const STRIPING = { stripeBlocks: 6, groups: 4 };
const PLACEMENT: Placement = {
  ...firstPlacement([{ id: 'n1', zone: '' }], 3, STRIPING),
  nodes: nodesFrom([PAGE_NODES, VOTERS, ['n1', 'n2', 'n4'], ['n3', 'n5', 'n6']]),
};
const OPTIONS = {
  branches: { idleMs: 1000 },
  gossip: { intervalMs: 500 },
  disk: { checkMs: 200 },
  logFileBytes: 256 * 1024,
  retention: { timeMs: 1, bytes: 1, peerMs: 1 },
  vacuum: { intervalMs: 200 },
};
const SLOW = { rebuild: { bytesPerSecond: 8000, batchPages: 1 } };

describe('e2e: the last copies of a group', function () {
  this.timeout(600_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  /** The table's stripes at the end of the WAL, by their first block. */
  const stripes = new Map<number, Buffer>();

  const node = (id: string): StorageNode => volume.node(id).daemon!;
  const live = (): string[] => IDS.filter((id) => volume.node(id).daemon !== null);
  const pagesOf = (id: string): PageStore => node(id).home.pages;
  const holds = (id: string, group: number): boolean =>
    pagesOf(id).appliedLsn > 0 && pagesOf(id).holdings.state(group) === 'held';
  const hasAside = (id: string): boolean =>
    existsSync(path.join(volume.node(id).dir, DAMAGED_PAGES_DIRECTORY));
  const damage = (id: string): void => node(id).home.rebuild.pagesDamaged('the test says so');
  const at = (fraction: number): Lsn =>
    volume.recording.recordEnds[Math.floor((volume.recording.recordEnds.length - 1) * fraction)]!;

  function configuration(): TestVolume['configuration'] {
    const { members, ...rest } = volume.configuration;
    return { ...rest, members: members.map((member) => ({ ...member, voter: VOTERS.includes(member.id) })) };
  }

  async function start(id: string, overrides: Partial<StorageConfigInput> = {}): Promise<void> {
    const members = { peers: [], configuration: configuration(), settled: 1 };
    await (await volume.start(id, { ...OPTIONS, ...members, ...overrides })).balancer.stop();
  }

  async function wipe(id: string): Promise<void> {
    await volume.stop(id);
    rmSync(volume.node(id).dir, { recursive: true });
  }

  /** As when RocksDB has found the damage, and refuses all writes. */
  function stopIngestUntilRebuilt(id: string): void {
    const { ingest } = node(id).home;
    const reset = ingest.reset.bind(ingest);
    let isReplaced = false;
    ingest.suspend();
    ingest.reset = (): void => {
      isReplaced ||= pagesOf(id).appliedLsn === 0;
      if (isReplaced) reset();
    };
  }

  /** The table's first stripe in a group. */
  function stripeOf(group: number, end: Lsn): { rel: RelationFork; first: number; count: number } {
    const { relations } = pagesOf('n1').manifest(end);
    const rel = relations.find(({ relNumber, fork }) => relNumber === ACCOUNT && fork === 0)!;
    return { rel, ...[...stripesOf(STRIPING, ACCOUNT, 0, rel.nblocks)].find((one) => one.group === group)! };
  }

  async function write(end: Lsn): Promise<void> {
    writer.write(end);
    await writer.committed(end);
    await until('it is applied', () => live().every((id) => pagesOf(id).appliedLsn >= end));
  }

  async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    await eventually(what, condition, 300_000).catch((err: unknown) => {
      const states = live().map((id) => {
        const { scl, logStart, appliedLsn, holdings, rebuild, moves } = node(id).status();
        return JSON.stringify({ id, scl, logStart, appliedLsn, holdings, rebuild, moves });
      });
      throw new Error([(err as Error).message, ...states].join('\n'));
    });
  }

  const settled = (): Promise<void> =>
    until('all nodes have their groups, and no damaged pages', () => {
      const statuses = IDS.map((id) => node(id).status());
      const isRepaired = statuses.every(({ id, rebuild }) => !rebuild?.cause && !hasAside(id));
      return isRepaired && unsettled({ placement: PLACEMENT, statuses }) === null;
    });

  /** Each stripe is alike on its three nodes, and as it was at the first call. */
  async function assertPages(volumeId = volume.volumeId): Promise<void> {
    const end = writer.core.commitLsn;
    await until('it is applied', () => IDS.every((id) => pagesOf(id).appliedLsn === end));
    const { relations } = pagesOf('n1').manifest(end);
    const rel = relations.find(({ relNumber, fork }) => relNumber === ACCOUNT && fork === 0)!;
    for (const { group, first, count } of stripesOf(STRIPING, ACCOUNT, 0, rel.nblocks))
      for (const id of namedNodes(PLACEMENT, group)) {
        const found = await node(id).volumes.with(volumeId, ({ pages }) =>
          pages.getPages(rel, 0, first, count, end),
        );
        if (!stripes.has(first)) stripes.set(first, found);
        assert.ok(found.equals(stripes.get(first)!), `block ${first} on ${id}`);
      }
  }

  before(async () => {
    volume = await TestVolume.create(IDS, WORKLOAD);
    for (const id of IDS) await start(id);
    writer = new MiniWriter(volume, 1, 'main', configuration());
    for (const id of IDS) await writer.join(id);
    await writer.lead();
    await write(at(0.3));
  });
  after(async () => {
    writer?.close();
    await volume?.destroy();
  });

  it('make a full rebuild start over when a placement overtakes it', async () => {
    await wipe('n6');
    await start('n6', SLOW);
    await until('it copies', () => (node('n6').home.rebuild.status?.pagesDone ?? 0) > 0);
    const all = node('n6').home.rebuild.status!.pagesTotal;
    node('n1').placement.adopt(PLACEMENT);
    await until('it copies the common part', () => {
      const total = node('n6').home.rebuild.status?.pagesTotal ?? 0;
      return total > 0 && total < all / 2;
    });
    await volume.stop('n6');
    await start('n6');
    await settled();
    await until('the page node has rejoined', async () => {
      if (!writer.core.isStarted('n6') || !writer.clients.has('n6')) await writer.join('n6');
      else writer.heartbeat();
      return node('n6').home.votes;
    });
  });

  it('are copied from damaged holders that can apply no more WAL', async () => {
    const { rel, first, count } = stripeOf(0, at(0.3));
    const before = pagesOf('n4').getPages(rel, 0, first, count, at(0.3));
    for (const id of PAGE_NODES) stopIngestUntilRebuilt(id);
    writer.write(at(0.5));
    await writer.committed(at(0.5));
    await until('the voters have applied it', () => VOTERS.every((id) => pagesOf(id).appliedLsn >= at(0.5)));
    // The copy is read before ingest continues, and its history is removed.
    const { ingest } = node('n4').home;
    const reset = ingest.reset.bind(ingest);
    let copied: Buffer | null = null;
    ingest.reset = (): void => {
      if (hasAside('n4') && holds('n4', 0)) copied ??= pagesOf('n4').getPages(rel, 0, first, count, at(0.3));
      reset();
    };
    for (const id of PAGE_NODES) damage(id);
    await settled();
    assert.deepEqual(copied, before);
    await until('it is applied', () => IDS.every((id) => pagesOf(id).appliedLsn >= at(0.5)));
  });

  it('are put together from two damaged stores, one of which was given up for the other', async () => {
    for (const id of ['n5', 'n6']) {
      await volume.stop(id);
      await start(id, { retention: {} });
    }
    const { rel, first, count } = stripeOf(0, at(0.5));
    // n4 can apply no more WAL, n5 has yet to find an unreadable page, and the damaged store of n6 cannot be opened.
    const { ingest } = node('n4').home;
    const reset = ingest.reset.bind(ingest);
    ingest.suspend();
    ingest.reset = (): void => void ((hasAside('n4') || pagesOf('n4').appliedLsn !== at(0.5)) && reset());
    writer.write(at(0.6));
    await writer.committed(at(0.6));
    await until('it is applied', () => IDS.every((id) => id === 'n4' || pagesOf(id).appliedLsn >= at(0.6)));
    const expected = pagesOf('n5').getPages(rel, 0, first, count, at(0.6));
    const unreadable = new DbError('PAGE_STORE_DAMAGED', 'the test says so');
    const base = node('n5').home['base'];
    const relation = base.relation.bind(base);
    base.relation = (run, known): ReturnType<typeof relation> => {
      if (run.relNumber !== ACCOUNT || run.blkno !== first || hasAside('n5')) return relation(run, known);
      damage('n5');
      return Promise.reject(unreadable);
    };
    pagesOf('n6').takeBack = (): Promise<void> => Promise.reject(unreadable);
    for (const id of ['n4', 'n6']) damage(id);
    await until('n5 is rebuilt', () => node('n5').home.rebuild.bytes > 0);
    await settled();
    await until('it is applied', () => IDS.every((id) => pagesOf(id).appliedLsn >= at(0.6)));
    for (const id of PAGE_NODES) {
      assert.ok(pagesOf(id).getPages(rel, 0, first, count, at(0.6)).equals(expected), id);
      await volume.stop(id);
      await start(id);
    }
  });

  it('get their WAL after an absence beyond all retention, in which full disks made commits wait', async () => {
    const { end, recordEnds } = volume.recording;
    const left = node('n4').home.log.durableEnd;
    for (const id of PAGE_NODES) await volume.stop(id);
    for (const to of [at(0.7), at(0.8), at(0.9), recordEnds.at(-2)!]) await write(to);
    const passes = (): number[] => VOTERS.map((id) => node(id).home.history.gc.counters.passes);
    await until('the history is removed', () => VOTERS.every((id) => pagesOf(id).horizon >= at(0.9)));
    // A node that has restarted knows nothing of the holders.
    await volume.stop('n1');
    await start('n1');
    await writer.join('n1');
    await until('it has collected garbage', () => passes()[0]! > 0);
    const { reserveBytes } = node('n1').home.config.disk;
    const reserve = (bytes: number): void => {
      for (const id of VOTERS) node(id).home.config.disk.reserveBytes = bytes;
    };
    reserve(Number.MAX_SAFE_INTEGER);
    await until('the disks are full', () => VOTERS.every((id) => node(id).disk.full));
    writer.write(end);
    for (const id of VOTERS) assert.ok(node(id).home.log.startLsn <= left);
    for (const id of ['n4', 'n5']) await start(id);
    await until('the WAL is removed', () => VOTERS.every((id) => node(id).home.log.startLsn > left));
    assert.ok(writer.core.commitLsn < end);
    assert.deepEqual(
      ['n4', 'n5'].map((id) => node(id).home.rebuild.bytes),
      [0, 0],
    );
    reserve(reserveBytes);
    await until('there is space', () => VOTERS.every((id) => !node(id).disk.full));
    for (const id of live()) await writer.join(id);
    await writer.committed(end);
  });

  it('are copied to the third holder, which that WAL was not kept for', async () => {
    await until('no node has its WAL', () => live().every((id) => node(id).home.log.startLsn > at(0.5)));
    await start('n6');
    await until('it has been rebuilt', () => node('n6').home.rebuild.bytes > 0);
    await settled();
    await assertPages();
  });

  it('are not given up by a damaged node while the other holders are away', async () => {
    const branch = { volumeId: 'dev', at: lsn(volume.recording.end), configuration: configuration() };
    await Promise.all(IDS.map((id) => node(id).branches.make(volume.volumeId, branch, 60_000)));
    await settled();
    for (const id of ['n5', 'n6']) await volume.stop(id);
    damage('n4');
    await until('it refuses', () => /keeps its pages/.test(node('n4').home.rebuild.status?.lastError ?? ''));
    assert.ok(holds('n4', 0) && !hasAside('n4'));
  });

  it('are repaired, in a branch too, when all of their holders are damaged', async () => {
    for (const id of ['n5', 'n6']) {
      await start(id);
      damage(id);
    }
    let fewest = Infinity;
    await until('all three are rebuilt', () => {
      fewest = Math.min(fewest, PAGE_NODES.filter((id) => holds(id, 0)).length);
      return PAGE_NODES.every((id) => node(id).home.rebuild.bytes > 0);
    });
    assert.ok(fewest > 0);
    await settled();
    await assertPages();
    await assertPages('dev');
  });

  it('are taken back from the damaged pages when the other holders lose their disks', async () => {
    for (const id of IDS) await node(id).branches.drop('dev');
    // Only fills read this setting again.
    const { config } = node('n4').home;
    config.rebuild = { ...config.rebuild, bytesPerSecond: 1 };
    damage('n4');
    await until('it has the common part', () => hasAside('n4') && node('n4').home.rebuild.status === null);
    for (const id of ['n5', 'n6']) await wipe(id);
    await volume.stop('n4');
    await start('n4');
    assert.ok(!holds('n4', 0) && hasAside('n4'));
    for (const id of ['n5', 'n6']) await start(id);
    await settled();
    await assertPages();
  });
});
