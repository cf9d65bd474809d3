/** What the library does to a cluster on this host. It runs in a process of its own; see operator.ts. */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { BranchService } from '../api/client/branches.js';
import { withUtf8 } from '../cluster/create/utf8.js';
import { unassignedPort } from '../cluster/records/cluster-ports.js';
import { clusterLayout } from '../cluster/directory/layout.js';
import { isUnfinishedCluster, removeAbandonedCluster } from '../cluster/files/new-directory.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { freePort } from '../cluster/ports.js';
import { isDbError } from '../base/errors.js';
import { removeTemporary } from './temporary.js';
import type { ClusterOptions } from './types.js';

type Cancellable = { readonly signal?: AbortSignal | undefined };
/** The methods of `branches` that the library uses. */
export type LibraryBranches = Pick<BranchService, 'create' | 'get' | 'list' | 'nameOf' | 'reset' | 'delete'>;

/** How long to wait for another process that is creating the same cluster, and may have to download PostgreSQL. */
const CREATION_MS = 600_000;
const POLL_MS = 100;

const warn = (line: string): void => void process.stderr.write(`openaurora: ${line}\n`);

/** Arguments and results must be plain data, except for a `signal` in the last argument. */
export const operations = {
  async create(root: string, options: ClusterOptions & { scratchIn: string | undefined }): Promise<void> {
    const { storageNodes = 3, superuser = 'postgres', postgresMajor, pgBindir, scratchIn, signal } = options;
    removeAbandonedCluster(root);
    await new ClusterManager(root).create({
      port: options.port ?? (await freePort()),
      storageNodes,
      superuser,
      password: options.password ?? null,
      authLocal: 'trust',
      authHost: 'scram-sha-256',
      initdbArgs: await withUtf8(options.initdbArgs ?? [], process.env, warn),
      warn,
      postgresMajor,
      pgBindir,
      scratchIn,
      signal,
    });
  },

  async createIfMissing(root: string, options: ClusterOptions): Promise<void> {
    const exists = (): boolean => existsSync(clusterLayout(root).manifest);
    const deadline = performance.now() + CREATION_MS;
    for (let wasUnfinished = false; !exists(); await sleep(POLL_MS))
      try {
        return await operations.create(root, { ...options, scratchIn: undefined });
      } catch (err) {
        // A process that has just claimed the directory has not written its pid yet.
        const isClaimed: boolean =
          isDbError(err, 'CLUSTER_NOT_EMPTY') && (exists() || (isUnfinishedCluster(root) && !wasUnfinished));
        wasUnfinished = isClaimed;
        if (!(isClaimed || isDbError(err, 'CLUSTER_BUSY')) || performance.now() > deadline) throw err;
      }
  },

  async start(root: string, { signal }: Cancellable): Promise<void> {
    await new ClusterManager(root).start({ signal });
  },

  async stop(root: string): Promise<void> {
    await new ClusterManager(root).stop({ mode: 'fast' });
  },

  async unassignedPorts(root: string, count: number): Promise<number[]> {
    const ports: number[] = [];
    while (ports.length < count) ports.push(await unassignedPort(root, ports));
    return ports;
  },

  branches(root: string, method: keyof LibraryBranches, ...args: unknown[]): Promise<unknown> {
    const { branches } = new ClusterManager(root);
    return Reflect.apply(branches[method], branches, args) as Promise<unknown>;
  },

  removeTemporary,
};

export type Operations = typeof operations;
