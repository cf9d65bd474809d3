/** What a status says while a restore on several hosts (storage/import/pending-restore.ts) waits for some of them. */
import { shellWord } from '../../base/shell-word.js';

interface Explained {
  problem: string | null;
  hint: string | null;
}

/** Replaces the advice to start the `awaited` nodes, which do not exist yet. `home`: the cluster's directory. */
export function explainRestore(
  awaited: readonly string[],
  nodes: readonly (Explained & { readonly id: string; readonly host: string })[],
  placement: Explained | undefined,
  home: string,
): void {
  const missing = nodes.filter(({ id }) => awaited.includes(id));
  const join = (hosts: string): string =>
    `Join ${hosts}, unless that is under way, with the command from: aurora token create -D ${shellWord(home)}`;
  for (const node of missing) {
    node.problem = 'has not been restored from the backups yet';
    node.hint = join(node.host);
  }
  if (missing.length > 0 && placement?.problem)
    placement.hint = join(missing.map(({ host }) => host).join(', '));
}
