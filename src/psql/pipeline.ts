/**
 * Pipelines: commands are sent without waiting, and their answers read later, some (\getresults) or
 * all (\endpipeline). The counts follow psql's, as scripts read them in the PIPELINE_ variables.
 */
import type { Variables } from './variables.js';
import type { QueryEvent } from '../pgwire/client/wire-types.js';
import type { Wire } from '../pgwire/client/wire.js';

/** A backslash command's request to a pipeline. */
export type PipelineStep =
  | { kind: 'start' }
  | { kind: 'end' }
  | { kind: 'sync' }
  | { kind: 'flush' }
  | { kind: 'flush-request' }
  | { kind: 'results'; count: number }; // 0: all that are there

const OUTSIDE = 'cannot send pipeline when not in pipeline mode';

export class Pipeline {
  /** Syncs not read yet. */
  private syncs = 0;
  /** Commands whose answers the server still keeps. */
  private commands = 0;
  /** Answers that the server has been asked to send. */
  private available = 0;
  /** The number of answers and syncs to read now. */
  private requested = 0;
  private isEnding = false;
  /** After an error: the commands that it aborted are skipped. */
  private isSkipping = false;

  /** Forgets all that was sent: a new connection has none of it. */
  reset(): void {
    this.syncs = this.commands = this.available = this.requested = 0;
    this.isEnding = this.isSkipping = false;
  }

  publish(variables: Variables): void {
    variables.set('PIPELINE_SYNC_COUNT', String(this.syncs));
    variables.set('PIPELINE_COMMAND_COUNT', String(this.commands));
    variables.set('PIPELINE_RESULT_COUNT', String(this.available));
  }

  get hasRequests(): boolean {
    return this.requested > 0;
  }

  /** A command was sent. */
  count(): void {
    this.commands++;
  }

  /** Performs a step; returns an error message when it is not possible. */
  step(wire: Wire, step: PipelineStep): string | null {
    const isOpen = wire.pipeline !== 'off';
    switch (step.kind) {
      case 'start':
        if (!isOpen) wire.pipeline = 'on';
        return null;
      case 'end':
      case 'sync':
        if (!isOpen) return OUTSIDE;
        wire.sync();
        this.syncs++;
        this.makeAvailable();
        if (step.kind === 'end') {
          this.isEnding = true;
          this.requested = this.available + this.syncs;
        }
        return null;
      case 'flush':
        return null; // nothing is held back here
      case 'flush-request':
        wire.requestFlush();
        if (isOpen) this.makeAvailable();
        return null;
      case 'results': {
        const all = this.available + this.syncs;
        if (all === 0) return 'No pending results to get';
        this.requested = step.count === 0 ? all : Math.min(step.count, all);
        return null;
      }
    }
  }

  private makeAvailable(): void {
    this.available += this.commands;
    this.commands = 0;
  }

  /**
   * The next of the answers asked for, null when all have
   * been read; the last sync of an ending pipeline closes it.
   */
  async next(wire: Wire): Promise<QueryEvent | null> {
    while (this.requested > 0 && (!this.isSkipping || this.available + this.syncs > 0)) {
      const event: QueryEvent = (await wire.next()) ?? { kind: 'lost' };
      switch (event.kind) {
        case 'notice':
          return event;
        case 'sync':
          this.isSkipping = false;
          this.requested--;
          this.countSync(wire);
          return event;
        case 'lost':
          this.reset();
          return event;
        default:
          // An error of a sync counts as an answer too, although no command was sent for it.
          this.available = Math.max(this.available - 1, 0);
          this.requested--;
          if (event.kind === 'aborted' && this.isSkipping) continue;
          this.isSkipping = event.kind === 'aborted' || event.kind === 'error';
          return event;
      }
    }
    this.isSkipping = false;
    this.requested = 0;
    return this.isEnding ? this.finish(wire) : null;
  }

  /** Reads up to the last sync after errors of syncs have used up the count. psql drops all of that; we return errors. */
  private async finish(wire: Wire): Promise<QueryEvent | null> {
    while (this.isEnding) {
      const event: QueryEvent = (await wire.next()) ?? { kind: 'lost' };
      if (event.kind === 'sync') this.countSync(wire);
      else if (event.kind === 'lost') this.reset();
      if (['notice', 'error', 'lost', 'copy-in', 'copy-out'].includes(event.kind)) return event;
    }
    return null;
  }

  private countSync(wire: Wire): void {
    if (--this.syncs > 0 || !this.isEnding) return;
    this.isEnding = false;
    this.available = 0;
    wire.pipeline = 'off';
  }
}
