/** Addresses of storage nodes for one process, overriding those in the volume's configuration. */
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

/** Whether a value from a settings file has the form of Routes. */
export function isRoutes(value: unknown, isPort: (port: unknown) => boolean): value is Routes {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  return Object.values(value as Record<string, Partial<Endpoint> | null>).every(
    (to) => typeof to?.host === 'string' && to.host !== '' && isPort(to.port),
  );
}
