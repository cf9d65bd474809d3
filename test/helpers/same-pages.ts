/** Do all storage nodes hold the same pages? In a spread cluster: does each page have its copies, and are they alike? */
import { strict as assert } from 'node:assert';
import { isDbError } from '../../src/base/errors.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { isStriped } from '../../src/engine/placement/striping.js';
import { loadSecret } from '../../src/net/security/secret.js';
import { StorageClient } from '../../src/net/storage-client.js';
import { eventually, type TestCluster } from './cluster.js';

/** Pages of one request. All channels wait in one queue, and on a busy machine a long one would time out. */
const RUN = 128;
const CHANNELS = 8;
const MOVES_MS = 180_000;

/**
 * Throws unless all nodes return the same relations and the same bytes of every page as of one LSN; returns
 * how many pages were compared. `tables`: pages of these tables and their indexes alone, in the database
 * postgres. In a spread cluster it first waits for all moves, and leaves out nodes that are down. A node may then
 * refuse a stripe, provided that enough others hold it.
 */
export async function assertSamePages(
  cluster: TestCluster,
  tables: readonly string[] | null = null,
): Promise<number> {
  const wanted = tables === null ? null : await filesOf(cluster, tables);
  const status = await eventually(
    'all groups have their copies, and none is moving',
    async () => {
      const report = await cluster.status();
      const { groupsLackingCopies = 0, groupsMoving = 0 } = report.placement ?? {};
      return groupsLackingCopies + groupsMoving === 0 && report;
    },
    MOVES_MS,
  );
  const nodes = status.storage.filter(({ state }) => !status.placement || state !== 'down');
  const lsn = parseLsn(status.volume.commitLsn!);
  const clients = await Promise.all(
    nodes.map((node) =>
      StorageClient.connect(node, {
        secret: loadSecret(cluster.layout.secret),
        volumeId: status.volume.id,
        role: 'tool',
        clientId: 'test',
      }),
    ),
  );
  let compared = 0;
  try {
    for (const client of clients) await client.waitApplied({ lsn, timeoutMs: 60_000 });
    const manifests = await Promise.all(clients.map((client) => client.manifest({ lsn })));
    for (const manifest of manifests) assert.deepEqual(manifest, manifests[0]);
    const placement = status.placement ? await clients[0]!.placement() : null;
    const runs = manifests[0]!.relations
      .filter((rel) => wanted === null || wanted.has(rel.relNumber))
      .flatMap((rel) =>
        runsOf(rel.nblocks, placement?.striping.stripeBlocks ?? RUN).map((run) => ({ ...rel, ...run, lsn })),
      );
    // Several at a time: a node under load takes long to answer one, and most relations are small.
    const next = runs.values();
    const lane = async (): Promise<void> => {
      for (const run of next) {
        const copies =
          placement && isStriped(run.fork) ? Math.min(placement.copies, clients.length) : clients.length;
        const answers = await Promise.all(clients.map((client) => client.getPages(run).catch(notHere)));
        const [first, ...others] = answers.filter((pages) => pages !== null);
        const found = first ? others.length + 1 : 0;
        assert.ok(found >= copies, `${found} of ${copies} copies: ${JSON.stringify(run)}`);
        for (const pages of others) assert.ok(pages.equals(first!), JSON.stringify(run));
        compared += run.count;
      }
    };
    await Promise.all(Array.from({ length: CHANNELS }, lane));
  } finally {
    for (const client of clients) client.close();
  }
  return compared;
}

function notHere(err: unknown): null {
  if (isDbError(err, 'PAGE_NOT_HERE')) return null;
  throw err;
}

function runsOf(nblocks: number, length: number): { blkno: number; count: number }[] {
  const runs = [];
  for (let blkno = 0; blkno < nblocks; blkno += length)
    runs.push({ blkno, count: Math.min(length, nblocks - blkno) });
  return runs;
}

async function filesOf(cluster: TestCluster, tables: readonly string[]): Promise<Set<number>> {
  const rows = await cluster.sql(
    `select pg_relation_filenode(t)::int as file from (select unnest('{${tables.join(',')}}'::text[])::regclass as t
     union all select indexrelid from pg_index where indrelid = any('{${tables.join(',')}}'::text[]::regclass[])) s`,
  );
  return new Set(rows.map(({ file }) => file as number));
}
