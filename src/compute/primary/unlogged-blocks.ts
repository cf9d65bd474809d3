/**
 * Stores in the volume the blocks that PostgreSQL changes without logging them: free space maps, without
 * which tables grow after each start, and the init forks of some extensions' index types. PostgreSQL writes
 * them to its files mostly at checkpoints. The page-in library records each write (pagein/PROTOCOL.md), and
 * the written blocks go into the WAL as messages for storage (engine/pages/effects/blocks.ts). The library asks
 * for them at commits and checkpoints (preload/wal/init-forks.h). In between, a session logs the free space maps.
 */
import { chownSync, linkSync, promises as fs, renameSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { unlessAbsent, unlessAbsentNow } from '../../base/absent-files.js';
import { errorMessage } from '../../base/errors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import {
  BLOCKS_MESSAGE_PREFIX,
  BLOCKS_PER_MESSAGE,
  encodeBlocksMessage,
  type UnloggedBlock,
} from '../../engine/pages/effects/blocks.js';
import { encodeLogicalMessage } from '../../engine/wal/writer.js';
import { everyTick, type Cancel } from '../../base/time/clock.js';
import { parseDataPath } from '../pagein/page-path.js';
import type { FileOwner } from '../pagein/files.js';
import { VolumeSessions, type SessionServer } from '../postgres/sessions.js';

/** How often the list of writes is checked. */
const CHECK_MS = 1000;
/** Longest wait for more writes: a checkpoint may write for minutes. */
const GATHER_MS = 10_000;

export interface UnloggedBlocksOptions extends SessionServer {
  dataDir: string;
  mapsDir: string;
  /** The account that postgres runs as, when that is not us. */
  owner: FileOwner | null;
  secret: Buffer;
  log: Logger;
}

/** A logical message for storage (engine/pages/effects/files.ts). */
interface Message {
  readonly prefix: `aurora.${string}`;
  readonly content: Buffer;
}

/** Some blocks of a file. */
interface Taken {
  readonly file: string;
  readonly numbers: readonly number[];
}

const isInitFork = (file: string): boolean => file.includes('_init');
const ZEROS = Buffer.alloc(BLCKSZ);

export class UnloggedBlocks {
  /** By file, the blocks that were written since they were last logged. */
  private readonly written = new Map<string, Set<number>>();
  /** The files of all sequences that PostgreSQL has written. */
  private readonly sequences = new Set<string>();
  private readonly sessions: VolumeSessions;
  private readonly writtenFile: string;
  private stopChecks: Cancel | null = null;
  private work: Promise<void> = Promise.resolve();
  private taking: Promise<unknown> = Promise.resolve();
  private seenBytes = 0;
  private seenSince = 0;
  private notBefore = 0;

  /** Must be called before PostgreSQL starts. From then on, writes are recorded. */
  constructor(private readonly options: UnloggedBlocksOptions) {
    this.writtenFile = path.join(options.mapsDir, 'written');
    this.sessions = new VolumeSessions(options);
    this.startWrittenFile(this.writtenFile);
  }

  /** Adds blocks whose write the library has not recorded. */
  add(file: string, numbers: Iterable<number>): void {
    const known = this.written.get(file) ?? new Set<number>();
    for (const number of numbers) known.add(number);
    this.written.set(file, known);
  }

  /** Starts logging written blocks, some seconds after each write. PostgreSQL must be running. */
  start(): void {
    this.stopChecks = everyTick(CHECK_MS, () => this.check());
  }

  /** Stops writing to PostgreSQL's WAL. Safe to repeat. */
  async close(): Promise<void> {
    this.stopChecks?.();
    this.stopChecks = null;
    await this.sessions.close();
    await this.work;
  }

  /**
   * Yields the written blocks that are not in the WAL yet, as messages. Each counts as logged when the next
   * one is requested. A block that keeps changing is yielded again.
   */
  async *messages(isWanted: (file: string) => boolean = () => true): AsyncGenerator<Message> {
    await this.takeWritten();
    for (;;) {
      const taken = this.next(isWanted);
      if (taken.length === 0) return;
      let logged = false;
      try {
        const message = await this.messageOf(taken);
        if (message) yield message;
        logged = true;
      } finally {
        if (!logged) for (const { file, numbers } of taken) this.add(file, numbers);
      }
    }
  }

  /** Returns written blocks as the main data of records. They count as logged, unless it throws. */
  async records(which: 'init forks' | 'all'): Promise<Buffer[]> {
    await this.takeWritten();
    const isWanted = which === 'all' ? (): boolean => true : isInitFork;
    const parts: Taken[][] = [];
    for (let taken = this.next(isWanted); taken.length > 0; taken = this.next(isWanted)) parts.push(taken);
    try {
      const records: Buffer[] = [];
      for (const taken of parts) {
        const message = await this.messageOf(taken);
        if (message) records.push(encodeLogicalMessage(message));
      }
      return records;
    } catch (err) {
      for (const { file, numbers } of parts.flat()) this.add(file, numbers);
      throw err;
    }
  }

  /** Lists the files of the sequences that were written in this run. PostgreSQL must have exited. */
  async writtenSequences(): Promise<ReadonlySet<string>> {
    await this.takeWritten();
    return this.sequences;
  }

  private check(): void {
    // The run is about to end if the file cannot be reached (run/file-watch.ts).
    const size = unlessAbsentNow(() => statSync(this.writtenFile).size, 0, 'EACCES', 'ENOTDIR');
    const now = performance.now();
    if ((size === 0 && this.written.keys().every(isInitFork)) || now < this.notBefore) return;
    if (this.seenBytes === 0) this.seenSince = now;
    const gathering = size !== this.seenBytes && now - this.seenSince < GATHER_MS;
    this.seenBytes = size;
    if (gathering) return;
    this.seenBytes = 0;
    this.work = this.work.then(() => this.store());
  }

  private async store(): Promise<void> {
    try {
      // A session's message could reach the WAL after a newer one of the library's, which only a map survives.
      for await (const { prefix, content } of this.messages((file) => !isInitFork(file)))
        await this.sessions.logMessage(prefix, content);
    } catch (err) {
      this.notBefore = performance.now() + GATHER_MS;
      if (this.stopChecks)
        this.options.log.warn({ err: errorMessage(err) }, 'free space maps are not in the volume yet');
    }
  }

  /** Takes as many written blocks as one message can hold. */
  private next(isWanted: (file: string) => boolean): Taken[] {
    const taken: Taken[] = [];
    let left = BLOCKS_PER_MESSAGE;
    for (const [file, all] of this.written) {
      if (!isWanted(file)) continue;
      const numbers = [...all].slice(0, left);
      for (const number of numbers) all.delete(number);
      if (all.size === 0) this.written.delete(file);
      taken.push({ file, numbers });
      left -= numbers.length;
      if (left === 0) break;
    }
    return taken;
  }

  private async messageOf(taken: readonly Taken[]): Promise<Message | null> {
    const blocks: UnloggedBlock[] = [];
    for (const { file, numbers } of taken) blocks.push(...(await this.read(file, numbers)));
    if (blocks.length === 0) return null;
    return { prefix: BLOCKS_MESSAGE_PREFIX, content: await encodeBlocksMessage(this.options.secret, blocks) };
  }

  /** Reads the blocks as they are now, omitting those of a file that has been removed or truncated. */
  private async read(file: string, numbers: readonly number[]): Promise<UnloggedBlock[]> {
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation') return [];
    const { rel, fork, firstBlock } = contents;
    const handle = await unlessAbsent(fs.open(path.join(this.options.dataDir, file), 'r'), null);
    if (!handle) return [];
    const blocks: UnloggedBlock[] = [];
    try {
      for (const number of numbers) {
        const page = Buffer.allocUnsafeSlow(BLCKSZ);
        const { bytesRead } = await handle.read(page, 0, BLCKSZ, number * BLCKSZ);
        // An init fork is extended with zeros, which must not replace the page that the WAL already has.
        if (isInitFork(file) && page.equals(ZEROS)) continue;
        if (bytesRead === BLCKSZ) blocks.push({ rel, fork, blkno: firstBlock + number, page });
      }
    } finally {
      await handle.close();
    }
    return blocks;
  }

  /** Returns when all writes so far are known, also those that another caller is reading. */
  private takeWritten(): Promise<void> {
    const done = this.taking.then(() => this.replaceList());
    this.taking = done.catch(() => undefined); // the caller gets the rejection
    return done;
  }

  /** Atomically replaces the list of writes with an empty file, and reads it. */
  private async replaceList(): Promise<void> {
    if (statSync(this.writtenFile).size === 0) return;
    const [taken, next] = [`${this.writtenFile}.taken`, `${this.writtenFile}.next`];
    await fs.rm(taken, { force: true });
    linkSync(this.writtenFile, taken);
    this.startWrittenFile(next);
    renameSync(next, this.writtenFile);
    const lines = (await fs.readFile(taken, 'latin1')).split('\n');
    await fs.rm(taken);
    for (const line of lines) {
      const [file, first, count] = line.split(' ');
      if (!file || count === undefined) continue;
      // Of main forks, only those of sequences are recorded.
      if (/\/\d+$/.test(file)) this.sequences.add(file);
      else
        this.add(
          file,
          Array.from({ length: Number(count) }, (_, i) => Number(first) + i),
        );
    }
  }

  private startWrittenFile(file: string): void {
    const { owner } = this.options;
    writeFileSync(file, '', { mode: 0o600 });
    if (owner) chownSync(file, owner.uid, owner.gid);
  }
}
