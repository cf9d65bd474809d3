/**
 * A storage node's two ports: one for its protocol and HTTP, and an optional one for /metrics and /healthz
 * alone.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import { DbError, errorMessage } from '../../base/errors.js';
import { jsonWithDirectoryNames } from '../../base/held-paths.js';
import { listenOn } from '../../net/listen.js';
import { metricsPage } from '../../net/metrics.js';
import { nodeHealth, nodeProblems } from '../../net/node-problems.js';
import type { NodeStatus } from '../../net/node-status.js';
import { RefusalLog } from '../../net/security/refusal-log.js';
import { FrameServer, type Session } from '../../net/server.js';
import type { TlsCredentials } from '../../net/security/tls.js';
import type { StorageConfig } from '../config.js';
import type { LogThread } from '../volume/log/thread/log-thread.js';
import { serveGuest } from './guests.js';
import type { Invitations } from './invitations.js';

export interface NodeServerParts {
  readonly config: StorageConfig;
  readonly secret: Buffer;
  readonly tls: TlsCredentials | null;
  readonly invitations: Invitations;
  readonly logThread: LogThread;
  /** See FrameServerOptions.onSession. */
  admit(session: Session): Promise<void>;
  status(): NodeStatus;
  /** The metrics of the main volume. */
  metrics(): Registry;
}

export class NodeServer {
  /** Connections that failed to authenticate, or to speak the protocol. */
  refused = 0;
  private readonly server: FrameServer;
  /** /metrics and /healthz on a loopback port of their own, for health checks and collectors without a certificate. */
  private readonly metricsServer: Server;

  constructor(
    private readonly parts: NodeServerParts,
    private readonly logger: Logger,
  ) {
    const { config, secret, tls, invitations } = parts;
    const refusals = new RefusalLog(logger, 'connection');
    this.server = new FrameServer({
      host: config.host,
      port: config.port,
      secret,
      tls,
      nodeId: config.nodeId,
      onHttp: (request, response) => this.http(request, response),
      hasInvitations: () => invitations.isOpen,
      onGuest: (request, response) => void serveGuest(request, response, invitations, config.nodeId),
      onSession: (session) => parts.admit(session),
      onChannel: (id, socket) => parts.logThread.admit(id, socket),
      onRefused: (remote, err) => {
        // A peer that retries until the branch is open here.
        if (err.code === 'NODE_BRANCH_CLOSED') return;
        this.refused += 1;
        refusals.refused(remote, err);
      },
      onTlsProblem: (err) =>
        logger.error({ err }, `the renewed certificate is not used: ${errorMessage(err)}`),
    });
    const limits = { headersTimeout: 5000, requestTimeout: 5000, connectionsCheckingInterval: 1000 };
    this.metricsServer = createServer(limits, (request, response) => this.http(request, response));
    this.metricsServer.maxConnections = 64;
  }

  /** Returns the port. Throws NET_PORT_IN_USE, NET_LISTEN. */
  async listen(): Promise<number> {
    const port = await this.server.listen();
    const { metricsPort, metricsHost } = this.parts.config;
    if (metricsPort !== null)
      await listenOn(this.metricsServer, { port: metricsPort, host: metricsHost }, (cause) => {
        const code = cause.code === 'EADDRINUSE' ? 'NET_PORT_IN_USE' : 'NET_LISTEN';
        return new DbError(code, `metrics port ${metricsPort}: ${cause.message}`, {
          reaction: 'usage',
          cause,
        });
      });
    return port;
  }

  /** Stops accepting connections; the open ones stay. */
  drain(): void {
    this.server.drain();
    this.metricsServer.close();
    this.metricsServer.closeAllConnections();
  }

  closeAll(): Promise<void> {
    return this.server.closeAll();
  }

  /**
   * GET /metrics (Prometheus text) and GET /healthz: 200 while the node serves, also when it does less than it
   * should ("degraded", with the reasons); 503 while it stops or cannot write.
   */
  private http(request: IncomingMessage, response: ServerResponse): void {
    const metrics = this.parts.metrics();
    const url = request.url?.split('?')[0];
    if (request.method !== 'GET' || (url !== '/metrics' && url !== '/healthz')) {
      response.writeHead(404, { 'content-type': 'text/plain' }).end('GET /metrics or /healthz\n');
      return;
    }
    if (url === '/metrics') {
      metricsPage(metrics).then(
        (text) => response.writeHead(200, { 'content-type': metrics.contentType }).end(text),
        (err: unknown) => {
          this.logger.error({ err }, 'metrics failed');
          response.writeHead(500).end();
        },
      );
      return;
    }
    const status = this.parts.status();
    const { id, state, voter, learnerReason, ingestError, writeError, disk } = status;
    const problems = nodeProblems(status);
    const health = nodeHealth(problems);
    const reasons = problems.map(({ text }) => text);
    response
      .writeHead(health === 'unavailable' ? 503 : 200, { 'content-type': 'application/json' })
      .end(
        `${jsonWithDirectoryNames(JSON.stringify({ status: health, reasons, id, state, voter, learnerReason, ingestError, writeError, disk }))}\n`,
      );
  }
}
