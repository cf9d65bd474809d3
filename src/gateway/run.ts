/** A gateway as a process: runs it until a signal ends it, and serves its health over HTTP. */
import http from 'node:http';
import { isDbError } from '../base/errors.js';
import { NO_RESTARTS } from '../base/daemon/restart-policy.js';
import { Gateway, listen, type GatewayOptions } from './gateway.js';
import { withServedOptions } from './served.js';
import { STOP_SIGNALS, workerRestarts, type WorkerMessage } from './supervisor.js';

export interface RunOptions extends GatewayOptions {
  /** Null: no HTTP health endpoint. */
  readonly httpPort: number | null;
  /** How long sessions may continue after the first signal. */
  readonly drainMs: number;
}

/**
 * Returns after SIGINT or SIGTERM, once sessions have ended; a second signal ends them at once. Throws
 * CLUSTER_PORT_IN_USE, GATEWAY_LISTEN, and the storage nodes' error when all of them refuse the gateway.
 */
export async function runGateway(options: RunOptions): Promise<void> {
  const { host, port, readPort, httpPort, drainMs, say } = options;
  const [stop, hurry] = [new AbortController(), new AbortController()];
  // One signal may come twice, directly and through the supervisor: each path is counted separately.
  const [direct, passedOn] = [
    [stop, hurry],
    [stop, hurry],
  ];
  const onSignal = (): void => direct.shift()?.abort();
  const onMessage = (): void => passedOn.shift()?.abort();
  // The next supervisor needs the ports.
  const onOrphaned = (): void => passedOn.forEach((step) => step.abort());
  for (const name of STOP_SIGNALS) process.on(name, onSignal);
  if (workerRestarts() !== null) {
    process.on('message', onMessage).on('disconnect', onOrphaned);
    if (!process.connected) onOrphaned();
  }
  try {
    const gateway = await Gateway.start(withServedOptions(options)).catch(async (err: unknown) => {
      if (isDbError(err, 'CLUSTER_PORT_IN_USE')) await notifySupervisor('port-in-use');
      throw err;
    });
    gateway.on('unmet', (refusals) => void notifySupervisor({ refusals }));
    let health: Awaited<ReturnType<typeof serveHealth>> | null = null;
    try {
      if (httpPort !== null) health = await serveHealth(gateway, options, httpPort);
      await notifySupervisor('listening');
      say(`listening on ${host}, port ${port} for writers and ${readPort} for readers`);
      const sql = options.branches?.sql;
      if (sql) say(`SQL over HTTP and WebSocket is on port ${sql.port}`);
      await gateway.untilStopped(stop.signal);
      await gateway.close(drainMs, hurry.signal);
    } catch (err) {
      if (isDbError(err)) await notifySupervisor('failed');
      await gateway.close(0);
      throw err;
    } finally {
      health?.closeAllConnections();
      health?.close();
    }
  } finally {
    for (const name of STOP_SIGNALS) process.off(name, onSignal);
    process.off('message', onMessage).off('disconnect', onOrphaned);
  }
}

async function notifySupervisor(message: WorkerMessage): Promise<void> {
  if (workerRestarts() !== null && process.connected)
    await new Promise((sent) => process.send!(message, sent));
}

/** Most connections at once; none is kept for long. */
const CONNECTIONS_MAX = 64;

/**
 * Serves the gateway's health by HTTP. GET /health: 200 when there is a writer, else 503. GET /live: 200
 * while the gateway accepts clients, who may then have to wait for a writer. GET /ready: as /live, while this
 * host's storage nodes count for the quorum and its compute runs, so that another host may be taken away.
 * GET /metrics: for Prometheus. Throws
 * CLUSTER_PORT_IN_USE, GATEWAY_LISTEN.
 */
async function serveHealth(gateway: Gateway, options: GatewayOptions, port: number): Promise<http.Server> {
  const metrics = (await import('./metrics.js')).metricsHandler(gateway, options);
  const limits = { headersTimeout: 5000, requestTimeout: 5000, connectionsCheckingInterval: 1000 };
  const server = http.createServer(limits, (request, response) => {
    const [pathname = ''] = (request.url ?? '').split('?', 1);
    const isRead = /^(GET|HEAD)$/.test(request.method ?? '');
    if (isRead && pathname === '/metrics') return void metrics(response);
    const { writer, readers } = gateway.routing;
    const reasons = reasonsAgainst(gateway, pathname);
    const ready = reasons.length === 0;
    const known = /^\/(health|live|ready)$/.test(pathname) && isRead;
    response.writeHead(known ? (ready ? 200 : 503) : 404, { 'content-type': 'application/json' });
    response.end(
      known
        ? JSON.stringify({
            status: ready ? 'ok' : 'unavailable',
            reasons,
            writer,
            readers,
            sessions: gateway.sessionCounts,
            restarts: workerRestarts() ?? NO_RESTARTS,
          })
        : JSON.stringify({
            error: {
              code: 'USAGE_NO_ROUTE',
              message: 'the available paths are /health, /live, /ready and /metrics',
            },
          }),
    );
  });
  server.maxConnections = CONNECTIONS_MAX;
  await listen(server, options.host, port, '--http-port');
  return server;
}

function reasonsAgainst(gateway: Gateway, pathname: string): string[] {
  if (gateway.isStopping) return ['the gateway is stopping'];
  if (pathname === '/ready') return gateway.nodes.ownProblems;
  return pathname === '/live' || gateway.routing.writer !== null ? [] : ['there is no writer'];
}
