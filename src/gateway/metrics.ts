/** A gateway's metrics, in Prometheus' text format. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Server, Socket } from 'node:net';
import { collectDefaultMetrics, Counter, Gauge, Histogram, Registry } from 'prom-client';
import { errorMessage } from '../base/errors.js';
import { addClientTlsMetric, addTlsMetrics, metricsPage } from '../net/metrics.js';
import { notAfterOf } from '../net/security/tls.js';
import type { Gateway, GatewayOptions } from './gateway.js';
import { workerRestarts } from './supervisor.js';

const PREFIX = 'aurora_gateway_';

/** The reference is generated from this. */
// prettier-ignore
const GATEWAY_METRICS = {
  connections_total: { help: 'Connections to the ports for writers and readers', labelNames: ['purpose'] },
  connections_max: { help: 'Limit of the number of clients' },
  sessions: { help: 'Clients that are connected to a server', labelNames: ['purpose'] },
  sessions_total: { help: 'Clients that were connected to a server', labelNames: ['purpose'] },
  waiting_clients: { help: 'Clients that are waiting because there is no server for them' },
  wait_seconds_total: { help: 'Time that clients have waited so', labelNames: ['purpose'] },
  refusals_total: { help: 'Clients that the gateway refused on those ports: 53300 is too many clients, 57P03 is no server', labelNames: ['sqlstate'] },
  errors_total: { help: 'Clients that were disconnected because of an error in the gateway' },
  servers: { help: 'Computes that new clients of main may be sent to', labelNames: ['purpose'] },
  writer: { help: '1 for the compute that writers of main are sent to', labelNames: ['compute'] },
  storage_nodes_answering: { help: 'Voting storage nodes that report the computes to this gateway' },
  storage_nodes_needed: { help: 'Storage nodes that must answer for the gateway to notice a new primary' },
  restarts_total: { help: 'Restarts of the process that serves clients, after it had died' },
  sql_connections: { help: 'Open connections to the SQL port' },
  sql_requests_total: { help: 'Requests for SQL over HTTP: ok, error (of the query, the login or the request), or abandoned by the client', labelNames: ['result'] },
  sql_request_duration_seconds: { help: 'Time from the headers of such a request to the end of its answer (a histogram)' },
  sql_websockets_total: { help: 'Requests for a WebSocket' },
} as const;

type Name = keyof typeof GATEWAY_METRICS;

const PURPOSES = ['write', 'read'];
const DURATION_BUCKETS = [0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10, 60];

class Metrics {
  readonly registry = new Registry();

  /** The `known` values of its label start at zero, because a rate misses the first increase of a new series. */
  counter(name: Name, known: readonly string[] = []): Counter {
    const counter = new Counter(this.options(name));
    for (const value of known) counter.labels(value).inc(0);
    return counter;
  }

  /** `read` returns a number or, for a metric with a label, a number for each value of the label. */
  gauge(name: Name, read: () => number | Readonly<Record<string, number>>): void {
    new Gauge({
      ...this.options(name),
      collect() {
        const samples = read();
        this.reset();
        if (typeof samples === 'number') this.set(samples);
        else for (const [value, sample] of Object.entries(samples)) this.labels(value).set(sample);
      },
    });
  }

  histogram(name: Name, buckets: number[]): Histogram {
    return new Histogram({ ...this.options(name), buckets });
  }

  private options(name: Name): { name: string; help: string; registers: Registry[] } {
    return { ...GATEWAY_METRICS[name], name: PREFIX + name, registers: [this.registry] };
  }
}

/** Begins to count, and returns the handler of GET /metrics, which never rejects. */
export function metricsHandler(
  gateway: Gateway,
  { access, branches, connectionsMax, say }: GatewayOptions,
): (response: ServerResponse) => Promise<void> {
  const metrics = new Metrics();
  const { registry } = metrics;
  metrics.gauge('connections_max', () => connectionsMax);
  metrics.counter('restarts_total').inc(workerRestarts()?.count ?? 0);
  countClients(metrics, gateway);
  showRouting(metrics, gateway);
  countSql(metrics, gateway.sqlListener);
  addTlsMetrics(registry, PREFIX, access.tls);
  const certificate = branches?.certificate;
  addClientTlsMetric(registry, PREFIX, () => (certificate ? notAfterOf(certificate.current.der) : null));
  let isScraped = false;
  return async (response) => {
    // Some of the runtime's metrics are measured all the time, which a gateway that nobody scrapes is spared.
    if (!isScraped) collectDefaultMetrics({ register: registry });
    isScraped = true;
    try {
      const page = await metricsPage(registry);
      response.writeHead(200, { 'content-type': registry.contentType }).end(page);
    } catch (err) {
      say(`could not collect the metrics: ${errorMessage(err)}`);
      response.writeHead(500).end();
    }
  };
}

function countClients(metrics: Metrics, gateway: Gateway): void {
  const connections = metrics.counter('connections_total', PURPOSES);
  const sessions = metrics.counter('sessions_total', PURPOSES);
  const waits = metrics.counter('wait_seconds_total', PURPOSES);
  const refusals = metrics.counter('refusals_total', ['53300', '57P03']);
  const errors = metrics.counter('errors_total');
  gateway
    .on('accepted', (purpose) => connections.inc({ purpose }))
    .on('routed', (purpose) => sessions.inc({ purpose }))
    .on('waited', (purpose, seconds) => waits.inc({ purpose }, seconds))
    .on('refused', ({ sqlstate }) => refusals.inc({ sqlstate }))
    .on('dropped', () => errors.inc());
  metrics.gauge('sessions', () => gateway.sessionCounts);
  metrics.gauge('waiting_clients', () => gateway.waitingCount);
}

function showRouting(metrics: Metrics, gateway: Gateway): void {
  metrics.gauge('servers', () => ({
    write: gateway.routing.writer ? 1 : 0,
    read: gateway.routing.readers.length,
  }));
  metrics.gauge('writer', () => (gateway.routing.writer ? { [gateway.routing.writer.name]: 1 } : {}));
  metrics.gauge('storage_nodes_answering', () => gateway.nodes.answering);
  metrics.gauge('storage_nodes_needed', () => gateway.nodes.readQuorum);
}

function countSql(metrics: Metrics, listener: Server | null): void {
  const requests = metrics.counter('sql_requests_total', ['ok', 'error', 'abandoned']);
  const durations = metrics.histogram('sql_request_duration_seconds', DURATION_BUCKETS);
  const webSockets = metrics.counter('sql_websockets_total');
  let connections = 0;
  metrics.gauge('sql_connections', () => connections);
  listener?.on('upgrade', () => webSockets.inc());
  listener?.on('connection', (socket: Socket) => {
    connections++;
    socket.once('close', () => connections--);
  });
  listener?.prependListener('request', (request: IncomingMessage, response: ServerResponse) => {
    if (request.method !== 'POST') return;
    const end = durations.startTimer();
    response.once('close', () => {
      end();
      const answered = response.statusCode === 200 ? 'ok' : 'error';
      requests.inc({ result: response.writableFinished ? answered : 'abandoned' });
    });
  });
}
