/** The compute daemon's HTTP server: status, metrics, and orders to stop, reload, promote or hand over. */
import { existsSync, promises as fs } from 'node:fs';
import http from 'node:http';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import { DbError, errorMessage } from '../../base/errors.js';
import { everyTick, type Cancel } from '../../base/time/clock.js';
import { formatLsn, INVALID_LSN, parseLsn, type Lsn } from '../../engine/lsn.js';
import type { BlockRun } from '../../engine/pages/pooled-pages.js';
import { listenOn } from '../../net/listen.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { StorageLinks } from '../nodes/links.js';
import type { StopMode } from '../../postgres/process.js';
import type { Lender } from '../borrowing/lender.js';
import { isIdleTime } from '../config.js';
import type { PromotionTerms } from '../follow/mode-change.js';
import type { Inventory } from '../../postgres/inventory.js';
import type { TraceService } from '../trace/trace-service.js';
import type { Activity, ComputeStatus, StorageNeed } from './status.js';

export interface Controlled {
  status(): ComputeStatus;
  /** Begins a stop; does not wait for its end. */
  stop(mode: StopMode): void;
  /**
   * Has PostgreSQL reload its settings. A replica takes them from the volume, at least as of `from`. Resolves
   * with the LSN as of which the volume has them.
   */
  reload(from: Lsn): Promise<Lsn>;
  /** Makes a replica the primary, regardless of the current one. Does not wait. */
  promote(): void;
  /** Stops a primary cleanly and lets replica `successor` take over. Does not wait for that. */
  handOver(successor: string): Promise<void>;
  /** Announces that its host is about to stop: see Lifecycle.isLeaving. Absent from point-in-time computes. */
  leave?(): void;
  /** Absent from point-in-time computes. */
  storageNeed?(): Promise<StorageNeed>;
  /** Switches to the branch that is main now, if that has changed. Does not wait for the switch. */
  checkMain(): Promise<void>;
  /** Deletes a removed compute from this host's roster. Absent from point-in-time computes. */
  forget?(name: string): void;
  /** Replaces the destinations that a branch may connect to. Absent from point-in-time computes. */
  allow?(destinations: readonly string[]): Promise<void>;
  /** Has a primary log the exact values of its sequences within `ms`. Absent from point-in-time computes. */
  logSequences?(ms: number): Promise<void>;
  /** Lists the blocks that a primary has in use, for `ms` at most. Absent from point-in-time computes. */
  hotBlocks?(ms: number): Promise<BlockRun[]>;
  /** Absent from point-in-time computes. */
  readonly lender?: Pick<Lender, 'prepare' | 'offer' | 'writeBuffers'>;
  /** Describes this host's programs of a major version. Absent from point-in-time computes. */
  inventory?(major: string, icuLocales: readonly string[]): Promise<Inventory>;
  /** Loads the code of traces, and is called once. */
  traces?(): Promise<Pick<TraceService, 'answer'>>;
  /** Orders about the server that the volume follows. Absent from point-in-time computes. */
  readonly source?: {
    /** Whether this host has a source, without which its compute could not continue as the follower. */
    isKnown(): Promise<boolean>;
    /** Connects again, with the source that this host has now. */
    restart(): Promise<void>;
    /** Removes this host's source, and ends the stream. */
    forget(): Promise<void>;
    /** Begins to make the volume writable; does not wait for the primary. Returns lines for the user. */
    promote(terms: PromotionTerms, keepsSlot: boolean): Promise<string[]>;
    /** Makes those checks of a promotion that do not need the source to be stopped. Returns lines for the user. */
    check(): Promise<string[]>;
    /** Begins to stop the primary, after which the volume follows; does not wait. */
    demote(): Promise<void>;
  };
  /** The follower of a database, by logical replication. Throws COMPUTE_NOT_READY. Absent from point-in-time computes. */
  logical?(): {
    verify(patienceMs: number): Promise<object>;
    align(patienceMs: number): Promise<object>;
    compareUnverified(patienceMs: number, allowsMissing: boolean): Promise<object>;
    promote(force: boolean, withinMs: number, allowsMissing: boolean): Promise<object>;
  };
  /** Absent from point-in-time computes, which never sleep. */
  readonly sleep?: {
    activity(): Promise<Activity>;
    /** Begins to sleep; does not wait for the daemon's end. */
    suspend(): Promise<void>;
    setAfter(ms: number | null): void;
  };
}

export interface Response {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

/** The most concurrent connections. They come from commands and metrics collectors, and are all short. */
const CONNECTIONS_MAX = 64;
const SOCKET_CHECK_MS = 1000;

/**
 * The daemon's HTTP server. The control socket, which is protected by its directory's mode of 0700, serves
 * GET /status, /activity, /storage-need, /source, /hot-blocks?ms=, /inventory?major=&locale=, POST /suspend, /suspend-after?ms=, /stop?mode=, /reload?from=LSN,
 * /promote, /handover?to=, /leave, /follow, /sequences?ms=, /write-buffers?ms=, /lend?volume=&point=LSN&prepare, /forget?name=, /destinations?to=, /source/restart, /source/forget,
 * /source/promote?force&after=LSN&slot, /source/check, /source/demote, /logical/verify?ms=, /logical/align?ms=, /logical/compare?ms=&missing, /logical/promote?ms=&force&missing, /trace/start?sample=&limit=, /trace/take?id=, /trace/stop?id=. Both the socket and an optional TCP port serve GET /metrics
 * and /healthz.
 */
export class ControlServer {
  private readonly servers: http.Server[] = [];
  private stopChecks: Cancel | undefined;
  private relistening: Promise<unknown> | undefined;
  private traces: Promise<Pick<TraceService, 'answer'>> | undefined;
  private registry: Promise<Registry> | null = null;

  constructor(
    private readonly daemon: Controlled,
    /** Called at the first request for metrics. It loads their code, and some are measured all the time from then on. */
    private readonly metrics: () => Promise<Registry>,
    /** Called for requests that are not HTTP, and for connections beyond the limit. */
    private readonly onRefused: (where: string, err: DbError) => void = () => undefined,
  ) {}

  async listenOnSocket(path: string): Promise<void> {
    await fs.rm(path, { force: true });
    await this.listen({ path }, true);
    await fs.chmod(path, 0o600);
  }

  /** Listens again whenever the socket's file has been removed. `prepare` makes its directory, or throws. */
  keepSocket(path: string, prepare: () => void, log: Logger): void {
    let [isBusy, warnedOf] = [false, ''];
    const listenAgain = async (): Promise<void> => {
      prepare();
      // Closing a server removes whichever file has its path, so that comes first.
      this.servers.find((server) => server.listening && server.address() === path)?.close();
      await this.listenOnSocket(path);
      log.warn({ path }, 'the control socket had been removed, and has been made again');
    };
    this.stopChecks = everyTick(SOCKET_CHECK_MS, () => {
      if (isBusy || existsSync(path)) return;
      isBusy = true;
      this.relistening = listenAgain()
        .catch((err: unknown) => {
          if (errorMessage(err) !== warnedOf)
            log.warn({ err: (warnedOf = errorMessage(err)) }, 'could not make the control socket again');
        })
        .finally(() => (isBusy = false));
    });
  }

  /** A port that is in use only causes a warning: computes that are started together get the same one. */
  async listenOnPort(host: string, port: number, log: Logger): Promise<void> {
    try {
      await this.listen({ port, host }, false);
    } catch (err) {
      if (((err as DbError).cause as NodeJS.ErrnoException | undefined)?.code !== 'EADDRINUSE') throw err;
      log.warn({ host, port }, 'metricsPort is in use, perhaps by another compute: running without it');
    }
  }

  async close(): Promise<void> {
    this.stopChecks?.();
    await this.relistening;
    for (const server of this.servers) {
      server.closeAllConnections();
      await new Promise<void>((resolve) => server.close(() => resolve()));
    }
  }

  private async listen(
    where: { path: string } | { port: number; host: string },
    control: boolean,
  ): Promise<void> {
    const limits = { headersTimeout: 5000, requestTimeout: 5000, connectionsCheckingInterval: 1000 };
    const server = http.createServer(limits, (request, response) => {
      void this.respond(request.method ?? '', request.url ?? '', control).then(({ status, type, body }) =>
        response.writeHead(status, { 'content-type': type }).end(body),
      );
    });
    server.maxConnections = CONNECTIONS_MAX;
    const name = 'path' in where ? where.path : `port ${where.port}`;
    server.on('clientError', (err, socket) => {
      this.onRefused(name, new DbError('NET_BAD_HTTP', err.message, { cause: err }));
      if (socket.writable)
        socket.end('HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n', () => socket.destroy());
      else socket.destroy();
    });
    server.on('drop', () =>
      this.onRefused(name, new DbError('NET_BUSY', `more than ${CONNECTIONS_MAX} connections`)),
    );
    await listenOn(
      server,
      where,
      (cause) => new DbError('COMPUTE_LISTEN', `could not listen on ${name}: ${cause.message}`, { cause }),
    );
    this.servers.push(server);
  }

  /**
   * Answers a request from the control socket, or from a command on another host (answerQuestions). Without
   * `control` only the public routes are served. Never rejects.
   */
  async respond(method: string, url: string, control: boolean): Promise<Response> {
    try {
      return await this.answer(method, url, control);
    } catch (err) {
      const { code, hint } = err instanceof DbError ? err : { code: 'INTERNAL', hint: undefined };
      return json(err instanceof DbError && err.reaction === 'usage' ? 400 : 500, {
        error: { code, message: errorMessage(err), hint },
      });
    }
  }

  private async answer(method: string, url: string, control: boolean): Promise<Response> {
    const [pathname = '', query = ''] = url.split('?', 2);
    const route = `${method} ${pathname}`;
    if (route === 'GET /metrics') {
      const registry = await (this.registry ??= this.metrics());
      const { metricsPage } = await import('../../net/metrics.js');
      return { status: 200, type: registry.contentType, body: await metricsPage(registry) };
    }
    if (route === 'GET /healthz') {
      const { state, problem } = this.daemon.status();
      if (state === 'asleep' && problem === null)
        return json(200, { status: 'ok', reasons: [], state, answer: 'asleep, ready to wake' });
      const healthy = state === 'running' || state === 'throttled';
      return json(healthy ? 200 : 503, {
        status: healthy ? 'ok' : 'unavailable',
        reasons: healthy ? [] : [problem ?? state],
        state,
      });
    }
    if (!control) return noRoute(route);
    const asked = new URLSearchParams(query);
    if (route === 'GET /status') return json(200, this.daemon.status());
    if (route === 'POST /stop') {
      const mode = asked.get('mode') ?? 'fast';
      if (mode !== 'smart' && mode !== 'fast' && mode !== 'immediate')
        throw new DbError('USAGE_STOP_MODE', `unrecognized shutdown mode "${mode}"`);
      this.daemon.stop(mode);
      return json(200, { stopping: mode });
    }
    if (route === 'POST /reload') {
      const from = asked.get('from');
      const at = await this.daemon.reload(from === null ? INVALID_LSN : parseLsn(from));
      return json(200, { reloaded: true, lsn: formatLsn(at) });
    }
    if (route === 'POST /destinations' && this.daemon.allow) {
      await this.daemon.allow(asked.getAll('to'));
      return json(200, { allowed: true });
    }
    if (route === 'POST /promote') {
      this.daemon.promote();
      return json(200, { promoting: true });
    }
    if (route === 'POST /handover') {
      await this.daemon.handOver(asked.get('to') ?? '');
      return json(200, { handingOver: true });
    }
    if (route === 'POST /leave' && this.daemon.leave) {
      this.daemon.leave();
      return json(200, { leaving: true });
    }
    if (route === 'GET /storage-need' && this.daemon.storageNeed)
      return json(200, { need: await this.daemon.storageNeed() });
    if (route === 'POST /follow') {
      await this.daemon.checkMain();
      return json(200, { following: true });
    }
    if (route === 'POST /forget' && this.daemon.forget) {
      this.daemon.forget(asked.get('name') ?? '');
      return json(200, { forgotten: true });
    }
    if (route === 'POST /sequences' && this.daemon.logSequences) {
      await this.daemon.logSequences(Number(asked.get('ms')));
      return json(200, {});
    }
    if (route === 'GET /hot-blocks' && this.daemon.hotBlocks)
      return json(200, { runs: await this.daemon.hotBlocks(Number(asked.get('ms'))) });
    if (route === 'POST /write-buffers' && this.daemon.lender) {
      await this.daemon.lender.writeBuffers(Number(asked.get('ms')));
      return json(200, {});
    }
    if (route === 'POST /lend' && this.daemon.lender) {
      const [volumeId, point] = [asked.get('volume') ?? '', parseLsn(asked.get('point') ?? '')];
      if (!asked.has('prepare')) return json(200, await this.daemon.lender.offer(volumeId, point));
      this.daemon.lender.prepare(volumeId, point);
      return json(200, {});
    }
    if (route === 'GET /inventory' && this.daemon.inventory) {
      return json(200, await this.daemon.inventory(asked.get('major') ?? '', asked.getAll('locale')));
    }
    if (route.startsWith('POST /trace/') && this.daemon.traces) {
      const traces = await (this.traces ??= this.daemon.traces());
      return json(200, await traces.answer(pathname.slice('/trace/'.length), asked));
    }
    const { source, sleep } = this.daemon;
    if (source && route === 'GET /source') return json(200, { isKnown: await source.isKnown() });
    if (source && route === 'POST /source/promote') {
      const after = asked.has('after') ? parseLsn(asked.get('after')!) : null;
      const notice = await source.promote({ force: asked.has('force'), after }, asked.has('slot'));
      return json(200, { notice });
    }
    if (source && route === 'POST /source/check') return json(200, { notice: await source.check() });
    const order = (['restart', 'forget', 'demote'] as const).find((one) => route === `POST /source/${one}`);
    if (source && order) {
      await source[order]();
      return json(200, {});
    }
    const patienceMs = (): number => Number(asked.get('ms') ?? Infinity);
    const allowsMissing = (): boolean => asked.has('missing');
    if (route === 'POST /logical/verify' && this.daemon.logical)
      return json(200, await this.daemon.logical().verify(patienceMs()));
    if (route === 'POST /logical/align' && this.daemon.logical)
      return json(200, await this.daemon.logical().align(patienceMs()));
    if (route === 'POST /logical/compare' && this.daemon.logical)
      return json(200, await this.daemon.logical().compareUnverified(patienceMs(), allowsMissing()));
    if (route === 'POST /logical/promote' && this.daemon.logical) {
      return json(
        200,
        await this.daemon.logical().promote(asked.has('force'), Number(asked.get('ms')), allowsMissing()),
      );
    }
    if (sleep && route === 'GET /activity') return json(200, await sleep.activity());
    if (sleep && route === 'POST /suspend') {
      await sleep.suspend();
      return json(200, { pid: process.pid });
    }
    if (sleep && route === 'POST /suspend-after') {
      const text = asked.get('ms');
      const ms = text === 'never' ? null : Number(text);
      if (ms !== null && !isIdleTime(ms)) throw new DbError('USAGE_IDLE_TIME', `invalid idle time "${text}"`);
      sleep.setAfter(ms);
      return json(200, { suspendAfterMs: ms });
    }
    return noRoute(route);
  }
}

function noRoute(route: string): Response {
  return json(404, { error: { code: 'USAGE_NO_ROUTE', message: `nothing at ${route.slice(0, 200)}` } });
}

function json(status: number, body: object): Response {
  return { status, type: 'application/json', body: JSON.stringify(body) };
}

/** Answers commands on other hosts, which ask through the storage nodes, as the control socket would. */

export function answerQuestions(
  control: Pick<ControlServer, 'respond'>,
  links: StorageLinks,
  log: Logger,
): void {
  const answer = async (
    client: StorageClient,
    number: number,
    method: string,
    path: string,
  ): Promise<void> => {
    // An idle primary asks for the activity again and again, and a trace for its events.
    const level = path === '/activity' || path.startsWith('/trace/take') ? 'debug' : 'info';
    log[level]({ node: client.nodeId, method, path }, 'asked by a command through a storage node');
    const { status, body } = await control.respond(method, path, true);
    await client.answerQuestion({ number, status, body });
  };
  const listen = async (client: StorageClient): Promise<void> => {
    client.on('question', ({ number, method, path }) => {
      answer(client, number, method, path).catch((err: unknown) =>
        log.warn({ node: client.nodeId, err: errorMessage(err) }, 'could not send the answer to a command'),
      );
    });
    await client.takeQuestions();
  };
  links.on('up', (client) => {
    listen(client).catch((err: unknown) =>
      log.debug(
        { node: client.nodeId, err: errorMessage(err) },
        'the storage node does not forward questions of commands',
      ),
    );
  });
}
