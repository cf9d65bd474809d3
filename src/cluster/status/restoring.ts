/** The progress of an instant restore, from the reports of the storage nodes and the files of those that are down. */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { errorMessage } from '../../base/errors.js';
import type { NodeStatus, RestoringStatus } from '../../net/node-status.js';
import { loadPageSource, PAGE_SOURCE_FILE } from '../../storage/fetch/source-file.js';

export interface RestoringReport {
  /** The backup destination that the cluster depends on, and the id of the base backup there. */
  url: string;
  base: string;
  /** The storage nodes that do not have all their pages. One of another host that is down counts as its peers last saw it. */
  nodes: string[];
  /** The progress of the slowest node that answers; null if none does. */
  pagesDone: number | null;
  pagesTotal: number;
  /** Why the fill cannot continue. */
  problem: string | null;
  /** Why the base backup may not be protected from the retention of the cluster that took it. */
  pinProblem: string | null;
}

/** Undefined for a cluster that depends on no backups. `local`: `dir` is '' for a node of another host. */
export function restoringReport(
  live: readonly NodeStatus[],
  local: readonly { readonly id: string; readonly dir: string }[],
): RestoringReport | undefined {
  const running = live.flatMap(({ id, restoring }) => (restoring ? [{ id, ...restoring }] : []));
  const down = local
    .filter(({ id, dir }) => dir !== '' && !live.some((status) => status.id === id))
    .flatMap(({ id, dir }) => {
      const stored = storedStatus(dir);
      return stored ? [{ id, ...stored }] : [];
    });
  const known = new Set([...live, ...local.filter(({ dir }) => dir !== '')].map(({ id }) => id));
  const remembered = new Map(
    live.flatMap(({ restoringPeers = [] }) => restoringPeers).map((peer) => [peer.id, peer]),
  );
  const away = [...remembered.values()].flatMap((peer) =>
    known.has(peer.id) ? [] : [{ ...peer, problem: null, pinProblem: null }],
  );
  const all = [...running, ...down, ...away];
  if (all.length === 0) return undefined;
  const { url, base, pagesTotal } = all.find((node) => node.url !== '') ?? all[0]!;
  const first = (field: 'problem' | 'pinProblem'): string | null => {
    const node = all.find((one) => one[field] !== null);
    return node ? `storage node ${node.id}: ${node[field]}` : null;
  };
  return {
    url,
    base,
    nodes: all.map(({ id }) => id),
    pagesDone: running.length === 0 ? null : Math.min(...running.map(({ pagesDone }) => pagesDone)),
    pagesTotal,
    problem: first('problem'),
    pinProblem: first('pinProblem'),
  };
}

function storedStatus(dir: string): RestoringStatus | null {
  const unknown = { url: '', base: '', pagesDone: 0, pagesTotal: 0, fetchedBytes: 0, pinProblem: null };
  try {
    const source = loadPageSource(dir);
    if (!source) return null;
    const { place, base } = source;
    return { ...unknown, url: place.url, base: base.id, pagesTotal: base.pages, problem: null };
  } catch (err) {
    // Without access to the node's directory it is not known whether there is such a file.
    return existsSync(path.join(dir, PAGE_SOURCE_FILE)) ? { ...unknown, problem: errorMessage(err) } : null;
  }
}
