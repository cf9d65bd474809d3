// Storage nodes that follow a placement by themselves: they copy the groups of pages that it names them for, in all
// volumes, and drop the others once the named nodes have them. A node that is never named for less is the oracle.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import path from 'node:path';
import { isDbError } from '../../src/base/errors.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { basePages } from '../../src/engine/pages/upkeep/base.js';
import { dropGroups } from '../../src/engine/pages/upkeep/drop.js';
import { PageScrub } from '../../src/engine/pages/upkeep/scrub.js';
import { allGroups, hasGroup } from '../../src/engine/placement/group-mask.js';
import { namedMask } from '../../src/engine/placement/moves.js';
import { firstPlacement, nodesFrom, type Placement } from '../../src/engine/placement/placement.js';
import { groupOf, isStriped, stripesOf } from '../../src/engine/placement/striping.js';
import type { MoveStatus, NodeStatus } from '../../src/net/node-status.js';
import type { StorageConfigInput } from '../../src/storage/config.js';
import type { StorageNode } from '../../src/storage/node/node.js';
import { eventually } from '../helpers/cluster.js';
import { unsettled } from '../helpers/spread.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { MiniWriter, TestVolume } from './volume.js';

const WORKLOAD = [
  `CREATE TABLE account (id int PRIMARY KEY, name text);
   INSERT INTO account SELECT i, md5(i::text) FROM generate_series(1, 4000) i`,
  `UPDATE account SET name = 'x' || name WHERE id < 1500`,
  `DELETE FROM account WHERE id % 3 = 0`,
];
const IDS = ['n1', 'n2', 'n3', 'n4', 'n5'];
const STRIPING = { stripeBlocks: 2, groups: 16 };
/** The relation file of the table. */
const ACCOUNT = 16384;
const OPTIONS = { branches: { idleMs: 400 }, gossip: { intervalMs: 200 } };
const SLOW = { rebuild: { bytesPerSecond: 8000, batchPages: 1 } };

describe('storage: moves of groups', function () {
  this.timeout(240_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  let placement: Placement = {
    ...firstPlacement([{ id: 'n1', zone: '' }], 3, STRIPING),
    version: 0,
  };

  const others = allGroups(STRIPING).map((group): string => (group % 2 === 0 ? '23' : '24'));

  before(async () => {
    volume = await TestVolume.create(IDS, WORKLOAD);
    for (const id of IDS) await start(id);
    writer = await writerOf(volume, 'main');
    await write(writer, at(0.3));
  });
  after(async () => {
    writer?.close();
    await volume?.destroy();
  });

  const at = (fraction: number): Lsn =>
    volume.recording.recordEnds[Math.floor((volume.recording.recordEnds.length - 1) * fraction)]!;
  const node = (id: string): StorageNode => volume.node(id).daemon!;
  const live = (): string[] => IDS.filter((id) => volume.node(id).daemon !== null);
  const moves = (id: string): MoveStatus => node(id).mover.status!;
  const stateOf = (id: string, group: number): string => node(id).home.pages.holdings.state(group);

  /** Three voters and two page nodes. */
  function configuration(): TestVolume['configuration'] {
    const { members, ...rest } = volume.configuration;
    return { ...rest, members: members.map((member, i) => ({ ...member, voter: i < 3 })) };
  }

  function settingsOf(): Partial<StorageConfigInput> {
    return { ...OPTIONS, peers: [], configuration: configuration(), settled: 1 };
  }

  /** The test takes the place of the balancer. */
  async function start(id: string, overrides: Partial<StorageConfigInput> = {}): Promise<void> {
    await (await volume.start(id, { ...settingsOf(), ...overrides })).balancer.stop();
  }

  async function restart(id: string, overrides: Partial<StorageConfigInput> = {}): Promise<void> {
    await volume.stop(id);
    await start(id, overrides);
    await writer.join(id);
  }

  async function writerOf(of: TestVolume, name: string): Promise<MiniWriter> {
    const made = new MiniWriter(of, 1, name, configuration());
    for (const id of live()) await made.join(id);
    await made.lead();
    return made;
  }

  async function write(to: MiniWriter, end: Lsn): Promise<void> {
    to.write(end);
    await to.committed(end);
    for (const client of to.clients.values()) await client.waitApplied({ lsn: end, timeoutMs: 60_000 });
  }

  /**
   * n1 is named for every group; `changes` has the other nodes of some groups, as digits. One node is told, and the
   * others learn it from that.
   */
  function name(changes: Record<number, string>, settings: Partial<Placement> = {}): void {
    Object.assign(others, changes);
    const names = others.map((digits) => ['n1', ...[...digits].map((digit) => `n${digit}`)]);
    placement = { ...placement, version: placement.version + 1, nodes: nodesFrom(names), ...settings };
    node('n1').placement.adopt(placement);
  }

  async function until(what: string, condition: () => boolean): Promise<void> {
    await eventually(what, condition).catch((err: unknown) => {
      throw new Error(`${(err as Error).message}: ${JSON.stringify(live().map(moves))}`);
    });
  }

  const settled = (): Promise<void> =>
    until(
      'settled',
      () => unsettled({ placement, statuses: live().map((id) => node(id).status()) }) === null,
    );

  /** Each node has the pages of n1 in its named groups, and refuses the others. */
  async function assertPages(volumeId = volume.volumeId): Promise<void> {
    await node('n1').volumes.with(volumeId, async ({ pages: oracle }) => {
      for (const id of live().slice(1))
        await node(id).volumes.with(volumeId, ({ pages }) =>
          compare(pages, oracle, namedMask(placement, id), oracle.appliedLsn),
        );
    });
  }

  function compare(pages: PageStore, oracle: PageStore, named: string, when: Lsn): void {
    for (const rel of oracle
      .manifest(when)
      .relations.filter(({ relNumber }) => THOROUGH || relNumber >= ACCOUNT))
      for (const { group, first, count } of stripesOf(STRIPING, rel.relNumber, 0, rel.nblocks)) {
        const read = (store: PageStore): Buffer => store.getPages(rel, rel.fork, first, count, when);
        if (!isStriped(rel.fork) || hasGroup(named, group))
          assert.ok(read(pages).equals(read(oracle)), `${pages.dir}: ${rel.relNumber}, block ${first}`);
        else
          assert.throws(
            () => read(pages),
            (err) => isDbError(err, 'PAGE_NOT_HERE'),
          );
      }
  }

  /** Replaces a page of the table on one node. Returns its group. */
  function spoil(id: string, blkno: number): number {
    const { pages } = node(id).home;
    const now = pages.appliedLsn;
    const rel = pages.manifest(now).relations.find(({ relNumber }) => relNumber === ACCOUNT)!;
    const [right] = basePages(pages, rel, 0, blkno, 1, now);
    const run = { kind: 'pages', rel, fork: 0, first: blkno, count: 1 } as const;
    new PageScrub(pages).replace(run, { ...right!, image: Buffer.alloc(BLCKSZ, 7) }, now);
    return groupOf(STRIPING, ACCOUNT, blkno);
  }

  const blockIn = (group: number): number =>
    2 * allGroups(STRIPING).find((stripe) => groupOf(STRIPING, ACCOUNT, 2 * stripe) === group)!;

  it('reports nothing without a placement, and drops what the first one leaves out', async () => {
    assert.equal(node('n2').status().moves, undefined);
    name({});
    await settled();
    await assertPages();
    assert.equal(
      node('n1').home.pages.holdings.striping,
      null,
      'a store that drops nothing keeps its format',
    );
    assert.ok(IDS.every((id) => moves(id).copiedBytes === 0));
  });

  it('drops nothing while a named node is away, or fewer are named than there should be copies', async () => {
    await volume.stop('n5');
    name({ 0: '25', 1: '2' });
    await until(
      'n3 waits',
      () => moves('n3').waitingFor === 'other nodes to hold group 0 (node n5 does not answer)',
    );
    await until('n4 waits', () => moves('n4').waitingFor === '3 other nodes to be named for group 1');
    assert.deepEqual([stateOf('n3', 0), stateOf('n4', 1)], ['held', 'held']);
    name({ 1: '24', 2: '25', 4: '25' });
    await until('all know it', () =>
      live().every((id) => node(id).placement.current?.version === placement.version),
    );
  });

  it('continues a fill without the groups that it is no longer named for, after a restart, from other sources', async () => {
    await restart('n5', SLOW);
    await until('n5 copies', () => moves('n5').state === 'copying' && moves('n5').copiedBytes > 0);
    assert.ok(moves('n5').bytesLeft > 0 && moves('n5').bytesPerSecond > 0);
    await write(writer, at(0.5));
    name({ 0: '23' });
    await until('n5 gives up group 0', () => stateOf('n5', 0) === 'absent');
    await volume.stop('n2');
    await restart('n5');
    await until('n5 is done', () => moves('n5').state === 'idle');
    for (const group of [2, 4]) assert.equal(node('n5').home.pages.holdings.since(group), at(0.3));
    assert.equal(stateOf('n3', 2), 'held', 'n2 is named, and has not answered');
    await restart('n2');
    await settled();
    await assertPages();
  });

  it('starts over if the history is gone everywhere, and finishes a deletion after a restart', async () => {
    await restart('n3', SLOW);
    name({ 2: '23' });
    await until('n3 copies', () => moves('n3').copiedBytes > 0);
    // The state after a crash between the mark and the deletion.
    const stopped = volume.stop('n3');
    dropGroups(node('n3').home.pages, [6]);
    await stopped;
    await write(writer, at(0.6));
    for (const id of live()) node(id).home.pages.raiseHorizon(at(0.6));
    await restart('n3');
    await settled();
    for (const group of [2, 6]) assert.equal(node('n3').home.pages.holdings.since(group), at(0.6));
    await assertPages();
  });

  it("copies the majority's page when a source has a wrong one", async () => {
    const group = spoil('n2', blockIn(1));
    spoil('n4', blockIn(1) + 1);
    name({ [group]: '35' });
    await settled();
    await assertPages();
  });

  thorough(
    'copies no page on which the only two holders differ, and continues with other groups',
    async () => {
      await restart('n5', { retention: { leaseMs: 1000 } });
      spoil('n2', blockIn(3));
      await volume.stop('n4');
      name({ 3: '45', 5: '45' });
      await until('n5 holds the other group', () => stateOf('n5', 5) === 'held');
      assert.match(moves('n5').lastError!, /group 3 is not copied: .* differs on the nodes n[12], n[12]/);
      await restart('n4');
      await settled();
      await assertPages();
    },
  );

  it('begins no fill while it is paused, except for groups that lack copies', async () => {
    name({ 0: '24' }, { isPaused: true });
    await until('n4 is paused', () => moves('n4').state === 'paused');
    assert.equal(stateOf('n4', 0), 'absent');
    await volume.stop('n3');
    await until('n4 holds it', () => stateOf('n4', 0) === 'held');
    await restart('n3');
    name({}, { isPaused: false });
    await settled();
  });

  it('keeps a group for a reader whose history the new holder lacks', async () => {
    await write(writer, at(0.7));
    node('n2').home.hold('reader', at(0.6));
    name({ 0: '34' });
    await until('n2 waits', () => moves('n2').waitingFor === 'readers that need the history of group 0');
    assert.equal(moves('n2').state, 'keeping');
    node('n2').home.hold('reader', null);
    await settled();
  });

  it('hands a group over to nodes with full disks only when its own is full too', async () => {
    const full = { disk: { reserveBytes: 1e15 } };
    await restart('n3', full);
    name({ 0: '23' });
    const waits = 'free disk space on node n3, before it hands over group 0';
    await until('n4 waits', () => moves('n4').waitingFor === waits);
    await restart('n4', full);
    await until('n4 has deleted it', () => stateOf('n4', 0) === 'absent');
    for (const id of ['n3', 'n4']) await restart(id);
    name({ 0: '34' });
    await settled();
  });

  async function makeBranch(volumeId: string, parentId: string, from: Lsn, ids = IDS): Promise<void> {
    const { members, ...rest } = configuration();
    const branch = {
      volumeId,
      at: from,
      configuration: { ...rest, members: members.filter(({ id }) => ids.includes(id)) },
    };
    await Promise.all(ids.map((id) => node(id).branches.make(parentId, branch, 60_000)));
  }

  it('fills a new branch with the groups that came after its beginning', async () => {
    await makeBranch('dev', volume.volumeId, at(0.65));
    await settled();
    assert.equal(await node('n3').volumes.with('dev', ({ pages }) => pages.holdings.since(0)), at(0.65));
    const mine = await writerOf(volume.branch('dev'), 'dev');
    await write(mine, at(0.9));
    mine.close();
    await assertPages('dev');
  });

  const branches = (): string[] => node('n1').branches.ready.map(({ row }) => row.volumeId);

  it('moves groups in closed branches too, and remembers what those hold', async () => {
    if (THOROUGH) await makeBranch('fix', 'dev', at(0.8));
    await write(writer, at(1));
    await until('they are closed', () => ['n4', 'n5'].every((id) => node(id).branches.counts.open === 0));
    name({ 7: '25', 9: '25' });
    await settled();
    for (const volumeId of [volume.volumeId, ...branches()]) await assertPages(volumeId);
    await restart('n4');
    const named = namedMask(placement, 'n4');
    for (const { isOpen, holdings } of await (await volume.client('n4')).branches())
      assert.deepEqual([isOpen, holdings?.held], [false, named]);
    assert.deepEqual([moves('n4').state, moves('n4').heldInAll], ['idle', named]);
  });

  thorough('opens a branch whose holdings were changing at a crash', async () => {
    node('n4').branches.recordHoldings('fix', null);
    assert.equal(moves('n4').heldInAll, '');
    await settled();
  });

  thorough('gets its groups back in all volumes after it has lost its pages', async () => {
    await volume.stop('n5');
    rmSync(path.join(volume.node('n5').dir, 'pages'), { recursive: true });
    await restart('n5');
    await settled();
    for (const volumeId of [volume.volumeId, ...branches()]) await assertPages(volumeId);
  });

  thorough('continues after kill -9 at each stage, in all volumes', async () => {
    await volume.stop('n4');
    name({ 7: '24', 9: '24', 13: '25', 15: '25' });
    const stages: [string, (status: NodeStatus) => boolean][] = [
      ['it has begun', ({ holdings }) => holdings!.filling !== ''],
      ['it copies', ({ moves: own }) => own!.copiedBytes > 0],
      ['it holds them in the parent', ({ holdings }) => hasGroup(holdings!.held, 7)],
      ['it holds them in the branches', ({ moves: own }) => hasGroup(own!.heldInAll, 7)],
      ['it drops others in a branch', ({ moves: own }) => !hasGroup(own!.heldInAll, 13)],
      ['it drops them in the parent', ({ holdings }) => !hasGroup(holdings!.held, 13)],
    ];
    for (const [what, isReached] of stages) {
      await volume.spawn('n4', { ...settingsOf(), rebuild: { bytesPerSecond: 400_000, batchPages: 1 } });
      await volume.until(await volume.client('n4'), what, isReached);
      await volume.kill('n4', 'SIGKILL');
    }
    await restart('n4');
    await settled();
    for (const volumeId of [volume.volumeId, ...branches()]) await assertPages(volumeId);
  });

  thorough('stays in idle mode while a drop waits', async () => {
    name({ 11: '2' });
    await until('n4 waits', () => moves('n4').state === 'waiting');
    await until('all are in idle mode', () => IDS.every((id) => node(id).pace.isIdleMode));
    name({ 11: '24' });
    await settled();
  });

  thorough(
    'keeps a group in the parent until a named node that is no member of a branch has it there',
    async () => {
      await makeBranch('apart', volume.volumeId, at(1), ['n1', 'n2', 'n3', 'n4']);
      name({ 11: '25' });
      await until(
        'n5 has it elsewhere',
        () => node('n5').branches.find('fix')!.row.holdings?.held === namedMask(placement, 'n5'),
      );
      await until(
        'n5 waits',
        () => moves('n5').waitingFor === 'this node to become a member of volume apart',
      );
      assert.deepEqual([moves('n5').heldInAll, stateOf('n4', 11)], ['', 'held']);
      for (const id of IDS) await node(id).branches.drop('apart');
      await settled();
    },
  );
});
