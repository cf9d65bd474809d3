/** A program outside of `aurora dev` that repeats a statement all the time, and reconnects after an undo. */
import pg from 'pg';
import { pause } from '../../src/base/timers.js';
import { eventually } from '../helpers/cluster.js';

const INTERVAL_MS = 30;

export class Application {
  private commits = 0;
  private failure: unknown;
  private readonly stopped = new AbortController();
  private readonly running: Promise<void>;

  constructor(url: string, statement: string) {
    this.running = this.run(new pg.Pool({ connectionString: url, max: 1 }), statement);
  }

  async untilWritten(): Promise<void> {
    const seen = this.commits;
    await eventually('the application writes', async () => this.commits > seen + 1).catch(
      (cause: unknown) => {
        throw new Error(`the application has failed: ${String(this.failure)}`, { cause });
      },
    );
  }

  stop(): Promise<void> {
    this.stopped.abort();
    return this.running;
  }

  private async run(pool: pg.Pool, statement: string): Promise<void> {
    const { signal } = this.stopped;
    const fail = (err: unknown): void => void (this.failure = err);
    pool.on('error', fail);
    while (!signal.aborted) {
      await pool.query(statement).then(() => this.commits++, fail);
      await pause(INTERVAL_MS, signal);
    }
    await pool.end();
  }
}
