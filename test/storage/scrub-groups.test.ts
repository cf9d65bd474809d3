/** The scrub in a spread cluster: five stores, of which each has some groups, and three have a vote. */
import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { pino } from 'pino';
import { INVALID_LSN, type Lsn } from '../../src/engine/lsn.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { basePages } from '../../src/engine/pages/upkeep/base.js';
import { GroupFill } from '../../src/engine/pages/upkeep/fill.js';
import { PageScrub, type ScrubRun } from '../../src/engine/pages/upkeep/scrub.js';
import { groupOf } from '../../src/engine/placement/striping.js';
import { STORAGE_DEFAULTS } from '../../src/storage/config.js';
import type { Peers } from '../../src/storage/volume/members/peers.js';
import { ScrubService } from '../../src/storage/volume/repair/scrub-service.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { controlAt, rel, START, WrittenLog } from '../engine/pages/written-log.js';

const striping = { stripeBlocks: 2, groups: 3 };
const BLOCKS = 12;
/** n1 shares group 0 with two page nodes, and group 1 with the other voters. */
const SHARES = { n1: [0, 1], n2: [1, 2], n3: [1, 2], n4: [0, 2], n5: [0] };
const blocks = Array.from({ length: BLOCKS }, (_, blkno) => blkno);
const blocksOf = (group: number): number[] =>
  blocks.filter((blkno) => groupOf(striping, rel.relNumber, blkno) === group);
const runAt = (first: number): ScrubRun => ({ kind: 'pages', rel, fork: 0, first, count: 1 });

describe('the scrub of a node that holds some groups', () => {
  let directory: StoreDirectory;
  const stores = new Map<string, PageStore>();
  const own = (): PageStore => stores.get('n1')!;

  beforeEach(async () => {
    directory = await StoreDirectory.create();
    for (const [id, groups] of Object.entries(SHARES)) {
      const store = await directory.store(id);
      const control = controlAt(START);
      store.beginImportOf({ striping, groups }, START).finish(control, control.lastRecordLsn);
      const log = new WrittenLog(new Ingester(store, { secret: null }));
      log.create(rel);
      for (const blkno of blocks) log.insert(rel, blkno, 1, `row ${blkno}`);
      log.flush();
      stores.set(id, store);
    }
  });
  afterEach(() => directory.destroy());

  /** Gives n1's first page of group 0 the content of its second. */
  function spoil(): void {
    const [blkno, other] = blocksOf(0) as [number, number];
    const { appliedLsn } = own();
    const [image] = basePages(own(), rel, 0, other, 1, appliedLsn);
    new PageScrub(own()).replace(runAt(blkno), { ...image!, blkno }, appliedLsn);
  }

  function peer(id: string): unknown {
    const store = stores.get(id)!;
    const scrub = new PageScrub(store);
    const client = {
      rowsDigest: async ({ lsn }: { lsn: Lsn }) => finish(scrub.rowsInSteps(lsn)),
      pageDigests: async (run: ScrubRun, at: Lsn) => scrub.digest(run, at),
      basePages: async ({ blkno, count, lsn }: { blkno: number; count: number; lsn: Lsn }) =>
        basePages(store, rel, 0, blkno, count, lsn),
      renewLease: async () => undefined,
      releaseLease: async () => undefined,
    };
    const { appliedLsn, horizon: gcLsn, holdings } = store;
    const status = { appliedLsn, gcLsn, holdings: holdings.summary, rebuild: null, state: 'running' };
    return { id, client, status };
  }

  /** Runs n1's scrub until `isDone`, by default for one pass. `away`: peers that it has never heard of. */
  async function scrubbed(
    away: string[] = [],
    isDone = ({ passes }: ScrubService['status']): boolean => passes > 0,
  ): Promise<ScrubService['status']> {
    const connected = ['n2', 'n3', 'n4', 'n5'].filter((id) => !away.includes(id)).map(peer);
    const all = [...connected, ...away.map((id) => ({ id, client: null, status: null }))];
    const service = new ScrubService(
      {
        nodeId: 'n1',
        pages: own(),
        peers: () => ({ all, connected, refresh: () => Promise.resolve(connected) }) as unknown as Peers,
        holders: { striping, copies: 3 },
        voters: () => ['n1', 'n2', 'n3'],
        ready: () => true,
        memory: { load: () => ({ atMs: 0, comparedLsn: INVALID_LSN }), save: () => undefined },
        hold: () => undefined,
        onReplaced: () => undefined,
        onDamage: (why) => assert.fail(why),
      },
      { ...STORAGE_DEFAULTS.scrub, pagesIntervalMs: 1, dutyPercent: 100 },
      pino({ level: 'silent' }),
    );
    service.start();
    while (!isDone(service.status) && service.status.lastError === null) await turn();
    const status = { ...service.status };
    await service.stop();
    assert.equal(status.lastError, null);
    return status;
  }

  it('compares only what it holds, and repairs a page from the other holders', async () => {
    spoil();
    const { pagesCompared, pagesDiffering, pagesRepaired } = await scrubbed();
    assert.deepEqual([pagesCompared, pagesDiffering, pagesRepaired], [8, 1, 1]);
    const read = (store: PageStore): Buffer => store.getPages(rel, 0, blocksOf(0)[0]!, 1, store.appliedLsn);
    assert.deepEqual(read(own()), read(stores.get('n4')!));
  });

  it('changes nothing without a majority of the holders, whatever the voters have', async () => {
    spoil();
    const { pagesRepaired, disputed } = await scrubbed(['n5']);
    assert.deepEqual([pagesRepaired, disputed.map(({ nodes }) => nodes)], [0, [['n1', 'n4']]]);
  });

  it('continues with the other groups when no holder of one answers', async () => {
    const { pagesCompared, findings } = await scrubbed(['n4', 'n5']);
    assert.deepEqual([pagesCompared, findings], [4, []]);
  });

  it('waits while the node fills', async () => {
    GroupFill.begin(own(), [2]);
    const { pagesCompared } = await scrubbed([], ({ state, passes }) => state === 'waiting' || passes > 0);
    assert.equal(pagesCompared, 0);
  });
});
