/**
 * Questions to a volume's voters. Only their answers count for a quorum, and nothing waits for the other members.
 * Votes pass between members at any time, so each function looks at the newest configuration.
 */
import type { StorageClient } from '../../net/storage-client.js';
import { enoughAnswers } from '../../base/time/waiting.js';
import type { StorageLinks } from './links.js';

export type VoterLinks = Pick<StorageLinks, 'connected'> & Partial<Pick<StorageLinks, 'configuration'>>;

/** Without a configuration, all nodes vote. */
export function isVoter({ configuration }: Pick<VoterLinks, 'configuration'>, nodeId: string): boolean {
  return configuration?.members.some(({ id, voter }) => voter && id === nodeId) ?? true;
}

export function connectedVoters(links: VoterLinks): StorageClient[] {
  return links.connected().filter(({ nodeId }) => isVoter(links, nodeId));
}

/** All connected nodes, for asking them in turn. */
export function votersFirst(links: VoterLinks): StorageClient[] {
  return [...connectedVoters(links), ...links.connected().filter(({ nodeId }) => !isVoter(links, nodeId))];
}

/** Asks the connected voters, and collects their answers as enoughAnswers() does. */
export function askVoters<T>(
  links: VoterLinks,
  ask: (voter: StorageClient) => Promise<T>,
  enough?: number,
): Promise<T[]> {
  return enoughAnswers(connectedVoters(links).map(ask), enough);
}
