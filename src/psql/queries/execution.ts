/** The execution of one query: sends it, and shows, stores or runs what comes back. */
import { copiesIn, copyIn, skipCopyData } from './copy-data.js';
import { errnoWords } from '../../base/errors.js';
import type { Sink } from '../io.js';
import type { LineSource } from '../line-source.js';
import { htmlEscape } from '../print/markup.js';
import { resultTable } from '../print/result.js';
import type { PrintOptions, TableContent } from '../print/types.js';
import { serverGone } from '../reconnect.js';
import { EXIT_LOST, PsqlExit, type SendRequest, type Session, type CrosstabArguments } from '../session.js';
import type { Field, QueryEvent, TextRow } from '../../pgwire/client/wire-types.js';
import type { Command, Wire } from '../../pgwire/client/wire.js';

export interface SendOptions {
  /** \copy: where the data comes from or goes to, instead of the script or \o. */
  copySource?: LineSource;
  copySink?: Sink;
  /** \copy: how often the server may ask for data, which is otherwise read from the query's text. */
  copiesIn?: number;
  /** \watch: print options with its title, and rows without which it stops. */
  watch?: { options: PrintOptions; minRows: number };
}

/** An event that is a result rather than a notice. */
type Outcome = Exclude<QueryEvent, { kind: 'notice' }>;

/** The execution of one query string. */
export class Execution {
  elapsedMs = 0;
  savepointGone = false;
  tooFewRows = false;
  private success = true;
  private fileSink: Sink | null = null;
  private started = 0;
  private readsPipeline = false;
  /** The query's COPY FROM STDIN that have not asked for their data yet. */
  private copiesLeft = 0;
  /** FETCH_COUNT, for the first answer read of a pipeline, and what that gives. */
  private portion = 0;
  private pieces: Outcome[] = [];
  /**
   * The connection that the query is sent to; the session may have another, or none, by the time it is over.
   */
  private readonly wire: Wire;

  constructor(
    private readonly session: Session,
    private readonly query: string,
    private readonly request: SendRequest,
    private readonly options: SendOptions,
    /** Sends another query, with all that goes with one: \gexec's. */
    private readonly sendNext: (query: string) => Promise<boolean>,
  ) {
    this.wire = session.wire!;
  }

  async run(): Promise<boolean> {
    const { session, request, options } = this;
    const portions =
      session.settings.fetchCount > 0 &&
      session.settings.showAllResults &&
      !request.gexec &&
      !request.crosstab &&
      request.gsetPrefix === null &&
      !options.watch;
    this.started = performance.now();
    const sent = this.submit(portions ? session.settings.fetchCount : 0);
    if (sent !== 'answers') {
      session.pipeline.publish(session.variables);
      return sent === 'queued';
    }
    // These requests come with the previous query's text, which is not sent and has had its data.
    if (request.send.kind !== 'close' && request.send.kind !== 'pipeline')
      this.copiesLeft = options.copiesIn ?? copiesIn(this.query, session.standardStrings);
    try {
      let current = await this.nextOutcome();
      if (options.watch && options.watch.minRows > 0)
        this.tooFewRows = current?.kind !== 'tuples' || current.rows.length < options.watch.minRows;
      while (current) current = await this.handle(current);
      if (session.wire) await skipCopyData(session, options.copySource ?? null, this.copiesLeft);
      session.pipeline.publish(session.variables);
    } finally {
      if (this.fileSink) await session.closeSink(this.fileSink);
    }
    return this.success && !session.cancelPressed;
  }

  /** Sends what is asked for; in a pipeline the answers may come later. */
  private submit(portion: number): 'answers' | 'queued' | 'refused' {
    const { session, wire } = this;
    const mode = this.request.send;
    if (mode.kind === 'pipeline') {
      const problem = session.pipeline.step(wire, mode.step);
      if (problem !== null) {
        session.info(problem);
        return 'refused';
      }
    } else {
      wire.send(this.command(), portion);
      if (wire.pipeline !== 'off') session.pipeline.count();
    }
    this.readsPipeline = session.pipeline.hasRequests;
    if (this.readsPipeline) this.portion = portion;
    return wire.pipeline === 'off' || this.readsPipeline ? 'answers' : 'queued';
  }

  private command(): Command {
    const { query: text, wire } = this;
    const mode = this.request.send;
    if (mode.kind === 'pipeline' || mode.kind === 'plain')
      return wire.pipeline === 'off' ? { kind: 'query', text } : { kind: 'parameters', text, values: [] };
    return mode.kind === 'parameters' || mode.kind === 'prepare' ? { ...mode, text } : mode;
  }

  /** \gdesc: names and types of the columns that the query would return. */
  async describe(): Promise<boolean> {
    const { session } = this;
    this.started = performance.now();
    this.wire.send({ kind: 'describe', text: this.query });
    let fields: Field[] = [];
    for (let event = await this.nextOutcome(); event; event = await this.nextOutcome()) {
      if (event.kind === 'description') fields = event.fields;
      else await this.fail(event);
    }
    if (!this.success) return false;
    if (fields.length === 0) {
      session.queryOut.write('The command has no result, or the result has no columns.\n');
      return true;
    }
    const quote = (text: string): string => session.client!.escapeLiteral(text);
    const values = fields.map(
      (f) => `(${quote(f.name)}, '${f.dataTypeID}'::pg_catalog.oid, ${f.dataTypeModifier})`,
    );
    this.wire.query(
      `SELECT name AS "Column", pg_catalog.format_type(tp, tpm) AS "Type"\nFROM (VALUES ${values.join(',')}) s(name, tp, tpm)`,
    );
    for (let event = await this.nextOutcome(); event;) event = await this.handle(event);
    return this.success;
  }

  /** The next result; notices are shown as they come. */
  private async nextOutcome(): Promise<Outcome | null> {
    const { session, wire } = this;
    const piece = this.pieces.shift();
    if (piece) return piece;
    for (;;) {
      const event = this.readsPipeline ? await session.pipeline.next(wire) : await wire.next();
      this.elapsedMs = performance.now() - this.started;
      if (event?.kind !== 'notice') return event && this.portion > 0 ? this.inPortions(event) : event;
      session.serverMessage(event.notice, this.query, false);
    }
  }

  /** An answer of a pipeline has come as a whole. */
  private inPortions(event: Outcome): Outcome {
    const { portion } = this;
    this.portion = 0;
    if (event.kind === 'tuples') {
      let at = 0;
      for (; at + portion <= event.rows.length; at += portion)
        this.pieces.push({ kind: 'rows', fields: event.fields, rows: event.rows.slice(at, at + portion) });
      this.pieces.push({ ...event, rows: event.rows.slice(at), pieces: [] });
      return this.pieces.shift()!;
    }
    const isQuery =
      event.kind !== 'sync' && event.kind !== 'aborted' && (event.kind !== 'command' || event.tag !== '');
    if (!isQuery) this.session.warning('fetching results in chunked mode failed');
    return event;
  }

  /** Shows one result and returns the next, which is read first: its notices stand before this one's rows. */
  private async handle(outcome: Outcome): Promise<Outcome | null> {
    const { session } = this;
    let current: Outcome | null = outcome;
    if (current.kind === 'error' || current.kind === 'aborted' || current.kind === 'lost') {
      await this.fail(current);
      return this.nextOutcome();
    }
    if (current.kind === 'copy-both') {
      session.error('unexpected PQresultStatus: 8');
      await this.fail(current);
      while (await this.nextOutcome()); // drains the events that were under way when the stream was ended
      return null;
    }
    if (current.kind === 'sync') this.success = true; // commands after a sync succeed or fail on their own
    if (current.kind === 'copy-in' || current.kind === 'copy-out') {
      if (this.readsPipeline) {
        session.info('COPY in a pipeline is not supported, aborting connection');
        throw new PsqlExit(EXIT_LOST);
      }
      current = current.kind === 'copy-in' ? await this.copyIn(current.binary) : await this.copyOut();
      if (current === null) this.setResultVariables('');
    } else if (current.kind === 'rows') current = await this.portions(current);
    if (current?.kind === 'error' || current?.kind === 'lost') return current;
    const next = await this.nextOutcome();
    if (current) await this.show(current, next === null);
    return next;
  }

  private async show(current: Outcome, isLast: boolean): Promise<void> {
    const { session, request } = this;
    const shown = isLast || session.settings.showAllResults;
    if (current.kind === 'tuples' || current.kind === 'command') {
      this.savepointGone ||= /^(COMMIT|SAVEPOINT|RELEASE|ROLLBACK)$/.test(current.tag);
      if (current.kind === 'tuples' && this.success) {
        if (isLast && request.gsetPrefix !== null) this.success = this.store(current.fields, current.rows);
        else if (isLast && request.gexec) this.success = await this.execute(current.rows);
        else if (isLast && request.crosstab)
          this.success = await this.printCrosstab(current, request.crosstab);
        else if (shown) await this.printRows(current);
      }
      if (shown && this.success) this.printStatus(current.tag, current.kind === 'tuples');
    }
    if (isLast && !this.options.watch) {
      if (current.kind === 'tuples' || current.kind === 'command') this.setResultVariables(current.tag);
      else this.setResultVariables('');
    }
  }

  private async printRows(result: Outcome & { kind: 'tuples' }): Promise<void> {
    const { session } = this;
    const options = this.options.watch?.options ?? session.print;
    const sink = await this.resultSink();
    if (!sink) return;
    const { fields, pieces = [] } = result;
    if (pieces.length < 2 || fields.length === 0 || !session.printsRowByRow(options, sink))
      return this.print(resultTable(fields, result.rows, options), options, sink);
    let priorRows = 0;
    for (const [i, piece] of pieces.entries()) {
      const table = resultTable(fields, piece(), options);
      await this.print(
        { ...table, isStart: i === 0, isEnd: i === pieces.length - 1, priorRows },
        options,
        sink,
      );
      priorRows += table.rows.length;
    }
  }

  private async printCrosstab(
    { fields, rows }: { fields: Field[]; rows: TextRow[] },
    args: CrosstabArguments,
  ): Promise<boolean> {
    const { crosstab } = await import('./crosstab.js');
    const table = crosstab(this.session, fields, rows, args);
    const sink = table && (await this.resultSink());
    if (sink) await this.print(table, this.session.print, sink);
    return sink !== null && this.success;
  }

  /** Prints a table, or a part of one, unless an earlier part has failed. */
  private async print(table: TableContent, options: PrintOptions, sink: Sink): Promise<void> {
    if (!this.success) return;
    await this.session.printTable(table, options, sink);
    if (sink.failure) this.success = false;
  }

  /** A large result in portions (FETCH_COUNT): each is laid out on its own. */
  private async portions(first: Outcome & { kind: 'rows' }): Promise<Outcome | null> {
    const { session } = this;
    const sink = await this.resultSink();
    let priorRows = 0;
    let portion: Outcome | null = first;
    for (; portion?.kind === 'rows'; portion = await this.nextOutcome()) {
      const table = resultTable(portion.fields, portion.rows, session.print);
      if (sink)
        await this.print(
          { ...table, isStart: priorRows === 0, isEnd: false, priorRows },
          session.print,
          sink,
        );
      priorRows += portion.rows.length;
    }
    if (portion?.kind !== 'tuples') return portion; // an error in the middle
    const table = resultTable(portion.fields, portion.rows, session.print);
    if (sink) {
      if (portion.rows.length > 0)
        await this.print({ ...table, isStart: false, isEnd: false, priorRows }, session.print, sink);
      priorRows += portion.rows.length;
      await this.print({ ...table, rows: [], isStart: false, priorRows }, session.print, sink);
    }
    this.printStatus(portion.tag, true);
    this.setResultVariables(portion.tag, priorRows);
    return null;
  }

  /** \g's file, opened at the first need, or \o's. */
  private resultSink(): Promise<Sink | null> {
    const { target } = this.request;
    if (target === null) return Promise.resolve(this.session.queryOut);
    this.fileSink ??= this.session.openOutput(target);
    if (!this.fileSink) this.success = false;
    return Promise.resolve(this.fileSink);
  }

  private async copyOut(): Promise<Outcome | null> {
    const { session, options } = this;
    const sink = options.copySink ?? (await this.resultSink());
    let hasFailed = false;
    let event = await this.nextOutcome();
    for (; event?.kind === 'copy-data' || event?.kind === 'copy-done'; event = await this.nextOutcome()) {
      if (event.kind === 'copy-done' || !sink || hasFailed) continue;
      sink.write(event.chunk);
      await sink.drained();
      hasFailed = sink.failure !== null;
      if (hasFailed) session.error(`could not write COPY data: ${errnoWords(sink.failure)}`);
    }
    if (hasFailed) this.success = false;
    // The status would get mixed with the data when both go to the same place.
    return event?.kind === 'command' && sink === session.queryOut ? null : event;
  }

  private async copyIn(binary: boolean): Promise<Outcome | null> {
    // Otherwise a server could make us send it the rest of the script.
    if (this.copiesLeft-- === 0) {
      this.session.info('unexpected COPY_IN result, aborting connection');
      throw new PsqlExit(EXIT_LOST);
    }
    const ok = await copyIn(this.session, this.wire, this.options.copySource ?? null, binary);
    const event = await this.nextOutcome();
    if (!ok) this.success = false;
    return event;
  }

  private async fail(event: Outcome): Promise<void> {
    const { session } = this;
    this.success = false;
    if (event.kind === 'error') {
      session.serverMessage(event.error, this.query, true);
      session.lastError = { message: event.error, query: this.query };
    } else if (event.kind !== 'lost' && event.kind !== 'aborted' && event.kind !== 'copy-both') return;
    if (!this.options.watch) {
      const code = event.kind === 'error' ? (event.error.code ?? '') : '';
      const message = event.kind === 'error' ? (event.error.message ?? '') : '';
      session.variables.set('ERROR', 'true');
      session.variables.set('SQLSTATE', code);
      session.variables.set('ROW_COUNT', '0');
      session.variables.set('LAST_ERROR_SQLSTATE', code);
      session.variables.set('LAST_ERROR_MESSAGE', message);
    }
    if (event.kind === 'aborted') session.info('Pipeline aborted, command did not run');
    if (event.kind === 'lost') await serverGone(session);
  }

  private setResultVariables(tag: string, rowCount?: number): void {
    const { variables } = this.session;
    const count = /^(?:INSERT \d+|SELECT|UPDATE|DELETE|MERGE|FETCH|MOVE|COPY) (\d+)$/.exec(tag)?.[1] ?? '0';
    variables.set('ERROR', 'false');
    variables.set('SQLSTATE', '00000');
    variables.set('ROW_COUNT', String(rowCount ?? count));
  }

  private printStatus(tag: string, isTuples: boolean): void {
    const { session } = this;
    if (isTuples && !/^(INSERT|UPDATE|DELETE|MERGE)/.test(tag)) return;
    if (!session.settings.quiet) {
      const text = session.print.format === 'html' ? `<p>${htmlEscape(tag)}</p>\n` : `${tag}\n`;
      session.queryOut.write(text);
    }
    session.logFile?.write(`${tag}\n`);
    session.variables.set('LASTOID', '0');
  }

  /** \gset: the one row's columns become variables. */
  private store(fields: Field[], rows: TextRow[]): boolean {
    const { session } = this;
    if (rows.length !== 1) {
      session.error(
        rows.length < 1 ? 'no rows returned for \\gset' : 'more than one row returned for \\gset',
      );
      return false;
    }
    for (const [j, field] of fields.entries()) {
      const name = `${this.request.gsetPrefix}${field.name}`;
      if (session.variables.isSpecial(name))
        session.warning(`attempt to \\gset into specially treated variable "${name}" ignored`);
      else if (!session.variables.set(name, rows[0]![j] ?? null)) return false;
    }
    return true;
  }

  /** \gexec: every value is a query. */
  private async execute(rows: TextRow[]): Promise<boolean> {
    const { session } = this;
    let ok = true;
    for (const value of rows.flat()) {
      if (value === null) continue;
      if (session.cancelPressed) break;
      if (session.settings.echo === 'all' && !session.settings.singleStep) session.say(`${value}\n`);
      if (await this.sendNext(value)) continue;
      ok = false;
      if (session.settings.onErrorStop) break;
    }
    return ok;
  }
}
