/**
 * The scrub compares what exists. A relation that was dropped leaves a row until garbage collection removes
 * it, at a different time on each node: that is no difference. A relation that differs between one node and
 * the majority is one.
 */
import assert from 'node:assert/strict';
import { INVALID_LSN } from '../../src/engine/lsn.js';
import { pino } from 'pino';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { baseRowsInSteps } from '../../src/engine/pages/upkeep/base.js';
import { PageScrub } from '../../src/engine/pages/upkeep/scrub.js';
import { GarbageCollector } from '../../src/engine/pages/upkeep/garbage-collector.js';
import type { Peers } from '../../src/storage/volume/members/peers.js';
import { STORAGE_DEFAULTS } from '../../src/storage/config.js';
import { ScrubService } from '../../src/storage/volume/repair/scrub-service.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { importNothing, rel, WrittenLog } from '../engine/pages/written-log.js';

describe('the scrub of relations and facts', () => {
  let directory: StoreDirectory;
  const stores: PageStore[] = [];

  beforeEach(async () => {
    directory = await StoreDirectory.create();
    stores.length = 0;
    for (const name of ['n1', 'n2', 'n3']) {
      const store = await directory.store(name);
      importNothing(store);
      const log = new WrittenLog(new Ingester(store, { secret: null }));
      log.create(rel);
      log.insert(rel, 0, 1, 'a row');
      const passing = { ...rel, relNumber: rel.relNumber + 1 };
      log.create(passing);
      log.drop(passing);
      log.flush();
      stores.push(store);
    }
  });
  afterEach(() => directory.destroy());

  /** A connection to the node with this store, as much of it as a scrub uses. */
  function peer(id: string, store: PageStore): unknown {
    const scrub = new PageScrub(store);
    const client = {
      rowsDigest: async ({ lsn }: { lsn: number }) => finish(scrub.rowsInSteps(lsn as never)),
      baseRows: async ({ lsn }: { lsn: number }) => finish(baseRowsInSteps(store, lsn as never)),
      pageDigests: async (...run: Parameters<PageScrub['digest']>) => scrub.digest(run[0], run[1]),
      renewLease: async () => undefined,
      releaseLease: async () => undefined,
    };
    const status = { appliedLsn: store.appliedLsn, gcLsn: store.horizon, rebuild: null, state: 'running' };
    return { id, client, status };
  }

  /** One pass of the first node's scrub; returns what it reported as damage. */
  async function scrubbed(): Promise<{ damage: string[]; service: ScrubService }> {
    const damage: string[] = [];
    const connected = [peer('n2', stores[1]!), peer('n3', stores[2]!)];
    const service = new ScrubService(
      {
        nodeId: 'n1',
        pages: stores[0]!,
        peers: () => ({ connected, refresh: () => Promise.resolve(connected) }) as unknown as Peers,
        holders: { striping: null, copies: 3 },
        voters: () => ['n1', 'n2', 'n3'],
        ready: () => damage.length === 0, // a node rebuilds damaged pages, and scrubs none meanwhile
        memory: { load: () => ({ atMs: 0, comparedLsn: INVALID_LSN }), save: () => undefined },
        hold: () => undefined,
        onReplaced: () => undefined,
        onDamage: (why) => damage.push(why),
      },
      { ...STORAGE_DEFAULTS.scrub, pagesIntervalMs: 1, dutyPercent: 100 },
      pino({ level: 'silent' }, { write: () => undefined }),
    );
    const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
    service.start();
    while (service.status.passes === 0 && service.status.lastError === null) await turn();
    await service.stop();
    return { damage, service };
  }

  it('does not report as damage a dropped relation that another node has garbage-collected', async () => {
    const vacuum = new GarbageCollector(stores[0]!);
    vacuum.begin(stores[0]!.appliedLsn);
    while (!vacuum.slice(() => true));
    const { damage, service } = await scrubbed();
    assert.deepEqual(damage, []);
    assert.deepEqual(service.status.findings, []);
  });

  it('finds a relation whose size differs from that on the other nodes', async () => {
    const { parts, appliedLsn } = stores[0]!;
    const fork = parts.forks.current(rel, 0);
    fork.grow(9, appliedLsn);
    const batch = parts.db.batch();
    parts.forks.put(batch, fork);
    batch.write(false);
    const { damage } = await scrubbed();
    assert.equal(damage.length, 1);
    assert.match(damage[0]!, /^the lists of relations and facts as of \S+ differ/);
  });
});
