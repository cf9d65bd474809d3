// Storage nodes that follow a placement by themselves: they copy the groups of pages that it names them for, in all
// volumes, and drop the others once the named nodes have them. A node that is never named for less is the oracle.
import assert from 'node:assert/strict';
import { isDbError } from '../../src/engine/errors.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { basePages } from '../../src/engine/pages/upkeep/base.js';
import { imageCrc, PageScrub } from '../../src/engine/pages/upkeep/scrub.js';
import { allGroups, groupsIn, hasGroup, maskOf } from '../../src/engine/placement/group-mask.js';
import { namedMask } from '../../src/engine/placement/moves.js';
import { firstPlacement, nodesFrom, type Placement } from '../../src/engine/placement/placement.js';
import { groupOf, isStriped, stripesOf } from '../../src/engine/placement/striping.js';
import type { MoveStatus } from '../../src/net/node-status.js';
import type { StorageConfigInput } from '../../src/storage/config.js';
import type { StorageNode } from '../../src/storage/node/node.js';
import { eventually } from '../helpers/cluster.js';
import { unsettled } from '../helpers/spread.js';
import { MiniWriter, TestVolume } from './volume.js';

const WORKLOAD = [
  `CREATE TABLE account (id int PRIMARY KEY, name text);
   INSERT INTO account SELECT i, md5(i::text) FROM generate_series(1, 4000) i`,
  `UPDATE account SET name = 'x' || name WHERE id < 1500`,
  `DELETE FROM account WHERE id % 3 = 0`,
];
const IDS = ['n1', 'n2', 'n3', 'n4', 'n5'];
const STRIPING = { stripeBlocks: 4, groups: 8 };
const OPTIONS = { branches: { idleMs: 400 }, gossip: { intervalMs: 200 } };
const SLOW = { rebuild: { bytesPerSecond: 200_000, batchPages: 2 } };

describe('storage: moves of groups', function () {
  this.timeout(240_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  let placement: Placement = {
    ...firstPlacement([{ id: 'n1', zone: '' }], 3, STRIPING),
    version: 0,
  };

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

  /** The test takes the place of the balancer. */
  async function start(id: string, overrides: Partial<StorageConfigInput> = {}): Promise<void> {
    const members = { peers: [], configuration: configuration(), settled: 1 };
    await (await volume.start(id, { ...OPTIONS, ...members, ...overrides })).balancer.stop();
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

  /** Names n1 for every group, and two others. One node is told; the others learn it from that. */
  function name(others: (group: number) => string, change: Partial<Placement> = {}): void {
    const names = allGroups(STRIPING).map((group) => [
      'n1',
      ...[...others(group)].map((digit) => `n${digit}`),
    ]);
    placement = { ...placement, version: placement.version + 1, nodes: nodesFrom(names), ...change };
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
  async function assertPages(volumeId = volume.volumeId, when?: Lsn): Promise<void> {
    await node('n1').volumes.with(volumeId, async ({ pages: oracle }) => {
      for (const id of live().slice(1))
        await node(id).volumes.with(volumeId, ({ pages }) =>
          compare(pages, oracle, namedMask(placement, id), when ?? oracle.appliedLsn),
        );
    });
  }

  function compare(pages: PageStore, oracle: PageStore, named: string, when: Lsn): void {
    for (const rel of oracle.manifest(when).relations)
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

  it('reports nothing without a placement, and drops what the first one leaves out', async () => {
    assert.equal(node('n2').status().moves, undefined);
    name((group) => (group % 2 === 0 ? '23' : '24'));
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
    name((group) => (group === 0 ? '25' : group === 1 ? '2' : group % 2 === 0 ? '23' : '24'));
    await until('n3 waits', () => moves('n3').waitingFor === 'other nodes to hold group 0');
    await until('n4 waits', () => moves('n4').waitingFor === '3 other nodes to be named for group 1');
    assert.deepEqual([stateOf('n3', 0), stateOf('n4', 1)], ['held', 'held']);
  });

  it('continues a fill after restarts, from other sources, while WAL arrives', async () => {
    await start('n5', SLOW);
    await writer.join('n5');
    name((group) => (group % 2 === 0 ? '25' : '24'));
    await until('n5 copies', () => moves('n5').state === 'copying' && moves('n5').copiedBytes > 0);
    assert.ok(moves('n5').bytesLeft > 0 && moves('n5').bytesPerSecond > 0);
    await write(writer, at(0.5));
    const { fillLsn } = node('n5').home.pages.holdings;
    const filling = node('n5').home.pages.holdings.groups('filling');
    await volume.stop('n5');
    await volume.stop('n2');
    await restart('n5');
    await until('n5 is done', () => moves('n5').state === 'idle');
    for (const group of filling) assert.equal(node('n5').home.pages.holdings.since(group), fillLsn);
    assert.equal(stateOf('n3', 2), 'held', 'n2 is named, and has not answered');
    await restart('n2');
    await settled();
    await assertPages();
  });

  it('abandons groups that it is no longer named for, and finishes the others', async () => {
    await restart('n3', SLOW);
    name((group) => (group % 2 === 0 ? '23' : '24'));
    await until('n3 copies', () => moves('n3').copiedBytes > 0);
    await write(writer, at(0.6));
    name((group) => (group === 0 ? '23' : group % 2 === 0 ? '25' : '24'));
    await until('n3 gives up', () => stateOf('n3', 2) === 'absent');
    await restart('n3');
    await settled();
    assert.equal(node('n3').home.pages.holdings.since(0), at(0.5));
    await assertPages();
  });

  it("copies the majority's page when a source has a wrong one", async () => {
    const now = at(0.6);
    const rel = node('n1')
      .home.pages.manifest(now)
      .relations.find(({ relNumber, fork }) => relNumber === 16384 && fork === 0)!;
    const blocks = Array.from({ length: rel.nblocks }, (_, blkno) => blkno).filter(
      (blkno) => groupOf(STRIPING, rel.relNumber, blkno) % 2 === 1,
    );
    // Whichever of the two is asked for a stripe of the table, one of its pages is wrong there.
    for (const blkno of blocks.filter((block) => block % 4 < 2)) {
      const { pages } = node(blkno % 2 === 0 ? 'n2' : 'n4').home;
      const [right] = basePages(pages, rel, 0, blkno, 1, now);
      const image = Buffer.alloc(BLCKSZ, 7);
      assert.notEqual(imageCrc(image), imageCrc(right!.image));
      new PageScrub(pages).replace(
        { kind: 'pages', rel, fork: 0, first: blkno, count: 1 },
        { ...right!, image },
        now,
      );
    }
    name((group) => (group === 0 ? '23' : group % 2 === 0 ? '25' : '35'));
    await settled();
    await assertPages();
  });

  it('begins no fill while it is paused, except for groups that lack copies', async () => {
    name((group) => (group === 0 ? '24' : group % 2 === 0 ? '25' : '35'), { isPaused: true });
    await until('n4 is paused', () => moves('n4').state === 'paused');
    assert.equal(stateOf('n4', 0), 'absent');
    await volume.stop('n3');
    await until('n4 holds it', () => stateOf('n4', 0) === 'held');
    await restart('n3');
    name((group) => (group === 0 ? '24' : group % 2 === 0 ? '25' : '35'), { isPaused: false });
    await settled();
  });

  it('keeps a group for a reader whose history the new holder lacks', async () => {
    await write(writer, at(0.7));
    node('n2').home.hold('reader', at(0.6));
    name((group) => (group === 0 ? '34' : group % 2 === 0 ? '25' : '35'));
    await until('n2 waits', () => moves('n2').waitingFor === 'readers that need the history of group 0');
    node('n2').home.hold('reader', null);
    await settled();
  });

  const isClosed = (): boolean => live().every((id) => node(id).branches.counts.open === 0);

  it('fills a new branch with the groups that came after its beginning', async () => {
    const made = (volumeId: string, parentId: string, from: Lsn): Promise<void[]> =>
      Promise.all(
        IDS.map((id) =>
          node(id).branches.make(parentId, { volumeId, at: from, configuration: configuration() }, 60_000),
        ),
      );
    await made('dev', volume.volumeId, at(0.65));
    await until(
      'n3 has it',
      () => node('n3').branches.find('dev')!.row.holdings?.held === namedMask(placement, 'n3'),
    );
    const mine = await writerOf(volume.branch('dev'), 'dev');
    await write(mine, at(0.9));
    await made('fix', 'dev', at(0.8));
    mine.close();
    await settled();
    await assertPages('dev');
    await assertPages('fix');
  });

  it('moves groups in closed branches, parents first, and drops them children first', async () => {
    await write(writer, at(1));
    await until('the branches are closed', isClosed);
    name((group) => (group % 2 === 0 ? '34' : '23'));
    await settled();
    for (const volumeId of [volume.volumeId, 'dev', 'fix']) await assertPages(volumeId);
    await restart('n2');
    const tool = await volume.client('n2');
    const odd = maskOf(allGroups(STRIPING).filter((group) => group % 2 === 1));
    for (const { isOpen, holdings } of await tool.branches())
      assert.deepEqual([isOpen, holdings?.held], [false, odd]);
    assert.deepEqual([moves('n2').state, moves('n2').heldInAll], ['idle', odd]);
    assert.deepEqual(groupsIn(moves('n5').heldInAny), []);
  });
});
