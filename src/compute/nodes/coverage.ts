/** A request that must succeed for all pages of a spread cluster: on a voter, and on a holder of each group. */
import type { StorageClient } from '../../net/storage-client.js';
import type { Holders } from './holders.js';
import { isVoter, type VoterLinks } from './voters.js';

export interface Coverage {
  /** The nodes on which the request has succeeded so far. */
  readonly succeeded: ReadonlySet<string>;
  /** The errors of those on which it has failed so far. */
  readonly errors: readonly unknown[];
  /** The holders of each set of groups for which it has succeeded on none. */
  readonly missed: readonly (readonly string[])[];
}

/**
 * Sends the request to all connected nodes. Resolves as soon as no outstanding answer can add to the coverage, so a
 * node that hangs is waited for only if no other can stand in for it. Late requests run on.
 */
export function cover(
  links: VoterLinks & { readonly holders: Pick<Holders, 'sets' | 'unknown'> },
  request: (node: StorageClient) => Promise<unknown>,
): Promise<Coverage> {
  const { holders } = links;
  const nodes = links.connected();
  const pending = new Set(nodes.map(({ nodeId }) => nodeId));
  const succeeded = new Set<string>();
  const errors: unknown[] = [];
  return new Promise((resolve) => {
    const check = (): void => {
      const missed = holders.sets.filter((ids) => !ids.some((id) => succeeded.has(id)));
      const hasVoter = [...succeeded].some((id) => isVoter(links, id));
      const mayHelp = (id: string): boolean =>
        succeeded.size === 0 ||
        (!hasVoter && isVoter(links, id)) ||
        missed.some((ids) => ids.includes(id) || holders.unknown.includes(id));
      if (![...pending].some(mayHelp)) resolve({ succeeded, errors, missed });
    };
    for (const node of nodes)
      void request(node)
        .then(
          () => succeeded.add(node.nodeId),
          (err: unknown) => errors.push(err),
        )
        .then(() => {
          pending.delete(node.nodeId);
          check();
        });
    check();
  });
}
