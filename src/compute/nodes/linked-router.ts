/** A read router over the links to a volume's storage nodes. */
import type { StorageLinks } from './links.js';
import { ReadRouter, type ReadRouterOptions } from './read-router.js';
import { isVoter } from './voters.js';

/** The router tracks the connections and the votes. Call it before the links are opened. */
export function linkedRouter(links: StorageLinks, options: ReadRouterOptions = {}): ReadRouter {
  const router = new ReadRouter({ ...options, holders: links.holders });
  links.on('up', (client) => router.add(client, isVoter(links, client.nodeId)));
  links.on('down', (client) => router.remove(client));
  links.on('configuration', () => {
    const members = links.endpoints.map(({ id }) => id);
    for (const client of links.connected())
      if (members.includes(client.nodeId)) router.add(client, isVoter(links, client.nodeId));
      else router.remove(client);
  });
  return router;
}
