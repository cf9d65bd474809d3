/**
 * Runs the statements of an HTTP request, and writes their results as JSON. Each row becomes text as it
 * arrives, so a result takes about its own size in memory, and is given up as soon as it is too large.
 */
import type pg from 'pg';
import type { Refusal } from '../../pgwire/startup.js';
import { refused } from './errors.js';
import { SMALL_BYTES, type Share } from './limits.js';
import type { Statement, Work } from './request.js';
import { CONNECTION_LOST, type ServerSession } from './server-session.js';

const UNKNOWN_OUTCOME = 'Its changes may have been committed.';

/** The JSON text so far. */
class Output {
  bytes = 0;
  private readonly chunks: Buffer[] = [];
  private text = '';

  add(text: string): void {
    this.bytes += Buffer.byteLength(text);
    this.text += text;
    if (this.text.length < SMALL_BYTES) return;
    this.chunks.push(Buffer.from(this.text));
    this.text = '';
  }

  whole(): Buffer {
    return Buffer.concat([...this.chunks, Buffer.from(this.text)]);
  }
}

/** Returns the body of the answer. Throws the first error; the caller then ends the transaction. */
export async function runWork(session: ServerSession, work: Work, share: Share): Promise<Buffer> {
  const { statements, begin } = work;
  const output = new Output();
  /** What pg has buffered of a message that is not complete yet. One value may have a gigabyte. */
  let unparsed = 0;
  const giveUp = (refusal: Refusal): void => {
    const outcome = begin === null ? UNKNOWN_OUTCOME : 'The transaction was rolled back.';
    void session.leave(refused({ ...refusal, hint: `${outcome} ${refusal.hint}` }));
  };
  const fits = (): boolean => {
    const refusal = share.hold(output.bytes + unparsed);
    if (refusal) giveUp(refusal);
    return refusal === null;
  };
  const onParsed = (): void => void (unparsed = 0);
  const add = (text: string): void => {
    onParsed();
    if (!session.isOpen) return;
    output.add(text);
    fits();
  };
  session.intercept = (chunk) => {
    unparsed += chunk.length;
    return fits();
  };
  session.client.on('notice', onParsed);
  try {
    if (begin !== null) {
      await session.client.query(begin);
      add('{"results":[');
    }
    for (const [i, statement] of statements.entries()) {
      if (i > 0) add(',');
      await run(session, statement, add);
    }
    if (begin !== null) {
      add(']}');
      await session.client.query('commit');
    }
    return output.whole();
  } catch (cause) {
    const err = session.explain(cause);
    if (err.code === CONNECTION_LOST) err.hint ??= `The request was not repeated. ${UNKNOWN_OUTCOME}`;
    throw err;
  } finally {
    session.client.off('notice', onParsed);
    if (session.isOpen) session.intercept = () => true;
  }
}

/** A large row as JSON, which may be six times as long. A surrogate pair that is cut becomes two valid escapes. */
function* piecesOf(values: readonly (string | null)[], separator: string): Generator<string> {
  yield `${separator}[`;
  for (const [i, value] of values.entries()) {
    if (i > 0) yield ',';
    yield value === null ? 'null' : '"';
    if (value === null) continue;
    for (let at = 0; at < value.length; at += SMALL_BYTES)
      yield JSON.stringify(value.slice(at, at + SMALL_BYTES)).slice(1, -1);
    yield '"';
  }
  yield ']';
}

/** Uses the extended protocol, which allows only one statement. pg calls the handlers. */
function run(
  session: ServerSession,
  { query, params }: Statement,
  add: (text: string) => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let fields: readonly object[] = [];
    let tag = '';
    let separator = '';
    add('{"rows":[');
    const handlers = {
      submit: (connection: pg.Connection): void => {
        connection.stream.cork();
        connection.parse({ text: query, name: '', types: [] }, true);
        connection.bind({ values: params as string[] }, true);
        connection.describe({ type: 'P' }, true);
        connection.execute({}, true);
        connection.sync();
        connection.stream.uncork();
      },
      handleRowDescription: (description: { fields: object[] }) => ({ fields } = description),
      handleDataRow: (row: { length: number; fields: (string | null)[] }): void => {
        if (row.length <= SMALL_BYTES) add(separator + JSON.stringify(row.fields));
        else
          for (const piece of piecesOf(row.fields, separator)) {
            if (!session.isOpen) break;
            add(piece);
          }
        separator = ',';
      },
      handleCommandComplete: ({ text }: { text: string }) => (tag = text),
      handleEmptyQuery: () => undefined,
      handleCopyInResponse: (connection: pg.Connection & { sendCopyFail(reason: string): void }): void => {
        connection.sendCopyFail('there is no input over HTTP');
        connection.sync(); // the server has ignored the first one
      },
      handleCopyData: () => undefined,
      handleError: reject,
      handleReadyForQuery: (): void => {
        const count = / (\d+)$/.exec(tag)?.[1];
        const command = tag.split(' ')[0] || null;
        const rest = {
          fields,
          command,
          rowCount: count === undefined ? null : Number(count),
          rowAsArray: true,
        };
        add(`],${JSON.stringify(rest).slice(1)}`);
        if (session.isOpen) resolve();
        else reject(new Error('the session has ended'));
      },
    };
    session.client.query(handlers);
  });
}
