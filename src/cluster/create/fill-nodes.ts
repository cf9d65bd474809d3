/** Fills the storage nodes of a new cluster from its source: one by one, or several at once if they get shares. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { ImportProgress } from '../../storage/import/import.js';
import { NODES_PER_PASS, type NewNode, type NewNodes } from '../../storage/import/new-nodes.js';

/** The data that the storage nodes of a new volume are filled with. */
export interface NodeSource {
  /** Describes how a node's directory is filled, for progress messages. */
  readonly what: string;
  /** Called once for each pass. `pages`: of the whole volume. */
  fill(nodes: NewNodes, onProgress: (progress: ImportProgress) => void): Promise<{ readonly pages: number }>;
}

export interface FillOptions {
  readonly progress?: ((line: string) => void) | undefined;
  /** Cancels the work before its next step. */
  readonly signal?: AbortSignal | undefined;
  /** Receives the progress of a pass over the source. `nodes`: "storage node 1", or "storage nodes 1 to 6". */
  readonly onImport?: ((nodes: string, progress: ImportProgress) => void) | undefined;
}

/** Returns the number of pages in the volume. Throws what `source` throws, and `signal`'s reason. */
export async function fillNodes(source: NodeSource, all: NewNodes, options: FillOptions): Promise<number> {
  const { signal, progress, onImport } = options;
  const perPass = all.placement ? NODES_PER_PASS : 1;
  let pages = 0;
  for (let done = 0; done < all.nodes.length; done += perPass) {
    const nodes = all.nodes.slice(done, done + perPass);
    for (const { dir } of nodes) await fs.mkdir(path.dirname(dir), { recursive: true, mode: 0o700 });
    const names = namesOf(nodes);
    const share = nodes.length > 1 ? ', each with its share of the pages' : ', with its share of the pages';
    signal?.throwIfAborted();
    progress?.(`${source.what} into ${names}${all.placement ? share : ''}`);
    const onProgress = (sofar: ImportProgress): void => {
      signal?.throwIfAborted();
      onImport?.(names, sofar);
    };
    ({ pages } = await withUmask(0o077, () => source.fill({ ...all, nodes }, onProgress)));
  }
  return pages;
}

/** The nodes of a new cluster have consecutive numbers. */
function namesOf(nodes: readonly NewNode[]): string {
  const [first, last] = [nodes[0]!.nodeId, nodes.at(-1)!.nodeId];
  return nodes.length === 1 ? `storage node ${first}` : `storage nodes ${first} to ${last}`;
}

/** Sets the umask during `work`, because libraries create files without specifying a mode. */
async function withUmask<T>(umask: number, work: () => Promise<T>): Promise<T> {
  const before = process.umask(umask);
  try {
    return await work();
  } finally {
    process.umask(before);
  }
}
