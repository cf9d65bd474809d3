/**
 * Runs the statements of an HTTP request, and writes their results as JSON. Each row becomes text as it
 * arrives, so a result takes about its own size in memory, and is refused as soon as it is too large.
 */
import type pg from 'pg';
import type { Refusal } from '../../pgwire/startup.js';
import { errorPieces, refused } from './errors.js';
import { SMALL_BYTES, type Reservation } from './limits.js';
import type { Statement, Work } from './request.js';
import { rowPieces, type RowForm } from './rows.js';
import { CONNECTION_LOST, type ServerSession } from './server-session.js';

const UNKNOWN_OUTCOME = 'Its changes may have been committed.';
const ROLLED_BACK = 'The transaction was rolled back.';
const NO_COPY: Refusal = {
  sqlstate: '0A000',
  message: 'COPY TO STDOUT is not supported over HTTP',
  hint: 'Use SELECT, or a WebSocket.',
};
/** The characters of an error that are quoted when the whole is too large. */
const EXCERPT_LENGTH = 200;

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

/** Returns the body of the answer, or throws the first error. The caller must then end the session. */
export function runWork(session: ServerSession, work: Work, memory: Reservation): Promise<Buffer> {
  return new Execution(session, work, memory).run();
}

class Execution {
  private readonly output = new Output();
  /** What pg has buffered of a message that is not complete yet. One value may have a gigabyte. */
  private unparsed = 0;
  /** The answer has no place for notices, but they count for its size. */
  private noticeBytes = 0;
  /** The number of the first statement that has ended the request's transaction. */
  private endedBy: number | null = null;
  /** The present statement returns rows in a transaction block, so it commits nothing. */
  private cannotCommit = false;
  private isRefused = false;

  constructor(
    private readonly session: ServerSession,
    private readonly work: Work,
    private readonly memory: Reservation,
  ) {
    session.intercept = (chunk) => {
      this.unparsed += chunk.length;
      return this.fits();
    };
    session.client.on('notice', ({ length }) => {
      this.noticeBytes += length;
      this.add('');
    });
    session.client.connection.on('copyOutResponse', () => this.refuse(NO_COPY, true));
  }

  async run(): Promise<Buffer> {
    const { session } = this;
    const { statements, isBatch, begin } = this.work;
    try {
      if (begin !== null) await session.client.query(begin);
      if (isBatch) this.add('{"results":[');
      for (const [i, statement] of statements.entries()) {
        if (i > 0) this.add(',');
        const command = await this.execute(statement);
        // After COMMIT AND CHAIN, the session is in a transaction again.
        if (isBatch && (command === 'COMMIT' || !session.isInTransaction)) this.endedBy ??= i + 1;
      }
      if (isBatch) this.add(']}');
      if (begin !== null && session.isInTransaction) await session.client.query('commit');
      if (this.isRefused) throw new Error('the session has ended');
      return this.output.whole();
    } catch (cause) {
      const err = this.withinLimit(session.explain(cause));
      if (err.code === CONNECTION_LOST) err.hint ??= `The request was not repeated. ${UNKNOWN_OUTCOME}`;
      if (this.endedBy !== null)
        err.hint =
          `Query ${this.endedBy} of the batch ended its transaction, so what ran before the error may have been committed. ${err.hint ?? ''}`.trim();
      throw err;
    }
  }

  private add(text: string): void {
    this.unparsed = 0;
    if (this.isRefused) return;
    this.output.add(text);
    this.fits();
  }

  private fits(): boolean {
    const refusal = this.memory.hold(this.output.bytes + this.noticeBytes + this.unparsed);
    if (refusal) this.refuse(refusal, this.cannotCommit);
    return refusal === null;
  }

  private refuse(refusal: Refusal, isRolledBack: boolean): void {
    this.isRefused = true;
    const outcome = this.endedBy !== null ? '' : `${isRolledBack ? ROLLED_BACK : UNKNOWN_OUTCOME} `;
    void this.session.leave(refused({ ...refusal, hint: outcome + refusal.hint }));
  }

  /** An error takes the place of the result, and has the same limit. */
  private withinLimit(err: pg.DatabaseError): pg.DatabaseError {
    let bytes = 0;
    for (const piece of errorPieces(err)) {
      const refusal = this.memory.hold((bytes += Buffer.byteLength(piece)));
      if (refusal === null) continue;
      // The copy lets go of the long text, which a slice would keep.
      const excerpt = Buffer.from(err.message.slice(0, EXCERPT_LENGTH)).toString();
      const detail = `The query has failed with SQLSTATE ${err.code}, and this message begins: ${excerpt}`;
      return Object.assign(refused(refusal), { detail });
    }
    return err;
  }

  /**
   * Returns the statement's command. It uses the extended protocol, which allows only one statement. Sync commits,
   * so it is sent only when the whole result has been accepted. pg calls the handlers.
   */
  private execute({ query, params, arrayMode }: Statement): Promise<string | null> {
    const { session } = this;
    const { isRawText } = this.work;
    return new Promise((resolve, reject) => {
      let form: RowForm = { fields: [], arrayMode, isRawText };
      let command: string | null = null;
      let separator = '';
      const complete = (tag: string, connection: pg.Connection): void => {
        const count = / (\d+)$/.exec(tag)?.[1];
        command = tag.split(' ')[0] || null;
        const rowCount = count === undefined ? null : Number(count);
        const rest = { fields: form.fields, command, rowCount, rowAsArray: arrayMode };
        this.add(`],${JSON.stringify(rest).slice(1)}`);
        this.cannotCommit = false;
        if (session.isOpen) connection.sync();
      };
      this.add('{"rows":[');
      const handlers = {
        submit: (connection: pg.Connection): void => {
          connection.stream.cork();
          connection.parse({ text: query, name: '', types: [] }, true);
          connection.bind({ values: params as string[] }, true);
          connection.describe({ type: 'P' }, true);
          connection.execute({}, true);
          connection.flush();
          connection.stream.uncork();
        },
        handleRowDescription: ({ fields }: Pick<RowForm, 'fields'>): void => {
          form = { ...form, fields };
          this.cannotCommit = session.isInTransaction;
        },
        handleDataRow: (row: { length: number; fields: (string | null)[] }): void => {
          if (arrayMode && isRawText && row.length <= SMALL_BYTES)
            this.add(separator + JSON.stringify(row.fields));
          else {
            this.add(separator);
            for (const piece of rowPieces(row.fields, form)) {
              if (this.isRefused) break;
              this.add(piece);
            }
          }
          separator = ',';
        },
        handleCommandComplete: ({ text }: { text: string }, connection: pg.Connection) =>
          complete(text, connection),
        handleEmptyQuery: (connection: pg.Connection) => complete('', connection),
        handleCopyInResponse: (connection: { sendCopyFail(reason: string): void }) =>
          connection.sendCopyFail('there is no input over HTTP'),
        handleCopyData: () => undefined, // the session is ending
        handleError: reject,
        handleReadyForQuery: () => resolve(command),
      };
      session.client.query(handlers);
    });
  }
}
