/** The functions behind clusters.ts. A client of the API loads nothing that a local cluster needs. */
import { RemoteBranches } from '../api/client/branches.js';
import { ClusterBranches } from './branches.js';
import type { Implementation } from './clusters.js';

export const implementation: Implementation = {
  create: async (options) => (await import('./local.js')).Local.create(options),
  open: async (directory) => (await import('./local.js')).Local.open(directory),
  openOrCreate: async (options) => (await import('./local.js')).Local.openOrCreate(options),
  connect: async (options) =>
    new ClusterBranches(new RemoteBranches(options), {
      ...options,
      key: options.key ?? process.env['AURORA_API_KEY'],
    }),
};
