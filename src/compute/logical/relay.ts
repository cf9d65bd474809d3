/**
 * Passes the source's stream of pgoutput messages on to main's apply worker. A subscription alone could neither stop at a
 * given transaction, nor skip the changes of a table that it no longer has.
 */
import { advanced } from '../../engine/copies/table-positions.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, lsn, readLsnBE, writeLsnBE, type Lsn } from '../../engine/lsn.js';
import { retrying } from '../../base/time/waiting.js';
import { HEAD_BYTES, int32, message } from '../../pgwire/frames.js';
import { PG_EPOCH_MS } from '../../pgwire/replication.js';
import type { Relation } from './source/catalog.js';
import { typeOf, COPY_DATA } from '../../pgwire/channel.js';
import type { Connections } from './sessions/connections.js';
import { publicationOf } from './source/publication.js';
import { isUndefined, sqlstate, type Session } from './sessions/session.js';
import type { Worker } from './subscription.js';

/** The longest that pass() goes on beginning further transactions. */
const SLICE_MS = 1000;
/** The source tells how far it has read only when it is asked. */
const ASK_MS = 100;
const SLOT_RELEASE_MS = 10_000;
const OBJECT_IN_USE = '55006';
/** Where the message of pgoutput begins in an XLogData message. */
const PAYLOAD = HEAD_BYTES + 25;
const KEEPALIVE = 0x6b;

/** How far the stream may be passed on. */
export interface Limit {
  /** Only transactions that commit before this position pass. */
  readonly lsn: Lsn;
  /** The stream also stops at the first transaction for which this is false. */
  readonly admits?: (xid: number) => boolean;
}

/** A transaction that the worker has got: its end, its Commit message, and one of its tables. */
export interface Commit {
  readonly end: Lsn;
  readonly message: Buffer;
  readonly table: number;
}

/** Returns whether a transaction is visible in a snapshot, which has the text form of pg_current_snapshot(). */
export function visibleIn(snapshot: string): (xid: number) => boolean {
  const short = (text: string): number => Number(BigInt(text) & 0xffff_ffffn);
  const [, xmax, running] = snapshot.split(':') as [string, string, string];
  const [next, unfinished] = [short(xmax), new Set(running.split(',').filter(Boolean).map(short))];
  return (xid) => ((xid - next) | 0) < 0 && !unfinished.has(xid);
}

export class Relay {
  /** The worker has got all transactions that commit before this position. */
  position: Lsn;
  /** The number of those that it has got, and the time at which the last was committed. */
  transactions = 0;
  committedAtMs = 0;
  /** The first transaction that this worker has got, with the tables that it changes. */
  first: { readonly lsn: Lsn; readonly tables: Set<number> } | null = null;
  lastCommit: Commit | null = null;
  private confirmed = INVALID_LSN;
  private source: Session | null = null;
  /** The tables that it streams. */
  private oids = '';
  /** The Begin message of a transaction that was beyond the limit. */
  private held: Buffer | null = null;
  private isPassing = false;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly connections: Connections,
    private readonly worker: Worker,
    since: Lsn,
    /** Returns once all that main has committed is durable. */
    private readonly flush: () => Promise<unknown>,
  ) {
    this.position = lsn(Math.max(since, worker.startLsn));
    worker.onLost = (err) => this.source?.channel.close(err);
  }

  /**
   * Passes on the changes of `tables`, and returns when they are durable. False: the limit is not reached yet. After an
   * error, the worker may be within a transaction, and must be dismissed. The tables must have been published before
   * `position`: up to PostgreSQL 17 the stream fails at a change that precedes a publication.
   */
  async pass(tables: ReadonlyMap<number, Relation>, limit: Limit): Promise<boolean> {
    const oids = [...tables.keys()].join();
    if (oids !== this.oids) this.pause();
    this.oids = oids;
    const source = (this.source ??= await this.connect([...tables.keys()]));
    this.isPassing = true;
    this.report(true);
    const { isReached, end } = await this.forward(source, tables, limit);
    this.isPassing = false;
    if (end !== null) {
      await this.worker.untilApplied(end);
      await this.flush();
    }
    this.confirmed = this.position;
    this.report(false);
    return isReached;
  }

  /** Ends the stream until the next pass(). A new one describes each table again. `position`: where that is to begin. */
  pause(position = this.position): void {
    clearInterval(this.timer);
    if (this.source) this.connections.end(this.source);
    this.source = this.held = null;
    this.advance(position);
  }

  private async connect(tables: readonly number[]): Promise<Session> {
    const { name } = this.connections.servers.source!;
    const source = await this.connections.source(true);
    // The worker takes the bytes as they are.
    await source.query("select set_config('client_encoding', getdatabaseencoding(), false)");
    const publications = [name, ...tables.map((oid) => publicationOf(name, oid))];
    const options = `proto_version '1', publication_names '${publications.join()}'`;
    const start = `START_REPLICATION SLOT ${name} LOGICAL ${formatLsn(this.position)} (${options})`;
    await retrying(
      () => source.stream(start),
      (err) => sqlstate(err) === OBJECT_IN_USE,
      SLOT_RELEASE_MS,
      ASK_MS,
    );
    let ticks = 0;
    this.timer = setInterval(() => {
      if (this.isPassing || ++ticks % 50 === 0) this.report(this.isPassing);
    }, ASK_MS);
    return source;
  }

  private report(wantsReply: boolean): void {
    const status = Buffer.alloc(34);
    status.write('r');
    for (const at of [1, 9, 17]) writeLsnBE(status, this.confirmed, at);
    status.writeBigInt64BE(BigInt(Date.now() - PG_EPOCH_MS) * 1000n, 25);
    status[33] = Number(wantsReply);
    this.source?.channel.post(message('d', status));
  }

  private advance(to: Lsn): void {
    if (to > this.position) this.position = to;
  }

  /** `end`: that of the last transaction that the worker has got; null if there was none. */
  private async forward(
    source: Session,
    tables: ReadonlyMap<number, Relation>,
    limit: Limit,
  ): Promise<{ isReached: boolean; end: Lsn | null }> {
    const deadline = performance.now() + SLICE_MS;
    const out: Buffer[] = [];
    const send = (): Promise<void> => this.worker.channel.write(Buffer.concat(out.splice(0)));
    let end: Lsn | null = null;
    /** The transaction's Begin message is sent only with its first change. */
    let open: { readonly begin: Buffer; readonly lsn: Lsn; isSent: boolean } | null = null;
    let lastTable = 0;
    const change = (frame: Buffer, oids: readonly number[]): void => {
      if (!open!.isSent) out.push(open!.begin);
      open!.isSent = true;
      lastTable = oids[0]!;
      out.push(frame);
      this.first ??= { lsn: open!.lsn, tables: new Set() };
      if (this.first.lsn === open!.lsn) for (const oid of oids) this.first.tables.add(oid);
    };
    while (open || (this.position < limit.lsn && performance.now() < deadline)) {
      const frame: Buffer | null = this.held ?? source.channel.take();
      this.held = null;
      if (frame === null) await (out.length > 0 ? send() : source.channel.more());
      else if (typeOf(frame) === 'E') throw streamFailure(source.failure(frame));
      else if (frame[0] !== COPY_DATA) continue;
      else if (frame[HEAD_BYTES] === KEEPALIVE) {
        if (!open) this.position = advanced(this.position, readLsnBE(frame, HEAD_BYTES + 1), limit.lsn);
      } else
        switch (String.fromCharCode(frame[PAYLOAD]!)) {
          case 'B': {
            const commit = readLsnBE(frame, PAYLOAD + 1);
            this.position = advanced(this.position, commit, limit.lsn);
            if (commit >= limit.lsn || limit.admits?.(frame.readUInt32BE(PAYLOAD + 17)) === false) {
              this.held = frame;
              await send();
              return { isReached: true, end };
            }
            open = { begin: frame, lsn: commit, isSent: false };
            break;
          }
          case 'C':
            this.advance(readLsnBE(frame, PAYLOAD + 10));
            this.committedAtMs = Number(frame.readBigInt64BE(PAYLOAD + 18) / 1000n) + PG_EPOCH_MS;
            if (open!.isSent) {
              out.push(frame);
              end = readLsnBE(frame, PAYLOAD + 10);
              this.transactions++;
              this.lastCommit = { end, message: frame.subarray(PAYLOAD), table: lastTable };
            }
            open = null;
            break;
          case 'R': {
            const table = tables.get(frame.readUInt32BE(PAYLOAD + 1));
            if (table) out.push(asNamed(frame, table));
            break;
          }
          case 'I':
          case 'U':
          case 'D': {
            const oid = frame.readUInt32BE(PAYLOAD + 1);
            if (tables.has(oid)) change(frame, [oid]);
            break;
          }
          case 'T': {
            const oids = truncated(frame).filter((oid) => tables.has(oid));
            if (oids.length > 0) change(truncation(frame, oids), oids);
            break;
          }
          case 'Y': // a type's name, which the worker does not use
          case 'O': // the origin of a transaction that the source has itself received
            break;
          default:
            throw new DbError('NET_PG_PROTOCOL', `the source has sent an unknown message ${frame[PAYLOAD]}`);
        }
    }
    await send();
    return { isReached: this.position >= limit.lsn, end };
  }
}

/** The follower answers it by copying the table again. */
function ofTable(oid: number, why: string): DbError {
  return new DbError('FOLLOW_STALLED', `the stream does not continue a table: ${why}`, {
    details: { table: oid },
  });
}

function streamFailure(err: DbError): DbError {
  const oid = isUndefined(err) ? /\b\w+_[0-9a-f]{12}_(\d+)\b/.exec(err.message)?.[1] : undefined;
  return oid === undefined ? err : ofTable(Number(oid), err.message);
}

/**
 * A Relation message with the table's present name. The worker goes by names, and the table may have had another one for
 * a moment. Throws FOLLOW_STALLED if its columns were different for a moment.
 */
function asNamed(frame: Buffer, { oid, name, sentName, sentColumns }: Relation): Buffer {
  const afterString = (at: number): number => frame.indexOf(0, at) + 1;
  // The message has its type (1 byte), the oid (4), the schema, the name, the replica identity (1) and a count (2).
  const names = PAYLOAD + 1 + 4;
  const rest = afterString(afterString(names));
  let columns = '';
  let column = rest + 1 + 2;
  while (column < frame.length) {
    // Each column has flags (1), which are not compared, its name, its type (4) and its modifier (4).
    const end = afterString(column + 1) + 4 + 4;
    columns += frame.toString('hex', column + 1, end);
    column = end;
  }
  if (columns !== sentColumns) throw ofTable(oid, `the columns of ${name} were changed, and changed back`);
  return message('d', frame.subarray(HEAD_BYTES, names), Buffer.from(sentName, 'hex'), frame.subarray(rest));
}

const truncated = (frame: Buffer): number[] =>
  Array.from({ length: frame.readUInt32BE(PAYLOAD + 1) }, (_, i) => frame.readUInt32BE(PAYLOAD + 6 + 4 * i));

/** A Truncate message for these tables. It has no RESTART IDENTITY, which would put sequences behind later rows. */
const truncation = (frame: Buffer, oids: readonly number[]): Buffer =>
  message(
    'd',
    frame.subarray(HEAD_BYTES, PAYLOAD + 1),
    int32(oids.length),
    Buffer.alloc(1),
    ...oids.map(int32),
  );
