/** The directories of new storage nodes that an import or a restore fills together, with one pass over its source. */
import path from 'node:path';
import { LogStore } from '../../engine/log/index.js';
import type { Lsn } from '../../engine/lsn.js';
import { PageStore } from '../../engine/pages/store.js';
import type { PageStoreOptions } from '../../engine/pages/types.js';
import type { Placement } from '../../engine/placement/placement.js';
import type { EpochEntry } from '../../engine/quorum/index.js';
import { LOG_DIRECTORY, PAGES_DIRECTORY } from '../directories.js';
import { buildDirectory } from './build-directory.js';

export interface NewNode {
  readonly dir: string;
  readonly nodeId: string;
}

export interface NewNodes {
  readonly volumeId: string;
  readonly nodes: readonly NewNode[];
  /** Without one, each node gets every page. */
  readonly placement?: Placement | undefined;
  readonly pages?: PageStoreOptions | undefined;
}

/** A node that is being filled; `dir` is its temporary directory. */
export interface OpenNode extends NewNode {
  readonly store: PageStore;
}

/** Each open store has memtables of its own, so more nodes are filled in several passes. */
export const NODES_PER_PASS = 9;
/** For stores that are filled together: they share the memory, and are written much more than they are read. */
const SMALL_CACHES: PageStoreOptions = {
  blockCacheBytes: 16 * 1024 * 1024,
  memtableBytes: 64 * 1024 * 1024,
  pageCachePages: 1024,
};

/** Creates the nodes' directories, each with an empty page store for `fill`. Throws as buildDirectory(). */
export function buildNodes<T>(
  { nodes, pages = nodes.length > 1 ? SMALL_CACHES : {} }: NewNodes,
  fill: (nodes: readonly OpenNode[]) => Promise<T>,
): Promise<T> {
  const openNext = (opened: readonly OpenNode[]): Promise<T> => {
    const node = nodes[opened.length];
    if (!node) return fill(opened);
    return buildDirectory(node.dir, async (dir) => {
      const store = await PageStore.open(path.join(dir, PAGES_DIRECTORY), pages);
      try {
        return await openNext([...opened, { nodeId: node.nodeId, dir, store }]);
      } finally {
        await store.close();
      }
    });
  };
  return openNext([]);
}

/** Creates each node's WAL with `first` as its history. `append` adds bytes to all of them, durably. */
export async function withNewLogs<T>(
  volumeId: string,
  nodes: readonly NewNode[],
  first: EpochEntry,
  use: (append: (begin: Lsn, bytes: Buffer) => Promise<void>) => Promise<T>,
): Promise<T> {
  const logs: LogStore[] = [];
  try {
    for (const { dir, nodeId } of nodes)
      logs.push(
        await LogStore.create(path.join(dir, LOG_DIRECTORY), { volumeId, nodeId }, first.startLsn, [first]),
      );
    return await use(async (begin, bytes) => {
      for (const log of logs) log.append(begin, Buffer.from(bytes));
      await Promise.all(logs.map((log) => log.sync()));
    });
  } finally {
    await Promise.all(logs.map((log) => log.close()));
  }
}
