/**
 * Answers the control requests of a trace: start, take and stop. A compute records one trace at a time. A trace whose
 * command has gone ends by itself.
 */
import { randomUUID } from 'node:crypto';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { ownRelease } from '../../base/package-root.js';
import { traceOptions } from '../../engine/trace/options.js';
import type { TraceBatch } from '../../engine/trace/types.js';
import { Recorder, type RecorderParts } from './recorder.js';
import type { Tracing } from './tracing.js';

/** The events in one answer, which must fit into a message that a storage node relays. */
const BATCH_EVENTS = 1000;
const ABANDONED_MS = 30_000;
/** A command takes events ten times a second, so after this silence another may replace it. */
const REPLACEABLE_MS = 3000;

export interface TraceParts extends RecorderParts {
  readonly config: { readonly name: string; readonly volumeId: string };
  readonly tracing: Tracing;
  readonly log: Logger;
}

interface Session {
  readonly id: string;
  readonly recorder: Recorder;
  readonly abandoned: NodeJS.Timeout;
  heardMs: number;
  ending: Promise<void> | null;
}

export class TraceService {
  private session: Session | null = null;

  constructor(private readonly parts: TraceParts) {}

  /** Throws USAGE_TRACE, TRACE_BUSY, TRACE_ENDED, USAGE_NO_ROUTE. */
  async answer(action: string, query: URLSearchParams): Promise<object> {
    if (action === 'start')
      return { id: await this.start(Number(query.get('sample')), Number(query.get('limit'))) };
    if (action !== 'take' && action !== 'stop')
      throw new DbError('USAGE_NO_ROUTE', 'a trace has no such request');
    const { session } = this;
    if (session?.id !== query.get('id'))
      throw new DbError('TRACE_ENDED', `compute "${this.parts.config.name}" has ended the trace`, {
        hint: `That happens when it restarts, or when no events are collected for ${ABANDONED_MS / 1000} seconds.`,
      });
    session.heardMs = performance.now();
    session.abandoned.refresh();
    if (action === 'stop') void this.end(session);
    return this.take(session);
  }

  private async start(sample: number, limit: number): Promise<string> {
    const options = traceOptions({ sample, limit });
    const { tracing, config, log } = this.parts;
    if (this.session && performance.now() - this.session.heardMs < REPLACEABLE_MS)
      throw new DbError('TRACE_BUSY', `compute "${config.name}" is already recording a trace`, {
        reaction: 'usage',
        hint: `Wait until that one has ended. If its command was killed, that takes ${REPLACEABLE_MS / 1000} seconds.`,
      });
    const before = this.session && this.remove(this.session);
    const session: Session = {
      id: randomUUID(),
      recorder: new Recorder(this.parts, options, () => void this.end(session)),
      abandoned: setTimeout(() => void this.remove(session), ABANDONED_MS).unref(),
      heardMs: performance.now(),
      ending: null,
    };
    this.session = session;
    try {
      await before;
      session.recorder.begin();
      tracing.record(session.recorder);
    } catch (err) {
      await this.remove(session);
      throw err;
    }
    log.info(options, 'recording a trace');
    return session.id;
  }

  private async take(session: Session): Promise<TraceBatch> {
    const { recorder, ending } = session;
    await ending;
    const events = recorder.take(BATCH_EVENTS);
    const { sample, lost, durationMs, hasMore } = recorder;
    const isOver = ending !== null && !hasMore;
    if (isOver) await this.remove(session);
    const { name: compute, volumeId } = this.parts.config;
    const header = { compute, volumeId, openaurora: ownRelease(), durationMs, sample, lost };
    return { ...header, notes: [...recorder.notes], events, hasMore, isOver };
  }

  private remove(session: Session): Promise<void> {
    clearTimeout(session.abandoned);
    if (this.session === session) this.session = null;
    return this.end(session);
  }

  /** Collects the last records, and stops recording. Never rejects. */
  private end(session: Session): Promise<void> {
    const { tracing, log } = this.parts;
    const { recorder } = session;
    // It begins later, because the limit is reached while records are being delivered.
    return (session.ending ??= Promise.resolve().then(async () => {
      try {
        await tracing.library?.drain();
        if (tracing.recorder === recorder) tracing.record(null);
      } catch (err) {
        log.warn({ err: errorMessage(err) }, 'could not tell PostgreSQL that the trace has ended');
      }
      await recorder.end();
    }));
  }
}
