/** The lines of `aurora status` that say how warm each compute is, and the page pool. */
import type { ClusterReport, ComputeReport } from '../../cluster/status/status.js';
import type { ColdReason } from '../../compute/warm/rule.js';
import { printable } from '../../base/printable.js';
import { shortBytes } from '../../terminal/units.js';

/** Short enough for a line with the longest name of a compute. */
const REASONS: Readonly<Record<ColdReason, string>> = {
  off: 'keepCache is off',
  'no-cache': 'there was no earlier cache',
  'unclean-stop': 'the last run ended too abruptly',
  reboot: 'the host has restarted',
  remount: 'the disk was mounted again',
  moved: 'its directory was moved or copied',
  upgrade: 'OpenAurora or PostgreSQL has changed',
  'other-volume': 'after a restore, reset or new timeline',
  'other-history': 'the WAL is not that of the last run',
  changed: 'too much has changed since the last run',
  unreadable: 'the old cache could not be checked',
  'no-space': 'the disk was too full to keep the cache',
};

export function cacheLines(computes: readonly ComputeReport[]): string[] {
  return computes.flatMap(({ name, role, cache, pages, borrowing }) => {
    if (!cache) return [];
    const { coldReason, adoptedBytes, isAdopting, prewarmedBytes, prewarmProgress } = cache;
    // A compute of a later release may know other reasons.
    const how =
      coldReason === null
        ? `warm start, ${shortBytes(adoptedBytes)} adopted${isAdopting ? ' so far' : ''}`
        : `cold start (${REASONS[coldReason] ?? printable(coldReason)})`;
    const start = [
      `cache of ${name}: ${how}`,
      ...borrowingLines(borrowing, role === 'primary' ? 'the branch point' : 'this start'),
      ...damageLines(pages),
    ];
    const fetched = shortBytes(prewarmedBytes);
    if (prewarmProgress !== null)
      return [...start, `  prewarming: ${Math.floor(prewarmProgress * 100)} % done, ${fetched} fetched`];
    return prewarmedBytes > 0 ? [...start, `  prewarmed with ${fetched}`] : start;
  });
}

function borrowingLines(borrowing: ComputeReport['borrowing'], point: string): string[] {
  if (!borrowing) return [];
  const { isOn, borrowedBytes, lenders } = borrowing;
  if (lenders.length === 0)
    return [
      `  borrows nothing: ${isOn ? 'no ancestor has a compute on this host' : 'switches.borrowing is off'}`,
    ];
  return [
    `  borrowed ${shortBytes(borrowedBytes)}`,
    ...lenders.map(({ branch, compute, obstacle }) =>
      printable(
        `    ${compute} of "${branch}" ${obstacle === null ? `lends what it had cached at ${point}` : `does not lend: ${obstacle}`}`,
      ),
    ),
  ];
}

function damageLines(pages: ComputeReport['pages']): string[] {
  const { blocksRepaired = 0, repairsFailed = 0 } = pages ?? {};
  if (blocksRepaired + repairsFailed === 0) return [];
  return [`  damaged blocks: ${blocksRepaired} repaired, ${repairsFailed} not; check this compute's disk`];
}

/** The size is that of the fullest pool, since each host has its own. */
export function poolLines({ storage, computes }: Pick<ClusterReport, 'storage' | 'computes'>): string[] {
  const [pool] = storage.flatMap((node) => node.pool ?? []).sort((a, b) => b.usedBytes - a.usedBytes);
  const notes = [...poolProblemLines(storage), ...remoteMemoryLines(storage)];
  if (!pool) return notes;
  const sum = (key: 'poolHits' | 'poolMisses'): number =>
    computes.reduce((total, { pages }) => total + (pages?.[key] ?? 0), 0);
  const size = `${shortBytes(pool.usedBytes)} of ${shortBytes(pool.limitBytes)}`;
  return [`page pool: ${size}; ${sum('poolHits')} hits, ${sum('poolMisses')} misses`, ...notes];
}

/** The nodes of a host have the same problem, and share its lines. */
function poolProblemLines(storage: ClusterReport['storage']): string[] {
  const nodes = new Map<string, string[]>();
  for (const { id, pool, poolProblem } of storage) {
    if (poolProblem === undefined) continue;
    const text = `${pool ? 'does not grow' : 'is not in use'}:\n  ${printable(poolProblem)}`;
    nodes.set(text, [...(nodes.get(text) ?? []), id]);
  }
  return [...nodes].flatMap(([text, ids]) => `page pool of storage ${ids.join(', ')} ${text}`.split('\n'));
}

function remoteMemoryLines(storage: ClusterReport['storage']): string[] {
  const line = (serves: boolean, text: (nodes: string) => string): string[] => {
    const ids = storage.filter(({ servesPool }) => servesPool === serves).map(({ id }) => id);
    return ids.length > 0 ? [`remote memory: ${text(`storage ${ids.join(', ')}`)}`] : [];
  };
  return [
    ...line(true, (nodes) => `served by ${nodes}, without encryption`),
    ...line(false, (nodes) => `configured, but not served by ${nodes}; the log says why`),
  ];
}
