/**
 * The HTTP port of `aurora serve`, which answers from the first moment. GET /live: 200 while it runs, also while it waits
 * for other hosts. GET /ready: 200 when this host does its part. GET /health and /metrics: the gateway's.
 */
import { once } from 'node:events';
import http from 'node:http';
import { text } from 'node:stream/consumers';
import { errorMessage } from '../../base/errors.js';
import { listen } from '../../gateway/gateway.js';
import type { Endpoint } from '../../net/storage-client.js';

const CONNECTIONS_MAX = 64;
const GATEWAY_MS = 4000;
const JSON_TYPE = 'application/json';

export interface ProbedHost {
  /** Why the host is not ready, apart from what its gateway knows. */
  problems(): string[];
  /** Null: there is none, or not yet. */
  gateway(): Endpoint | null;
}

interface Answer {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

/** Returns the function that closes the port. Throws CLUSTER_PORT_IN_USE, GATEWAY_LISTEN. */
export async function serveProbes({ host, port }: Endpoint, probed: ProbedHost): Promise<() => void> {
  const limits = { headersTimeout: 5000, requestTimeout: 5000, connectionsCheckingInterval: 1000 };
  const server = http.createServer(limits, (request, response) => {
    const [pathname = ''] = (request.url ?? '').split('?', 1);
    void answer(/^(GET|HEAD)$/.test(request.method ?? '') ? pathname : '', probed)
      .catch((err: unknown) => verdict([errorMessage(err)]))
      .then(({ status, type, body }) => response.writeHead(status, { 'content-type': type }).end(body));
  });
  server.maxConnections = CONNECTIONS_MAX;
  await listen(server, host, port, '--http-port');
  return () => server.close().closeAllConnections();
}

async function answer(pathname: string, probed: ProbedHost): Promise<Answer> {
  if (pathname === '/live') return verdict([]);
  if (!['/ready', '/health', '/metrics'].includes(pathname)) {
    const error = {
      code: 'USAGE_NO_ROUTE',
      message: 'the available paths are /health, /live, /metrics and /ready',
    };
    return { status: 404, type: JSON_TYPE, body: JSON.stringify({ error }) };
  }
  const gateway = probed.gateway();
  const problems = pathname === '/ready' || !gateway ? probed.problems() : [];
  if (problems.length > 0) return verdict(problems);
  if (!gateway) return verdict(pathname === '/ready' ? [] : ['this host has no gateway']);
  return askGateway(gateway, pathname).catch(() => verdict(['the gateway does not answer']));
}

async function askGateway({ host, port }: Endpoint, path: string): Promise<Answer> {
  const request = http.get({ host, port, path, agent: false, signal: AbortSignal.timeout(GATEWAY_MS) });
  request.on('error', () => undefined); // after the response has begun, reading it reports the failure
  const [response] = (await once(request, 'response')) as [http.IncomingMessage];
  const type = response.headers['content-type'] ?? JSON_TYPE;
  return { status: response.statusCode!, type, body: await text(response) };
}

function verdict(reasons: readonly string[]): Answer {
  const isOk = reasons.length === 0;
  const body = JSON.stringify({ status: isOk ? 'ok' : 'unavailable', reasons });
  return { status: isOk ? 200 : 503, type: JSON_TYPE, body };
}
