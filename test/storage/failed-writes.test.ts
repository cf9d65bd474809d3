// One failed write loses nothing: each operation of a storage node ends by itself, with the pages of an undisturbed
// store, whichever of its writes fails. CI takes samples (SEED=n takes others); THOROUGH fails every write in every way.
import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, renameSync } from 'node:fs';
import path from 'node:path';
import { isDbError } from '../../src/base/errors.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import { PageStore } from '../../src/engine/pages/store.js';
import { basePages } from '../../src/engine/pages/upkeep/base.js';
import { deleteDroppedInSteps, dropGroups } from '../../src/engine/pages/upkeep/drop.js';
import { GroupFill } from '../../src/engine/pages/upkeep/fill.js';
import { PageScrub } from '../../src/engine/pages/upkeep/scrub.js';
import { retainedPoints } from '../../src/engine/pages/upkeep/share.js';
import { allGroups } from '../../src/engine/placement/group-mask.js';
import { firstPlacement, nodesFrom } from '../../src/engine/placement/placement.js';
import { DAMAGED_PAGES_DIRECTORY, LOG_DIRECTORY, PAGES_DIRECTORY } from '../../src/storage/directories.js';
import { Identity } from '../../src/storage/identity.js';
import type { StorageNode } from '../../src/storage/node/node.js';
import { failEachWrite, FailingWrites, type Failure } from '../helpers/failing-writes.js';
import { THOROUGH } from '../helpers/thorough.js';
import { ACCOUNT, FailingNode, IDS, lose, RUN, VICTIM, type Operation } from './failing-node.js';

const SAMPLES = 2;
const STRIPING = { stripeBlocks: RUN, groups: 4 };
const ALL = allGroups(STRIPING);
const SOME = [0, 2];
const BRANCH = 'dev';
const ONCE = { nth: 1, times: 1, code: 'ENOSPC' } as const;

describe('storage: a node whose writes fail', function () {
  this.timeout(THOROUGH ? 3_600_000 : 240_000);
  let rig: FailingNode;

  before(async () => void (rig = await FailingNode.create()));
  after(() => rig?.volume.destroy());

  /** `always`: failures that are tried besides the samples. */
  function sweep(title: string, operation: Operation, always: Record<string, Failure> = {}): void {
    it(title, () => failEachWrite({ samples: SAMPLES }, (failure) => rig.trial(operation, failure)));
    for (const [what, failure] of Object.entries(always))
      it(`${title}, after ${what}`, async () => {
        const { failed } = await rig.trial(operation, failure);
        assert.notDeepEqual(failed, []);
      });
  }

  const hasNoAside = (): void => assert.ok(!existsSync(path.join(rig.dir(), DAMAGED_PAGES_DIRECTORY)));

  sweep('starts, fetches WAL and ingests it', { from: 'early', includesStart: true });

  sweep(
    'is rebuilt on an empty disk',
    { from: 'late', includesStart: true, prepare: () => lose(rig.dir()) },
    { 'a write of pages': { ...ONCE, nth: 20, only: /^rocksdb-write/ } },
  );

  sweep(
    'replaces damaged pages',
    {
      from: 'late',
      begin: () => rig.node().home.rebuild.pagesDamaged('a test says so'),
      check: hasNoAside,
    },
    {
      'the rename that sets them aside': { ...ONCE, only: /^rename pages/ },
      'the opening of the new store': { ...ONCE, code: 'EMFILE', only: /^rocksdb-open/ },
      'EIO in the new store': { nth: 9, times: 1, code: 'EIO', isSticky: true, only: /^rocksdb-write/ },
      'the flush of its plan': { ...ONCE, only: /^rocksdb-flush/ },
      'the flush of its pages': { ...ONCE, nth: 2, isSticky: true, only: /^rocksdb-flush/ },
      'the sync at the end': { ...ONCE, only: /^rocksdb-sync/ },
      'the note that it has pages again': { ...ONCE, only: /DELETE pagesGivenUp/ },
      'the removal of the damaged store': { ...ONCE, nth: 2, only: /^rm pages.damaged/ },
    },
  );

  sweep(
    'discards pages whose WAL no peer has',
    {
      from: 'early',
      includesStart: true,
      prepare: () => lose(rig.dir(), LOG_DIRECTORY),
      async setUp() {
        // Both at once, or the first would fetch its WAL again from the second.
        const dropped = ['n1', 'n2'].map((id) => rig.node(id).home.log.dropBefore(rig.middle));
        for (const bytes of await Promise.all(dropped)) assert.ok(bytes > 0);
      },
    },
    {
      'the last write of its start': { ...ONCE, nth: 3, only: /identity.db COMMIT/ },
      'the header of its new WAL': { ...ONCE, only: /^writev log/ },
      'the write that empties the store': { ...ONCE, only: /^rocksdb-sync/ },
    },
  );

  sweep(
    'takes its damaged pages back when no node has any',
    {
      from: 'late',
      prepare() {
        for (const nodeId of IDS) {
          const dir = rig.dir(nodeId);
          const identity = Identity.open(dir, { nodeId, volumeId: rig.volume.volumeId })!;
          identity.recordPagesDiscarded(true);
          identity.close();
          if (nodeId !== VICTIM) lose(dir, PAGES_DIRECTORY);
          else renameSync(path.join(dir, PAGES_DIRECTORY), path.join(dir, DAMAGED_PAGES_DIRECTORY));
        }
      },
    },
    { 'their opening': { ...ONCE, code: 'EMFILE', only: /^rocksdb-open/ } },
  );

  /** The victim is named for `groups`, and the others for all. */
  function name(version: number, groups: readonly number[]): void {
    const nodes = nodesFrom(ALL.map((group) => IDS.filter((id) => id !== VICTIM || groups.includes(group))));
    const placement = { ...firstPlacement([{ id: 'n1', zone: '' }], 2, STRIPING), version, nodes };
    for (const id of IDS) rig.node(id).placement.adopt(placement);
  }

  function holdsOnly({ home: { pages } }: StorageNode, groups: readonly number[]): boolean {
    return ALL.every((group) => pages.holdings.state(group) === (groups.includes(group) ? 'held' : 'absent'));
  }

  const spread: Pick<Operation, 'from' | 'settings'> = {
    from: 'late',
    settings: { vacuum: { dutyPercent: 100 } },
  };

  sweep('drops groups', {
    ...spread,
    setUp: () => name(1, SOME),
    isDone: (node) => holdsOnly(node, SOME),
    check: (node) => assert.ok(holdsOnly(node, SOME)),
  });

  sweep('fills groups', {
    ...spread,
    async setUp() {
      name(1, SOME);
      await rig.until('dropped', () => holdsOnly(rig.node(), SOME));
      name(2, ALL);
    },
    isDone: (node) => holdsOnly(node, ALL),
    check: (node) => assert.ok(holdsOnly(node, ALL)),
  });

  it('misses no change in a fill whose first write was applied although it failed', async () => {
    const [dir, sourceDir] = [path.join(rig.volume.root, 'filled'), path.join(rig.volume.root, 'source')];
    cpSync(path.join(rig.savedDir('early', VICTIM), PAGES_DIRECTORY), dir, { recursive: true });
    cpSync(path.join(rig.savedDir('late', VICTIM), PAGES_DIRECTORY), sourceDir, { recursive: true });
    const writes = new FailingWrites(dir);
    const [store, source] = [await PageStore.open(dir), await PageStore.open(sourceDir)];
    try {
      const ingester = new Ingester(store, { secret: null });
      store.holdings.divide(STRIPING);
      dropGroups(store, SOME);
      finish(deleteDroppedInSteps(store));
      writes.fail({ ...ONCE, isApplied: true });
      assert.throws(() => GroupFill.begin(store, SOME), { code: 'NODE_DISK_FULL' });
      try {
        ingester.ingestBatch(rig.records());
      } catch (err) {
        if (!isDbError(err, 'NODE_DISK_FULL')) throw err;
      }
      await store.openAgain();
      ingester.reload();
      ingester.ingestBatch(rig.records());
      const fill = GroupFill.resume(store)!;
      for (let round; (round = finish(fill.roundInSteps()));)
        for (const step of round.steps(RUN))
          fill.put(step, basePages(source, step.rel, step.rel.fork, step.first, step.count, step.lsn));
      assert.ok(finish(fill.finishInSteps()));
      rig.assertSame(store, rig.end);
    } finally {
      await Promise.all([store.close(), source.close()]);
      writes.close();
    }
  });

  const account = (): Parameters<typeof basePages>[1] & { fork: number; nblocks: number } =>
    rig
      .node('n1')
      .home.pages.manifest(rig.end)
      .relations.find(({ relNumber }) => relNumber === ACCOUNT)!;

  sweep(
    'repairs a page in its scrub',
    {
      from: 'late',
      settings: { scrub: { pagesIntervalMs: 2000, dutyPercent: 100 } },
      wrongBlock: 3,
      setUp() {
        const { pages } = rig.node().home;
        const rel = account();
        const [right] = basePages(pages, rel, 0, 3, 1, rig.end);
        const run = { kind: 'pages', rel, fork: 0, first: 3, count: 1 } as const;
        new PageScrub(pages).replace(run, { ...right!, image: Buffer.alloc(BLCKSZ, 7) }, rig.end);
      },
      isDone: ({ home }) => home.scrub.status.passes > 0,
    },
    { 'a sync that follows the write': { ...ONCE, isApplied: true, only: /^rocksdb-sync/ } },
  );

  sweep('collects garbage', {
    from: 'late',
    settings: {
      retention: { timeMs: 1, bytes: 1, leaseMs: 100, peerMs: 1 },
      vacuum: { intervalMs: 50, sliceMs: 20, dutyPercent: 100, passBytes: 1, passMs: 50 },
    },
    isDone({ home: { pages, history, rebuild } }) {
      const { passes, state, lastError } = history.gc.status();
      const isClean = passes > 0 || rebuild.bytes > 0;
      return pages.horizon === rig.end && isClean && state === 'idle' && lastError === null;
    },
  });

  const stateOfBranch = (node: StorageNode): string | undefined => node.branches.find(BRANCH)?.row.state;
  const pointsOf = (node: StorageNode): string[] =>
    retainedPoints(node.home.pages).map((point) => point.name);

  /** On one node. The others learn of it from that. */
  const makeBranch = (): Promise<void> =>
    rig
      .node('n1')
      .branches.make(
        rig.volume.volumeId,
        { volumeId: BRANCH, at: rig.middle, configuration: rig.volume.configuration },
        60_000,
      );

  sweep(
    'creates a branch',
    {
      from: 'late',
      begin: makeBranch,
      isDone(node, failure) {
        if (stateOfBranch(node) !== 'ready') return false;
        // After EIO the parent's pages are rebuilt, and then those of the branch.
        if (failure?.code !== 'EIO') assert.deepEqual(pointsOf(node), [BRANCH]);
        return pointsOf(node).length > 0 && node.branches.find(BRANCH)!.row.condition?.pages !== 'lacking';
      },
      check: (node) => node.volumes.with(BRANCH, ({ pages }) => rig.assertSame(pages, rig.middle)),
    },
    { 'the sync of its name': { ...ONCE, only: /^fsync branches$/ } },
  );

  sweep('drops a branch', {
    from: 'late',
    async setUp() {
      await makeBranch();
      await rig.until('made', () => IDS.every((id) => stateOfBranch(rig.node(id)) === 'ready'));
    },
    begin: () => rig.node('n1').branches.drop(BRANCH),
    isDone: (node) => stateOfBranch(node) === 'dropped',
    check(node) {
      assert.deepEqual(pointsOf(node), []);
      assert.deepEqual(readdirSync(path.join(rig.dir(), 'branches')), []);
    },
  });
});
