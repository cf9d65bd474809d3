/** What the library does to a cluster on this host. It runs in a process of its own; see operator.ts. */
import type { BranchService } from '../api/client/branches.js';
import { unassignedPort } from '../cluster/directory/cluster-ports.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { freePort } from '../cluster/ports.js';
import { removeTemporary } from './temporary.js';
import type { ClusterOptions } from './types.js';

type Cancellable = { readonly signal?: AbortSignal | undefined };
/** The methods of `branches` that the library uses. */
export type LibraryBranches = Pick<BranchService, 'create' | 'get' | 'list' | 'nameOf' | 'reset' | 'delete'>;

/** Arguments and results must be plain data, except for a `signal` in the last argument. */
export const operations = {
  async create(root: string, options: ClusterOptions & { scratchIn: string | undefined }): Promise<void> {
    const { storageNodes = 3, superuser = 'postgres', postgresMajor, pgBindir, scratchIn, signal } = options;
    await new ClusterManager(root).create({
      port: options.port ?? (await freePort()),
      storageNodes,
      superuser,
      password: options.password ?? null,
      authLocal: 'trust',
      authHost: 'scram-sha-256',
      initdbArgs: [...(options.initdbArgs ?? [])],
      postgresMajor,
      pgBindir,
      scratchIn,
      signal,
    });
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
