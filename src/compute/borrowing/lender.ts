/** What a running compute does for the branches that borrow its blocks (docs/architecture/borrowing.md). */
import { promises as fs, realpathSync } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { DbError, errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { unlessAborted } from '../../base/time/waiting.js';
import type { RunDirs } from '../dirs.js';
import { VolumeSessions, type SessionServer } from '../postgres/sessions.js';
import { sqlstateOf } from '../../postgres/some-database.js';
import { staleDatabasesOf } from '../warm/sudden-end.js';

/** CREATE DATABASE and DROP DATABASE wait 5 s for a session to end, and then fail. */
export const ORDER_MS = 2000;
/** A prepared offer serves this long. Later a checkpoint has written many of the blocks that it saves. */
const PREPARED_MS = 120_000;
/** The last borrower has read a list by then, or given up. */
const LIST_MS = PREPARED_MS + 20_000;
const QUERY_CANCELED = '57014';

/** The answer to a borrower. */
export interface Offer {
  readonly runDir: string;
  readonly isPrimary: boolean;
  /** The file with a BlockList of the dirty buffers; null if PostgreSQL has shut down. */
  readonly buffersFile: string | null;
  readonly staleDatabases: readonly number[];
}

/** The run that a daemon has at present. */
export interface LendingRun {
  readonly volumeId: string;
  readonly isPrimary: boolean;
  readonly dirs: RunDirs;
  readonly postgres: { readonly running: boolean };
}

export class Lender {
  private searches = 0;
  private last: Promise<unknown> = Promise.resolve();
  /** The search that has not begun yet. It serves all who ask meanwhile, so they take one session between them. */
  private next: { readonly dirs: RunDirs; point: Lsn; offer: Promise<Offer> } | null = null;

  private prepared: { dirs: RunDirs; point: Lsn; offer: Promise<Offer>; untilMs: number } | null = null;

  constructor(
    private readonly server: SessionServer,
    private readonly run: () => LendingRun | null,
  ) {}

  /** Writes dirty buffers for `ms` at most, so that a branch that is made next can borrow them. Throws as offer(). */
  async writeBuffers(ms: number): Promise<void> {
    if (this.run()) await this.order('aurora write buffers', ms);
  }

  /**
   * Begins the offer for a new branch, for its init SQL and for its previews. Each buffer that becomes dirty before the search
   * is excluded, although its file has the right page. Throws COMPUTE_NOT_READY.
   */
  prepare(volumeId: string, point: Lsn): void {
    this.prepared = null;
    const offer = this.offer(volumeId, point);
    // A borrower then has the search repeated, and reports its failure.
    offer.catch(() => {
      if (this.prepared?.offer === offer) this.prepared = null;
    });
    this.prepared = { dirs: this.run()!.dirs, point, offer, untilMs: performance.now() + PREPARED_MS };
  }

  /** Throws COMPUTE_NOT_READY, and PostgreSQL's error. */
  offer(volumeId: string, point: Lsn): Promise<Offer> {
    const run = this.run();
    if (run?.volumeId !== volumeId)
      throw new DbError(
        'COMPUTE_NOT_READY',
        run ? 'it serves another volume now' : 'it is starting or stopping',
      );
    const { prepared } = this;
    if (prepared?.dirs === run.dirs && prepared.point === point && performance.now() < prepared.untilMs)
      return prepared.offer;
    if (this.next?.dirs !== run.dirs) {
      const next = {
        dirs: run.dirs,
        point,
        offer: this.last.then((): Promise<Offer> => {
          if (this.next === next) this.next = null;
          return this.search(run, next.point);
        }),
      };
      this.next = next;
      this.last = Promise.allSettled([next.offer]);
    }
    if (point > this.next.point) this.next.point = point;
    return this.next.offer;
  }

  private async search({ dirs, postgres, isPrimary }: LendingRun, point: Lsn): Promise<Offer> {
    const written = path.join(dirs.maps, `lent-buffers.${await this.order('aurora lend', point)}`);
    // Otherwise the session may have been with the next run.
    if (!postgres.running) throw new DbError('COMPUTE_NOT_READY', 'it has just stopped');
    const runDir = path.dirname(realpathSync(dirs.data));
    const staleDatabases = staleDatabasesOf(dirs.data);
    // A later session with the same process id must not overwrite it while a borrower reads.
    const buffersFile = `${written}.${++this.searches}`;
    await fs.rename(written, buffersFile);
    const remove = (): void =>
      void fs
        .rm(buffersFile, { force: true })
        .catch((err: unknown) =>
          this.server.log.warn({ err: errorMessage(err) }, 'could not remove a list of buffers'),
        );
    setTimeout(remove, LIST_MS).unref();
    return { runDir, isPrimary, buffersFile, staleDatabases };
  }

  /** See preload/buffers/lending.h. Returns the process id of the session. */
  private async order(channel: string, argument: number): Promise<number> {
    const sessions = new VolumeSessions(this.server);
    const sql = `set statement_timeout = ${ORDER_MS}; notify "${channel}", '${argument}'; select pg_backend_pid() as pid`;
    try {
      const done = sessions.inSession((client) => client.query(sql));
      const results = await unlessAborted(done, AbortSignal.timeout(2 * ORDER_MS));
      return (results as unknown as pg.QueryResult<{ pid: number }>[]).at(-1)!.rows[0]!.pid;
    } catch (cause) {
      if (sqlstateOf(cause) !== QUERY_CANCELED) throw cause;
      throw new DbError(
        'COMPUTE_NOT_READY',
        'it is behind the branch point, or one of its processes is waiting for a client or for storage',
        { cause },
      );
    } finally {
      await sessions.close();
    }
  }
}
