/**
 * A storage node's part in an instant restore: it fetches the pages that are read, fills in the others behind the
 * readers, and keeps its pin. When the store has all pages, nothing of the restore remains.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { BaseParts } from '../../../archive/base/base-parts.js';
import { isLoss, type VolumeStore } from '../../../archive/format/volume.js';
import { writePin } from '../../../archive/pins.js';
import { backoffMs } from '../../../base/backoff.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { guard } from '../../../base/guards.js';
import { pageText, type BackupPart, type Fetcher } from '../../../engine/pages/rows/unfetched.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { PageKey } from '../../../engine/pages/types.js';
import type { AskBranch } from '../../../engine/pages/upkeep/late-pages.js';
import { isBehind } from '../../../engine/pages/writing/database-copy.js';
import { pause } from '../../../base/timers.js';
import type { RestoringStatus } from '../../../net/node-status.js';
import { DAMAGED_PAGES_DIRECTORY } from '../../directories.js';
import { PageFetcher } from '../../fetch/page-fetcher.js';
import {
  loadPageSource,
  PAGE_SOURCE_FILE,
  removePageSource,
  unusablePageSource,
  type PageSourceFile,
} from '../../fetch/source-file.js';
import { openSource, removePin } from '../../fetch/source-store.js';
import { Rests } from '../giving-way.js';

export interface InstantRestoreParts {
  /** The node's directory. */
  readonly dir: string;
  readonly pages: PageStore;
  /** The longest that any read may wait. */
  readonly waitMs: number;
  isFull(): boolean;
  readonly askBranch: AskBranch;
}

/** The fill begins this long after the node, so that it does not slow the start of PostgreSQL. */
const START_MS = 2000;
const FILL_PARTS = 4;
/** The fill pauses until no read has waited for the backups for this long, but at most the second time for each part. */
const QUIET_MS = 250;
const QUIET_WAIT_MS_MAX = 2000;
/** While clients read, the fill rests this many times as long as it has worked. */
const REST_FACTOR = 2;
const BEHIND_MS = 20;
/** A read waits this long for its page. The fetch continues, and the compute asks again unless the query was cancelled. */
const READ_MS = 2000;
/** A server that has sent no pack for this long is reported, before its requests time out. */
const SILENT_MS = 10_000;
const RELOAD_MS = 1000;
/** Pauses between attempts without progress double up to this. */
const AGAIN_MS_MAX = 15_000;
const PIN_MS = 600_000;

export class InstantRestore implements Fetcher {
  private readonly fetcher: PageFetcher;
  private isOver = false;
  /** Why the last fetch, and the last renewal of the pin, have failed. */
  private problem: string | null = null;
  private pinProblem: string | null = null;
  /** The fill has all parts of the first so many objects of the index. A store that is reopened may lose some. */
  private filled = { objects: 0, openings: 0 };
  private readers = 0;
  private readAtMs = -Infinity;
  private readonly rests = new Rests();
  private readonly stopping = new AbortController();
  /** Ends the requests to a location that has been replaced. */
  private moving = new AbortController();
  /** Ends the renewals of the pin, and the looks at the file. */
  private readonly unpinning = new AbortController();
  private pinning: Promise<void> = Promise.resolve();
  private filling: Promise<void> = Promise.resolve();
  private watching: Promise<void> = Promise.resolve();

  private constructor(
    private readonly parts: InstantRestoreParts,
    private source: PageSourceFile,
    private readonly logger: Logger,
  ) {
    this.fetcher = new PageFetcher(parts.pages, new BaseParts(this.open(source), source.base));
    parts.pages.parts.unfetched.fetcher = this;
  }

  /** Null for a node that does not depend on backups. Throws NODE_RESTORE_FILE. */
  static of(parts: InstantRestoreParts, logger: Logger): InstantRestore | null {
    const source = loadPageSource(parts.dir);
    const { lsn } = parts.pages.parts.unfetched;
    if (guard('restore without its own file', lsn !== null && lsn !== source?.base.lsn))
      throw unusablePageSource(parts.dir, source ? 'it is that of another restore' : 'it is missing');
    return source && new InstantRestore(parts, source, logger);
  }

  /** Undefined once the node no longer depends on the backups. */
  get status(): RestoringStatus | undefined {
    if (this.isOver) return undefined;
    const { place, base } = this.source;
    const { lsn, pagesDone } = this.parts.pages.parts.unfetched;
    const isSilent = this.fetcher.silentMs > SILENT_MS;
    return {
      url: place.url,
      base: base.id,
      pagesDone: lsn === null && this.parts.pages.appliedLsn > 0 ? base.pages : pagesDone,
      pagesTotal: base.pages,
      fetchedBytes: this.fetcher.parts.fetchedBytes,
      problem: this.problem ?? (isSilent ? `${place.url} has sent no pack for ${SILENT_MS / 1000} s` : null),
      pinProblem: this.pinProblem,
    };
  }

  /** `onFatal` gets the error of a bug. */
  start(onFatal: (err: unknown) => void): void {
    this.pinning = this.keepPin().catch(onFatal);
    if (this.source.mode !== 'fill') return;
    this.filling = this.fill().catch(onFatal);
    this.watching = this.watch().catch(onFatal);
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    this.unpinning.abort();
    await Promise.all([this.filling, this.pinning, this.watching]);
    await this.fetcher.settled();
    // Such a cluster is thrown away when it has stopped.
    if (this.source.mode === 'on-demand') await this.unpin();
  }

  omits(page: PageKey): boolean {
    return this.fetcher.omits(page);
  }

  /** Throws PAGE_FETCH_FAILED if waiting will not help, else PAGE_NOT_FETCHED. Both say which object is needed. */
  async fetch(page: PageKey, ahead: number): Promise<void> {
    // Such a node may share the disk of a cluster that is in use.
    if (this.source.mode === 'on-demand' && this.parts.isFull())
      throw this.unreadable(page, false, `too little space is free in ${this.parts.dir}`);
    const waiting = new AbortController();
    const late = pause(Math.min(this.parts.waitMs, READ_MS), waiting.signal).then(() => 'late');
    this.readers++;
    let outcome: unknown;
    try {
      this.stopping.signal.throwIfAborted();
      outcome = await Promise.race([this.fetcher.fetch(page, ahead), late]);
    } catch (err) {
      if (this.stopping.signal.aborted) throw new DbError('NODE_STOPPING', 'this node is stopping');
      if (!isOfBackups(err)) throw err;
      this.failed(err);
      throw this.unreadable(page, err.reaction === 'retry', err.message, err);
    } finally {
      waiting.abort();
      this.readers--;
      this.readAtMs = performance.now();
    }
    if (outcome === 'late')
      throw this.unreadable(page, true, this.problem ?? `${this.source.place.url} has not sent it in time`);
  }

  /** The message says what to do, because PostgreSQL shows no hint of ours. */
  private unreadable(page: PageKey, mayPass: boolean, why: string, cause?: unknown): DbError {
    const whose = this.source.mode === 'fill' ? ' of an instant restore (see "aurora status")' : '';
    return new DbError(
      mayPass ? 'PAGE_NOT_FETCHED' : 'PAGE_FETCH_FAILED',
      `${pageText(page)} is still in the backups${whose}: ${why}`,
      { reaction: 'retry', cause },
    );
  }

  private open(source: PageSourceFile): VolumeStore {
    return openSource(source, AbortSignal.any([this.stopping.signal, this.moving.signal]));
  }

  private async watch(): Promise<void> {
    const file = path.join(this.parts.dir, PAGE_SOURCE_FILE);
    for (let seen: number | undefined; await pause(RELOAD_MS, this.unpinning.signal);) {
      const changedMs = (await fs.stat(file).catch(() => null))?.ctimeMs; // reload() reports what is wrong with it
      if (changedMs !== seen) this.reload();
      seen = changedMs;
    }
  }

  /** Takes over the location and the credentials that `aurora restore --resume` has stored. */
  private reload(): void {
    try {
      const source = loadPageSource(this.parts.dir);
      if (!source || JSON.stringify(source.place) === JSON.stringify(this.source.place)) return;
      this.moving.abort();
      this.moving = new AbortController();
      this.fetcher.parts.store = this.open(source);
      this.source = source;
      this.logger.info(
        { url: source.place.url },
        'instant restore: continuing with new access to the backups',
      );
    } catch (err) {
      this.logger.error({ err }, `instant restore: ${errorMessage(err)}`);
    }
  }

  /** Tries until the node stops: only the operator can bring the backups back, and no event says when. */
  private async fill(): Promise<void> {
    const { signal } = this.stopping;
    for (let ms = START_MS, failures = 0; await pause(ms, signal);) {
      const { pagesDone } = this.parts.pages.parts.unfetched;
      try {
        if (await this.complete()) return;
      } catch (err) {
        if (signal.aborted) return;
        this.failed(err);
      }
      if (this.parts.pages.parts.unfetched.pagesDone > pagesDone) failures = 0;
      ms = backoffMs(failures++, 500, AGAIN_MS_MAX);
    }
  }

  private failed(err: unknown): void {
    const text = errorMessage(err);
    if (text !== this.problem) this.logger.warn({ err }, `instant restore: the fill waits: ${text}`);
    this.problem = text;
  }

  /** Returns whether the restore has ended. */
  private async complete(): Promise<boolean> {
    const { pages, dir } = this.parts;
    const { unfetched } = pages.parts;
    const assertSame = pages.watchReopening();
    pages.assertWritable();
    if (unfetched.lsn !== null) {
      await this.storeAll();
      await pages.flush();
      assertSame();
      unfetched.end();
    }
    this.problem = null;
    // A damaged store may be put back in place of one that is being rebuilt, and then needs the backups again.
    if (pages.appliedLsn === 0 || existsSync(path.join(dir, DAMAGED_PAGES_DIRECTORY))) return false;
    await this.unpin();
    removePageSource(dir);
    this.isOver = true;
    unfetched.fetcher = null;
    this.logger.info('instant restore: this node has all its pages, and no longer depends on the backups');
    return true;
  }

  /** Continues after a lost object, so that all others arrive, and then throws the first error. */
  private async storeAll(): Promise<void> {
    const { parts } = this.fetcher;
    const errors: unknown[] = [];
    let goesOn = true;
    const lost = async (err: unknown): Promise<void> => {
      if (errors.length === 0) errors.push(err);
      if (!this.stopping.signal.aborted) this.failed(errors[0]);
      // A directory that is not mounted seems to have lost all objects.
      goesOn &&= isLoss(err) && (await parts.store.has(parts.base.packs.name).catch(() => null)) !== null;
    };
    const { openings } = this.parts.pages.parts.db;
    if (this.filled.openings !== openings) this.filled = { objects: 0, openings };
    for (let object = this.filled.objects; object < parts.base.index.length && goesOn; object++) {
      const packs = (await parts.object(object).catch(lost))?.packs ?? [];
      const work = async (): Promise<void> => {
        for (let pack = packs.shift(); pack !== undefined && goesOn; pack = packs.shift())
          await this.storeBehindReaders({ object, pack }).then(() => {
            if (errors.length === 0) this.problem = null;
          }, lost);
      };
      await Promise.all(Array.from({ length: FILL_PARTS }, work));
      if (errors.length === 0) this.filled.objects = object + 1;
    }
    if (errors.length > 0) throw errors[0];
  }

  private async storeBehindReaders(part: BackupPart): Promise<void> {
    const { pages, isFull } = this.parts;
    const { db, unfetched } = pages.parts;
    const { signal } = this.stopping;
    if (unfetched.has(part)) return turn();
    const untilMs = performance.now() + QUIET_WAIT_MS_MAX;
    const isNeededElsewhere = (nowMs: number): boolean =>
      nowMs < untilMs && (this.readers > 0 || nowMs - this.readAtMs < QUIET_MS);
    while (!signal.aborted && (isNeededElsewhere(performance.now()) || (isBehind(db) && !isFull())))
      await pause(BEHIND_MS, signal);
    signal.throwIfAborted();
    if (isFull()) throw new DbError('NODE_DISK_FULL', 'the disk of this node is full');
    const begunMs = performance.now();
    await this.fetcher.store(part).catch(async (err: unknown) => {
      if (!isLoss(err) || !(await this.fetcher.doWithout(part, this.parts.askBranch))) throw err;
    });
    const restMs = this.rests.extraMs((performance.now() - begunMs) * REST_FACTOR);
    if (restMs > 0) await pause(restMs, signal);
  }

  private async keepPin(): Promise<void> {
    do await this.renewPin();
    while (await pause(this.pinProblem === null ? PIN_MS : AGAIN_MS_MAX, this.unpinning.signal));
  }

  private async renewPin(): Promise<void> {
    const { signal } = this.unpinning;
    try {
      await writePin(openSource(this.source, signal), this.source.pin);
      this.pinProblem = null;
    } catch (err) {
      if (signal.aborted) return;
      if (this.pinProblem === null)
        this.logger.warn({ err }, `instant restore: the pin was not renewed: ${errorMessage(err)}`);
      this.pinProblem = errorMessage(err);
    }
  }

  /** A pin that stays expires by itself. */
  private async unpin(): Promise<void> {
    this.unpinning.abort();
    await this.pinning;
    await removePin(this.source).catch((err: unknown) => {
      const { pin } = this.source;
      this.logger.warn({ err }, `instant restore: ${pin} stays until it expires: ${errorMessage(err)}`);
    });
  }
}

function isOfBackups(err: unknown): err is DbError {
  return isDbError(err) && err.code.startsWith('BACKUP_');
}
