/** A session with the source or with main: statements, and COPY from one session into another. */
import type net from 'node:net';
import pg from 'pg';
import { DbError, isDbError } from '../../../base/errors.js';
import { connect } from '../../../pgwire/client/connect.js';
import type { ResolvedConnection } from '../../../pgwire/client/options.js';
import { cstring, errorFields, HEAD_BYTES, message, TERMINATE } from '../../../pgwire/frames.js';
import { Channel, COPY_DATA, typeOf, type Row } from '../../../pgwire/channel.js';

const NOT_NULL_VIOLATION = '23502';

export type Side = 'the source' | 'main';

export const { escapeIdentifier: identifier, escapeLiteral: literal } = pg;
export const textArray = (texts: readonly string[]): string => `array[${texts.map(literal).join()}]::text[]`;

/** The SQLSTATE with which a server has refused a statement; null for any other error. */
export function sqlstate(err: unknown): string | null {
  return isDbError(err, 'SQL_FAILED') ? ((err.details?.['sqlstate'] as string | undefined) ?? null) : null;
}

export function isFrom(side: Side, err: unknown): boolean {
  return isDbError(err) && err.details?.['side'] === side;
}

/** Whether a statement has failed because of what it says, and not because of the server's condition. */
export function isRefusal(err: unknown): err is DbError {
  // Extensions raise XX000 for anything, and class 08 for their connections to other servers.
  return isOfStatement(err) && /^(?!40|53|55P03|57|58(?!P01)|XX00[12])/.test(sqlstate(err)!);
}

/** Whether only a statement has failed, and its session continues. */
export const isOfStatement = (err: unknown): err is DbError =>
  isDbError(err, 'SQL_FAILED') && err.details?.['severity'] === 'ERROR';

export const isLockTimeout = (err: unknown): boolean => sqlstate(err) === '55P03';

/** Whether something that the statement names does not exist. */
export const isUndefined = (err: unknown): boolean =>
  /^(?:42P01|42883|42704|42703|3F000|0A000|58P01)$/.test(sqlstate(err) ?? '');

/** Why main has refused a statement. The users of masked branches see it, so it must not quote a row. */
export function reasonOf(err: DbError): string {
  const state = sqlstate(err)!;
  if (state === NOT_NULL_VIOLATION)
    return "a column that is NOT NULL here has nulls. Since PostgreSQL 18 a child table cannot drop its parent's NOT NULL: drop it in the parent too, or fill those rows";
  if (!isUndefined(err) && !state.startsWith('42'))
    return `error ${state}, whose text is in "aurora logs postgresql"`;
  const text = String(err.details!['message']);
  return isUndefined(err) && err.details!['isInFunction'] === true
    ? `${text}. Since PostgreSQL 17, such functions run without a search path: at the source, run ALTER FUNCTION ... SET search_path`
    : text;
}

export class Session {
  private isBusy = false;

  private constructor(
    readonly channel: Channel,
    private readonly side: Side,
  ) {}

  /** Throws PSQL_CONNECT. */
  static async open(target: ResolvedConnection, side: Side): Promise<Session> {
    const onClient = (client: pg.Client): void => void client.on('error', () => undefined); // the channel sees it too
    const { connection } = await connect({ ...target }, { neverPassword: true, onClient });
    const lost = (why: string): DbError =>
      new DbError('NET_PG_LOST', `${side}: ${why}`, { details: { side } });
    return new Session(new Channel(connection.stream as net.Socket, lost), side);
  }

  /** Returns the rows of all statements. Throws SQL_FAILED, NET_PG_LOST. */
  async query(text: string): Promise<Row[]> {
    this.send(text);
    return this.answer('Z');
  }

  /** The first column of the last row. */
  async value(text: string): Promise<string | null> {
    return (await this.query(text)).at(-1)?.[0] ?? null;
  }

  /** The rows of one query, with the types of JSON. */
  async objects<T>(select: string): Promise<T[]> {
    const rows = await this.query(`select to_json(q) from (${select}) q`);
    return rows.map(([json]) => JSON.parse(json!) as T);
  }

  /** After an error, neither session can be used any more. */
  async copy(copyTo: string, receiver: Session, copyFrom: string): Promise<void> {
    receiver.send(copyFrom);
    await receiver.answer('G');
    this.send(copyTo);
    await this.answer('H');
    for (;;) {
      const run = await this.channel.nextRun();
      if (run[0] === COPY_DATA) await receiver.channel.write(run);
      else if (typeOf(run) === 'E') throw this.failure(run);
      else if (typeOf(run) === 'c') break;
      // A receiver that has failed would discard all the rest.
      for (let frame; (frame = receiver.channel.take());)
        if (typeOf(frame) === 'E') throw receiver.failure(frame);
    }
    await this.answer('Z');
    await receiver.channel.write(message('c'));
    await receiver.answer('Z');
  }

  /** Sends START_REPLICATION. From then on the caller reads the channel. */
  async stream(command: string): Promise<void> {
    this.send(command);
    await this.answer('W');
  }

  /** The error in an ErrorResponse. */
  failure(response: Buffer): DbError {
    const fields = errorFields(response.subarray(HEAD_BYTES));
    const details = {
      side: this.side,
      sqlstate: fields.get('C'),
      message: fields.get('M'),
      severity: fields.get('V'),
      isInFunction: fields.has('q'),
    };
    return new DbError('SQL_FAILED', `${this.side}: ${fields.get('M')}`, { details });
  }

  /** Safe to repeat. */
  close(): void {
    if (!this.isBusy) this.channel.post(TERMINATE);
    this.channel.close();
  }

  private send(text: string): void {
    this.isBusy = true;
    this.channel.post(message('Q', cstring(text)));
  }

  private answer(last: string): Promise<Row[]> {
    return this.channel.answer(
      last,
      (response) => this.failure(response),
      (type) => {
        if (type === 'Z') this.isBusy = false;
      },
    );
  }
}
