/** The report of `inspect relation`: a relation's forks, and on each node the versions of its pages. */
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { hasGroup } from '../../engine/placement/group-mask.js';
import type { HeldGroups } from '../../engine/placement/held-groups.js';
import { isStriped, stripesOf } from '../../engine/placement/striping.js';
import { ForkNumber } from '../../engine/wal/types.js';
import type { StorageClient } from '../../net/storage-client.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeAnswer } from '../../cluster/connections/node-clients.js';
import type { InspectedRelation } from './relation.js';
import { paintLines, piece, tableLines, type ToneLine } from '../../terminal/table.js';
import { shortBytes } from '../../terminal/units.js';
import { currentStatus } from '../../net/current-status.js';

/** Pages that a node is asked to count in one go. */
const PAGES_AT_ONCE = 1024;
/** Timeout of such a count: the pages may have long histories. */
const COUNT_MS = 120_000;

export interface ForkReport {
  fork: string;
  blocks: number;
  /** The size that the fork would have as a file. */
  bytes: number;
}

export interface RelationNodeReport {
  id: string;
  address: string;
  /** The main, fsm, vm and init forks at `lsn`. */
  forks: ForkReport[];
  /** The pages that it holds, which are all unless the cluster is spread, and how many have any version. */
  pages: number;
  storedPages: number;
  /** The versions of those pages that the node stores: full images, and deltas. */
  images: number;
  deltas: number;
  /** Their size in bytes, before RocksDB's compression. */
  bytes: number;
  /** The page with the most versions, and their number. */
  longest: { fork: string; block: number; versions: number } | null;
  problem: string | null;
}

export interface RelationReport {
  relation: { name: string | null; spcOid: number; dbOid: number; relNumber: number };
  lsn: string;
  nodes: RelationNodeReport[];
}

export interface RelationReportOptions {
  node?: string | undefined;
  /** As of this LSN; default: what each node has applied. */
  lsn?: Lsn | undefined;
  onProgress?(done: number, total: number): void;
}

/** Counts every version, so a large relation takes long. Throws USAGE_RELATION, INSPECT_NO_NODE. */
export async function relationReport(
  root: string,
  relation: InspectedRelation,
  options: RelationReportOptions,
): Promise<RelationReport> {
  return withNodes(root, { node: options.node }, async (tool) => {
    const statuses = await tool.ask((client) => currentStatus(client, ASK_TIMEOUT_MS));
    const reached = statuses.flatMap(({ value }) => (value ? [value.appliedLsn] : []));
    const at = options.lsn ?? (Math.min(...reached) as Lsn);
    const progress = new Map<string, [done: number, total: number]>();
    const tell = (id: string, done: number, total: number): void => {
      progress.set(id, [done, total]);
      const all = [...progress.values()];
      options.onProgress?.(
        all.reduce((sum, [n]) => sum + n, 0),
        all.reduce((sum, [, n]) => sum + n, 0),
      );
    };
    const answers = await tool.ask((client) =>
      countNode(client, relation, at, (done, total) => tell(client.nodeId, done, total)),
    );
    if (answers.every(({ value }) => value === null || value.forks.length === 0))
      throw new DbError(
        'USAGE_RELATION',
        `relation ${nameOf(relation)} has no pages at LSN ${formatLsn(at)}`,
      );
    return {
      relation: { name: relation.name, ...relation.rel },
      lsn: formatLsn(at),
      nodes: answers.map(nodeReport),
    };
  });
}

type Counted = Omit<RelationNodeReport, 'id' | 'address' | 'problem'>;

function nothingCounted(): Counted {
  return { forks: [], pages: 0, storedPages: 0, images: 0, deltas: 0, bytes: 0, longest: null };
}

function nodeReport({ id, address, value, problem }: NodeAnswer<Counted>): RelationNodeReport {
  return { id, address, ...(value ?? nothingCounted()), problem };
}

async function countNode(
  client: StorageClient,
  { rel }: InspectedRelation,
  at: Lsn,
  onProgress: (done: number, total: number) => void,
): Promise<Counted> {
  const { holdings } = await client.status();
  const counted = nothingCounted();
  const runs: { fork: string; number: number; first: number; count: number }[] = [];
  for (const [fork, number] of Object.entries(ForkNumber)) {
    const blocks = await client.relationSize({ ...rel, fork: number, lsn: at });
    if (blocks === null) continue;
    counted.forks.push({ fork, blocks, bytes: blocks * 8192 });
    for (const { first: start, count } of heldRanges(holdings, rel.relNumber, number, blocks)) {
      counted.pages += count;
      for (let first = start; first < start + count; first += PAGES_AT_ONCE)
        runs.push({ fork, number, first, count: Math.min(PAGES_AT_ONCE, start + count - first) });
    }
  }
  let done = 0;
  for (const { fork, number, first, count } of runs) {
    const of = { ...rel, fork: number };
    const found = await client.countVersions({ ...of, first, count, lsn: at }, COUNT_MS).catch(nullIfDropped);
    if (found === null) {
      counted.pages -= count;
      continue;
    }
    for (const key of ['storedPages', 'images', 'deltas', 'bytes'] as const) counted[key] += found[key];
    if (found.longest > (counted.longest?.versions ?? 0))
      counted.longest = { fork, block: found.longestBlock, versions: found.longest };
    done += count;
    onProgress(done, counted.pages);
  }
  return counted;
}

function heldRanges(
  holdings: HeldGroups | undefined,
  relNumber: number,
  fork: number,
  blocks: number,
): { first: number; count: number }[] {
  if (!holdings || !isStriped(fork)) return [{ first: 0, count: blocks }];
  return [...stripesOf(holdings.striping, relNumber, 0, blocks)].filter(({ group }) =>
    hasGroup(holdings.held, group),
  );
}

/** A node may hand a stripe over while its versions are counted. */
function nullIfDropped(err: unknown): null {
  if (isDbError(err, 'PAGE_NOT_HERE')) return null;
  throw err;
}

function nameOf({ name, rel }: InspectedRelation): string {
  return name ?? `${rel.spcOid}/${rel.dbOid}/${rel.relNumber}`;
}

/** Formats the report as two tables: forks, and versions by node. */
export function relationText({ relation, lsn, nodes }: RelationReport, width: number): string {
  const { name, spcOid, dbOid, relNumber } = relation;
  const numbers = `${spcOid}/${dbOid}/${relNumber}`;
  const told = nodes.filter(({ problem }) => problem === null);
  const forks = told[0]?.forks ?? [];
  return paintLines([
    [
      piece(`relation ${name === null ? numbers : `${name} (${numbers})`}`, 'strong'),
      piece(` as of LSN ${lsn}`),
    ],
    [],
    ...tableLines(
      [
        { title: 'fork', cell: ({ fork }) => fork },
        { title: 'blocks', align: 'right', cell: ({ blocks }) => String(blocks) },
        { title: 'size', align: 'right', cell: ({ bytes }) => shortBytes(bytes) },
      ],
      forks,
      width,
    ),
    [],
    ...tableLines<RelationNodeReport>(
      [
        { title: 'node', cell: ({ id }) => id },
        { title: 'pages', align: 'right', cell: ({ pages }) => String(pages) },
        { title: 'stored', rank: 3, align: 'right', cell: ({ storedPages }) => String(storedPages) },
        { title: 'images', align: 'right', cell: ({ images }) => String(images) },
        { title: 'changes', align: 'right', cell: ({ deltas }) => String(deltas) },
        { title: 'bytes', align: 'right', cell: ({ bytes }) => shortBytes(bytes) },
        {
          title: 'most versions',
          rank: 2,
          cell: ({ longest }) =>
            longest ? `${longest.versions} of ${longest.fork} block ${longest.block}` : '-',
        },
      ],
      told,
      width,
    ),
    ...nodes.flatMap(({ id, problem }): ToneLine[] =>
      problem === null ? [] : [[piece(`node ${id} does not answer: ${problem}`, 'bad')]],
    ),
  ]);
}
