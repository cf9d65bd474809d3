/** A base backup by a node that holds only some pages equals one of a store that holds all, or fails. */
import assert from 'node:assert/strict';
import { BaseReader } from '../../src/archive/base/base-reader.js';
import { BaseWriter } from '../../src/archive/base/base-writer.js';
import { idsAmong, type BaseManifest } from '../../src/archive/base/page-index.js';
import { BASES } from '../../src/archive/format/names.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { openStore } from '../../src/archive/stores/open.js';
import { DbError } from '../../src/base/errors.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { basePages } from '../../src/engine/pages/upkeep/base.js';
import { dropGroups } from '../../src/engine/pages/upkeep/drop.js';
import { GroupFill } from '../../src/engine/pages/upkeep/fill.js';
import { firstPlacement, namedNodes, shareOf } from '../../src/engine/placement/placement.js';
import { HolderPages, type HolderPeer } from '../../src/storage/volume/archive/holder-pages.js';
import { NodeState } from '../../src/storage/volume/archive/node-state.js';
import type { IngestLoop } from '../../src/storage/volume/pages/ingest-loop.js';
import { BaseService } from '../../src/storage/volume/pages/page-service.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { controlAt, importNothing, rel, START, WrittenLog } from '../engine/pages/written-log.js';
import { partsInSteps } from '../helpers/store-parts.js';

const IDS = ['1', '2', '3', '4', '5', '6'];
const PLACEMENT = firstPlacement(
  IDS.map((id) => ({ id, zone: '' })),
  3,
  { stripeBlocks: 4, groups: 8 },
);
const BLOCKS = 150;
const APPLIED = { waitApplied: () => Promise.resolve() } as unknown as IngestLoop;

/** A page store, as the writer of a base backup reaches it. */
class Node implements HolderPeer {
  readonly isSuspected = false;
  readonly ingester: Ingester;
  readonly base: BaseService;
  readonly leases = new Map<string, Lsn>();
  /** As last reported, so it may be out of date. */
  status!: HolderPeer['status'];
  isDead = false;
  pagesSent = 0;

  readonly client: HolderPeer['client'] = {
    changedPages: async (run, known) => {
      if (this.isDead) throw new DbError('NET_CLOSED', 'the connection is closed');
      assert.deepEqual([...this.leases.values()], [run.lsn]);
      const images = await this.base.relation(run, known);
      this.pagesSent += images.length;
      return images;
    },
    renewLease: async ({ name, lsn }) => {
      this.leases.set(name, lsn);
      return { horizon: this.store.horizon, ttlMs: 60_000 };
    },
    releaseLease: async (name) => void this.leases.delete(name),
  };

  constructor(
    readonly id: string,
    readonly store: PageStore,
  ) {
    const control = controlAt(START);
    store.beginImportOf(shareOf(PLACEMENT, id), START).finish(control, control.lastRecordLsn);
    this.ingester = new Ingester(store, { secret: null });
    this.base = new BaseService(store, APPLIED, 0);
    this.report();
  }

  report(): void {
    this.status = { holdings: this.store.holdings.summary!, appliedLsn: this.store.appliedLsn };
  }
}

describe('base backups of a spread cluster', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  let whole: PageStore;
  let log: WrittenLog;
  let nodes: Node[];
  let place: VolumeStore;
  /** Node 1 writes. It holds the even groups, like nodes 2 and 3; nodes 4 to 6 hold the odd ones. */
  const node = (id: string): Node => nodes[IDS.indexOf(id)]!;

  beforeEach(async () => {
    directory = await StoreDirectory.create();
    whole = await directory.store('whole');
    importNothing(whole);
    log = new WrittenLog(new Ingester(whole, { secret: null }));
    nodes = [];
    for (const id of IDS) nodes.push(new Node(id, await directory.store(id)));
    place = new VolumeStore(openStore({ url: `file://${directory.root}`, access: null }), 'volume', null);
    assert.deepEqual(namedNodes(PLACEMENT, 1), ['4', '5', '6']);
    log.create(rel);
    for (let blkno = 0; blkno < BLOCKS; blkno++)
      if (blkno % 7 !== 3) log.insert(rel, blkno, 1, `row ${blkno}`);
    log.visible(rel, 0);
    flush();
  });
  afterEach(() => directory.destroy());

  function flush(): void {
    log.flush();
    for (const one of nodes) {
      one.ingester.ingestBatch(log.records);
      one.report();
    }
  }

  /** `meanwhile` runs once the base backup has its LSN. */
  async function backUp(
    previous: BaseManifest | null,
    meanwhile = (): void => undefined,
  ): Promise<BaseManifest> {
    const { store, base } = node('1');
    const { signal } = new AbortController();
    const peers = (): Node[] => nodes.slice(1);
    const holders = new HolderPages(store.appliedLsn, { nodeId: '1', peers, signal, patienceMs: 0 });
    const options = { committedAt: 0, fileSecret: null, holders, archived: async () => undefined };
    const source = new NodeState(store, base, store.appliedLsn, { ...options, onStep: () => undefined });
    meanwhile();
    try {
      return await new BaseWriter(place, source, previous).write();
    } finally {
      await holders.releaseLeases();
    }
  }

  async function assertWhole(manifest: BaseManifest): Promise<void> {
    const reader = await BaseReader.open(place, manifest);
    const parts = finish(partsInSteps(whole, manifest.lsn)).filter((part) => part.kind === 'pages');
    assert.equal(parts.length, 2);
    for (const part of parts) {
      const expected = basePages(whole, part.rel, part.rel.fork, 0, part.count, manifest.lsn);
      assert.deepEqual(await reader.pages(part), expected);
    }
  }

  function fill({ store }: Node, group: number): void {
    const filling = GroupFill.begin(store, [group]);
    for (const step of finish(filling.roundInSteps())!.steps(64))
      filling.put(step, basePages(whole, step.rel, step.rel.fork, step.first, step.count, step.lsn));
    assert.equal(finish(filling.roundInSteps()), null);
    assert.equal(finish(filling.finishInSteps()), true);
  }

  const pagesSent = (): number => nodes.reduce((sum, one) => sum + one.pagesSent, 0);

  it('have all pages, and later ones transfer and write only the changed ones', async () => {
    const first = await backUp(null);
    await assertWhole(first);
    const sent = pagesSent();
    assert.ok(sent > 0.4 * first.pages && sent < 0.6 * first.pages, `${sent} of ${first.pages} pages`);
    for (const { leases } of nodes) assert.equal(leases.size, 0);
    // Of two consecutive stripes, the writer holds one.
    for (const blkno of [0, 4]) log.insert(rel, blkno, 2, 'another');
    flush();
    const second = await backUp(first);
    await assertWhole(second);
    assert.deepEqual([second.newPages, pagesSent() - sent], [2, 1]);
  });

  it('leave out the pages of a dropped relation whose number is in use again', async () => {
    const first = await backUp(null);
    log.drop(rel);
    log.create(rel);
    log.insert(rel, BLOCKS - 1, 1, 'after a hole');
    log.visible(rel, BLOCKS - 1);
    flush();
    const second = await backUp(first);
    await assertWhole(second);
    assert.equal(second.pages, 3, 'one each of the table, its map and pg_xact');
  });

  it('do without holders that are dead, have dropped a group, or lack its history', async () => {
    const made = await backUp(null, () => {
      for (let blkno = 0; blkno < 32; blkno += 4) if (blkno % 7 !== 3) log.insert(rel, blkno, 2, 'too late');
      flush();
      for (const id of ['1', '2']) fill(node(id), 1);
      node('2').report();
      dropGroups(node('1').store, [0]);
      dropGroups(node('5').store, [1, 3]);
      node('4').isDead = true;
    });
    assert.notEqual(made.lsn, whole.appliedLsn);
    await assertWhole(made);
  });

  it('fail, and leave no manifest, when nobody can read a group', async () => {
    node('4').isDead = true;
    for (const id of ['5', '6']) dropGroups(node(id).store, [3]);
    await assert.rejects(backUp(null), {
      code: 'BACKUP_NO_HOLDER',
      message: /can read group 3 .*node 4: the connection is closed.*aurora inspect placement/,
    });
    nodes = nodes.slice(0, 3);
    await assert.rejects(backUp(null), {
      code: 'BACKUP_NO_HOLDER',
      message: /that holds group \d .* can be reached/,
    });
    assert.deepEqual(idsAmong(await place.names(BASES)), []);
  });
});
