/** The replication server in a replica's daemon, from which its PostgreSQL receives the WAL. */
import { promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { EventEmitter, once } from 'node:events';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../engine/lsn.js';
import type { Frame } from '../../pgwire/frames.js';
import {
  backend,
  FrontendReader,
  garbled,
  parseCommand,
  parseStandbyMessage,
  type HotStandbyFeedback,
  type StandbyStatus,
} from '../../pgwire/replication.js';
import { historyFileName } from '../../engine/wal/segments.js';
import type { Timelines } from './timelines.js';
import { WholeRecords } from './whole-records.js';
import { restoreDirectory } from '../restore-directory.js';
import type { FileOwner } from '../pagein/files.js';

/**
 * WAL bytes of one XLogData message, as PostgreSQL's own walsender has it. A multiple of the WAL page size.
 */
const WAL_BYTES_MAX = 128 * 1024;
/** The interval at which a standby that is still replaying is asked for its position. */
const ASK_MS = 100;
const KEEPALIVE_MS = 1000;
const STARTUP_MS = 10_000;

/** The source of the WAL that the server sends. */
export interface CommittedSource {
  /** Highest commit LSN known. */
  readonly commitLsn: Lsn;
  /** Yields committed WAL from `begin` on until the signal aborts. Throws if that WAL no longer exists. */
  read(begin: Lsn, signal: AbortSignal): AsyncIterable<{ begin: Lsn; bytes: Buffer; commitLsn: Lsn }>;
}

export interface ReplicationServerOptions {
  /** libpq's name for the socket: DIRECTORY/.s.PGSQL.PORT. */
  socketPath: string;
  /** The account that postgres runs as, when that is not us. */
  owner: FileOwner | null;
  /** Decimal. */
  systemId: string;
  timelines: Pick<Timelines, 'newest' | 'endOf' | 'history' | 'scan'>;
  /** e.g. "18.4". */
  serverVersion: string;
  segmentSize: number;
  log: Logger;
}

interface ReplicationServerEvents {
  status: [StandbyStatus];
  feedback: [HotStandbyFeedback];
  /** The WAL that the standby wants is no longer available. */
  lost: [DbError];
}

/**
 * The WAL sender for a replica's PostgreSQL, which speaks the replication protocol to its walreceiver and
 * relays committed WAL. It serves one standby, and a new connection replaces the old one. The socket is in
 * the cluster's 0700 directory, which is its only access control.
 */
export class ReplicationServer extends EventEmitter<ReplicationServerEvents> {
  private readonly server: net.Server;
  private current: Sender | null = null;

  constructor(
    source: CommittedSource,
    private readonly options: ReplicationServerOptions,
  ) {
    super();
    this.server = net.createServer((socket) => {
      this.current?.end();
      const sender = new Sender(socket, source, options, this);
      this.current = sender;
      socket.once('close', () => {
        if (this.current === sender) this.current = null;
      });
    });
  }

  /** Throws COMPUTE_LISTEN. */
  async start(): Promise<void> {
    const { socketPath, owner } = this.options;
    try {
      restoreDirectory(path.dirname(socketPath), 0o700);
      await fs.rm(socketPath, { force: true });
      this.server.listen(socketPath);
      await once(this.server, 'listening');
      await fs.chmod(socketPath, 0o600);
      if (owner)
        for (const name of [path.dirname(socketPath), socketPath]) await fs.chown(name, owner.uid, owner.gid);
    } catch (cause) {
      throw new DbError('COMPUTE_LISTEN', `could not listen on ${socketPath}: ${errorMessage(cause)}`, {
        cause,
      });
    }
  }

  /** Safe to repeat. */
  async close(): Promise<void> {
    this.current?.end();
    if (!this.server.listening) return;
    await new Promise<void>((resolve) => this.server.close(() => resolve()));
  }
}

/** One connection. */
class Sender {
  private readonly reader = new FrontendReader();
  private readonly ended = new AbortController();
  private started = false;
  private streaming = false;
  /** Set from the end of a timeline's stream until the standby has ended it too. */
  private switching: { end: Lsn; next: number } | null = null;
  private sentLsn: Lsn = INVALID_LSN;
  private applied: Lsn = INVALID_LSN;
  private lastSentMs = 0;
  private readonly timer: NodeJS.Timeout;
  private readonly late: NodeJS.Timeout;

  constructor(
    private readonly socket: net.Socket,
    private readonly source: CommittedSource,
    private readonly options: ReplicationServerOptions,
    private readonly events: ReplicationServer,
  ) {
    this.timer = setInterval(() => this.keepAlive(), ASK_MS);
    this.late = setTimeout(() => {
      if (!this.started) this.end();
    }, STARTUP_MS);
    socket.on('data', (bytes: Buffer) => this.receive(bytes));
    socket.on('error', () => this.end()); // the walreceiver is gone; it connects again when it wants more
    socket.on('close', () => this.end());
  }

  end(): void {
    this.ended.abort();
    clearInterval(this.timer);
    clearTimeout(this.late);
    this.socket.destroy();
  }

  private receive(bytes: Buffer): void {
    this.reader.push(bytes);
    try {
      while (!this.started && !this.ended.signal.aborted) {
        const first = this.reader.startup();
        if (!first) return;
        if (first.kind === 'encryption') this.socket.write(backend.noEncryption);
        else this.begin(first.parameters);
      }
      for (let next = this.reader.message(); next; next = this.reader.message()) this.take(next);
    } catch (err) {
      this.options.log.warn({ err: errorMessage(err) }, 'the standby sent an invalid message');
      this.socket.end(backend.error('08P01', errorMessage(err)));
      this.ended.abort();
    }
  }

  private begin(parameters: ReadonlyMap<string, string>): void {
    if (parameters.get('replication') !== 'true')
      throw garbled('a connection that is not for physical replication');
    this.started = true;
    this.socket.write(
      backend.welcome({
        server_version: this.options.serverVersion,
        server_encoding: 'UTF8',
        client_encoding: 'UTF8',
        integer_datetimes: 'on',
        standard_conforming_strings: 'on',
      }),
    );
  }

  private take({ type, body }: Frame): void {
    if (type === 'X') return this.end();
    if (this.streaming) {
      if (type === 'c' && this.switching) this.nameNextTimeline(this.switching);
      else if (type === 'c') this.finish();
      else if (type === 'd') this.standbyMessage(body);
      else throw garbled(`a message '${type}' while streaming`);
    } else if (type === 'Q') this.command(body);
    else if (type !== 'd' && type !== 'c') throw garbled(`a message '${type}' instead of a command`);
  }

  private command(body: Buffer): void {
    const { systemId, timelines, segmentSize } = this.options;
    const command = parseCommand(body);
    switch (command.kind) {
      case 'identify':
        return this.answer(
          backend.row(
            [
              { name: 'systemid', value: systemId },
              { name: 'timeline', value: String(timelines.newest), int8: true },
              { name: 'xlogpos', value: formatLsn(this.source.commitLsn) },
              { name: 'dbname', value: null },
            ],
            'IDENTIFY_SYSTEM',
          ),
        );
      case 'show':
        if (command.name !== 'wal_segment_size') break;
        return this.answer(
          backend.row([{ name: command.name, value: `${segmentSize / 1024 / 1024}MB` }], 'SHOW'),
        );
      case 'start':
        if (command.timeline !== timelines.newest && !timelines.endOf(command.timeline)) break;
        return this.stream(command.begin, command.timeline);
      case 'history':
        if (command.timeline <= 1 || command.timeline > timelines.newest) break;
        return this.answer(
          backend.row(
            [
              { name: 'filename', value: historyFileName(command.timeline) },
              { name: 'content', value: timelines.history(command.timeline) },
            ],
            'TIMELINE_HISTORY',
          ),
        );
    }
    this.answer(backend.error('0A000', `not served here: ${body.toString('utf8').slice(0, 100)}`));
  }

  private answer(bytes: Buffer): void {
    this.socket.write(Buffer.concat([bytes, backend.ready()]));
  }

  private stream(begin: Lsn, timeline: number): void {
    this.streaming = true;
    this.sentLsn = begin;
    this.socket.write(backend.copyBoth());
    this.options.log.info({ lsn: formatLsn(begin), timeline }, 'the standby streams');
    this.relay(begin, timeline).catch((err: unknown) => {
      if (this.ended.signal.aborted) return;
      this.options.log.error({ err: errorMessage(err) }, 'no WAL for the standby');
      this.end();
      this.events.emit(
        'lost',
        err instanceof DbError ? err : new DbError('INTERNAL', errorMessage(err), { cause: err }),
      );
    });
  }

  private async relay(begin: Lsn, timeline: number): Promise<void> {
    const { signal } = this.ended;
    const { timelines, segmentSize } = this.options;
    const records = new WholeRecords(begin, segmentSize);
    for await (const piece of this.source.read(begin, signal)) {
      const { commitLsn } = piece;
      timelines.scan(piece.begin, piece.bytes);
      const last = timelines.endOf(timeline);
      const { begin: at, bytes: whole } = records.take(piece.bytes);
      const bytes = last ? whole.subarray(0, Math.max(0, last.end - at)) : whole;
      for (let done = 0; done < bytes.length;) {
        // Only at the end of a WAL page may a message end within a record.
        const size = Math.min(bytes.length - done, WAL_BYTES_MAX - ((at + done) % WAL_BYTES_MAX));
        const from = lsn(at + done);
        this.socket.cork();
        this.socket.write(backend.walHeader(from, commitLsn, size));
        this.socket.write(bytes.subarray(done, done + size));
        this.socket.uncork();
        done += size;
      }
      this.sentLsn = lsn(at + bytes.length);
      this.lastSentMs = performance.now();
      if (last && this.sentLsn >= last.end) {
        this.switching = last;
        this.socket.write(backend.copyDone());
        return;
      }
      if (this.socket.writableNeedDrain) await once(this.socket, 'drain', { signal });
    }
  }

  private standbyMessage(body: Buffer): void {
    const said = parseStandbyMessage(body);
    if (said?.kind === 'feedback') this.events.emit('feedback', said.feedback);
    if (said?.kind !== 'status') return;
    this.applied = said.status.applied;
    this.events.emit('status', said.status);
    if (said.status.replyRequested) this.ping(false);
  }

  /**
   * While the standby has something to replay it is asked how far it is; otherwise it only gets a keepalive.
   */
  private keepAlive(): void {
    if (!this.streaming) return;
    if (this.applied < this.sentLsn) this.ping(true);
    else if (performance.now() - this.lastSentMs >= KEEPALIVE_MS) this.ping(false);
  }

  private ping(replyRequested: boolean): void {
    this.lastSentMs = performance.now();
    if (this.socket.writableNeedDrain || this.switching) return;
    this.socket.write(backend.keepalive(this.sentLsn, replyRequested));
  }

  private nameNextTimeline({ end, next }: { end: Lsn; next: number }): void {
    this.streaming = false;
    this.switching = null;
    const columns = [
      { name: 'next_tli', value: String(next), int8: true },
      { name: 'next_tli_startpos', value: formatLsn(end) },
    ];
    this.answer(
      Buffer.concat([backend.row(columns, 'START_STREAMING'), backend.complete('START_REPLICATION')]),
    );
  }

  /** Ends the stream at the standby's request. */
  private finish(): void {
    this.socket.end(
      Buffer.concat([
        backend.copyDone(),
        backend.complete('START_STREAMING'),
        backend.complete('START_REPLICATION'),
        backend.ready(),
      ]),
    );
    this.ended.abort();
  }
}
