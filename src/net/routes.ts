/** Addresses of storage nodes for one process, overriding those in the volume's configuration. */
import { isObject, NOT_EMPTY, rule, type Rule } from '../base/rules.js';
import type { Endpoint } from './storage-client.js';

/**
 * The addresses at which a process reaches other members, by id, if they differ from the configuration's:
 * behind a forwarded port or a proxy.
 */
export type Routes = Readonly<Record<string, Endpoint>>;

/** HOST:PORT, as endpointOf() in storage/config.ts reads it. */
export function addressText({ host, port }: Endpoint): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/** Returns the nodes with the addresses at which this process reaches them. */
export function routed<T extends Endpoint & { readonly id: string }>(
  nodes: readonly T[],
  routes: Routes,
): T[] {
  return nodes.map((node) => {
    if (!Object.hasOwn(routes, node.id)) return node;
    const { host, port } = routes[node.id]!;
    return { ...node, host, port };
  });
}

/** The rule for Routes in a settings file. */
export function routesWith(port: Rule<number>): Rule<Routes> {
  const isAddress = (to: unknown): boolean =>
    isObject(to) && NOT_EMPTY.accepts(to['host']) && port.accepts(to['port']);
  return rule(
    'an object of { host, port } by node id',
    (routes) => isObject(routes) && Object.values(routes).every(isAddress),
  );
}
