/** Runs statements, and pipes COPY from one server to another. */
import { DbError } from '../../base/errors.js';
import { majorOf, type Major } from '../../engine/majors.js';
import type { ServerMessage } from '../../pgwire/client/server-message.js';
import type { Wire } from '../../pgwire/client/wire.js';
import type { Field, TextRow } from '../../pgwire/client/wire-types.js';

/** Size of the pieces in which rows are passed on. */
const PIECE_BYTES = 64 * 1024;

const TYPE_OIDS = { bool: 16, int4: 23, oid: 26 };

/** Returns the rows of the last statement. Throws SQL_FAILED, with PostgreSQL's message. */
export async function sql(wire: Wire, text: string): Promise<TextRow[]> {
  return (await resultOf(wire, text)).rows;
}

/** Like sql(), with rows as the pg package returns them: objects, with booleans and numbers. */
export async function objectsFrom<Row>(wire: Wire, text: string): Promise<Row[]> {
  const { fields, rows } = await resultOf(wire, text);
  const typed = (value: string | null, type: number): unknown => {
    if (value !== null && type === TYPE_OIDS.bool) return value === 't';
    return value !== null && (type === TYPE_OIDS.int4 || type === TYPE_OIDS.oid) ? Number(value) : value;
  };
  return rows.map(
    (row) =>
      Object.fromEntries(fields.map(({ name, dataTypeID }, i) => [name, typed(row[i]!, dataTypeID)])) as Row,
  );
}

async function resultOf(wire: Wire, text: string): Promise<{ fields: Field[]; rows: TextRow[] }> {
  wire.query(text);
  let result: { fields: Field[]; rows: TextRow[] } = { fields: [], rows: [] };
  let error: DbError | null = null;
  for (let event = await wire.next(); event; event = await wire.next()) {
    if (event.kind === 'tuples') result = event;
    else if (event.kind === 'error') error ??= failed(event.error);
    else if (event.kind === 'lost') error ??= lost();
  }
  if (error) throw error;
  return result;
}

/** The server's own version: after an upgrade or its undoing, an earlier moment has another one than its branch. */
export async function serverMajor(wire: Wire): Promise<Major> {
  const [row] = await sql(wire, 'show server_version_num');
  return majorOf({ postgresMajor: Math.floor(Number(row![0]) / 10_000) });
}

/**
 * Makes the session exchange text as it is stored. A name in a shared catalog has the encoding of the database in which it
 * was made, and a login needs those very bytes.
 */
export async function stopConverting(wire: Wire): Promise<void> {
  await sql(wire, `set client_encoding = 'SQL_ASCII'`);
}

/**
 * Pipes the output of `copyTo` into `copyFrom`, at the pace of the slower server. Returns the number of rows.
 * Throws SQL_FAILED; if both sides fail, with the receiver's error.
 */
export async function copyBetween(from: Wire, copyTo: string, to: Wire, copyFrom: string): Promise<number> {
  to.query(copyFrom);
  const ready = await nextResult(to);
  if (ready?.kind !== 'copy-in') throw await endOf(to, ready);
  from.query(copyTo);
  let error: DbError | null = null;
  let isCancelled = false;
  let piece: Buffer[] = [];
  let size = 0;
  const send = async (): Promise<void> => {
    // After an error the receiver would only throw the rest away.
    if (size > 0 && to.isBusy) await to.copyData(Buffer.concat(piece));
    piece = [];
    size = 0;
  };
  for (let event = await from.next(); event; event = await from.next()) {
    if (event.kind === 'copy-data') {
      piece.push(event.chunk);
      size += event.chunk.length;
      if (size >= PIECE_BYTES) await send();
      if (to.isBusy || isCancelled) continue;
      isCancelled = true;
      from.cancel();
    } else if (event.kind === 'error') error ??= failed(event.error);
    else if (event.kind === 'lost') error ??= lost();
  }
  await send();
  if (to.isBusy) to.endCopy(error === null ? null : 'the other server failed');
  const end = await nextResult(to);
  if (end?.kind === 'command') {
    while (await to.next());
    return Number(/^COPY (\d+)$/.exec(end.tag)?.[1] ?? 0);
  }
  const why = await endOf(to, end);
  throw isCancelled ? why : (error ?? why);
}

type Event = Awaited<ReturnType<Wire['next']>>;

/**
 * Skips notices, which may arrive at any time: about a truncated name, or from a function in a constraint.
 */
async function nextResult(wire: Wire): Promise<Event> {
  let event = await wire.next();
  while (event?.kind === 'notice') event = await wire.next();
  return event;
}

/** Returns the error that prevented or ended a COPY. */
async function endOf(wire: Wire, first: Event): Promise<DbError> {
  let error: DbError | null = null;
  for (let event = first; event; event = await wire.next())
    if (event.kind === 'error') error ??= failed(event.error);
  return error ?? lost();
}

function failed({ severity = 'ERROR', message = '', detail, hint }: ServerMessage): DbError {
  const lines = [`${severity}:  ${message}`, ...(detail ? [`DETAIL:  ${detail}`] : [])];
  return new DbError('SQL_FAILED', lines.join('\n'), { ...(hint && { hint }) });
}

function lost(): DbError {
  return new DbError('SQL_FAILED', 'the connection to the server was lost');
}
