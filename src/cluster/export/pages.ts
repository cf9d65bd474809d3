/**
 * Copies pages from storage nodes into the files of a data directory, with many requests at once and bounded
 * memory.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { RunAs } from '../../postgres/account.js';
import { slruFiles, unloggedAmong, type FrameInput } from '../../compute/run/data-dir.js';
import type { Lsn } from '../../engine/lsn.js';
import { setChecksum } from '../../engine/page/checksum.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import { unmarkDeadEntries } from '../../engine/page/dead-entries.js';
import type { DataDirManifest, RelationFork } from '../../engine/pages/types.js';
import { splitPages } from '../../engine/copies/catalog.js';
import { disableOnPage, subscriptionCatalog } from '../../engine/copies/subscriptions.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import { relationPath, segmentPath } from '../../engine/wal/relation-path.js';
import { ForkNumber } from '../../engine/wal/types.js';
import type { ExportSource } from './source.js';
import { hasContents, type StoredUnlogged } from '../../engine/copies/unlogged-file.js';

/** Pages of one request: a node builds this many before it serves other clients. */
const RUN_PAGES = 32;
/** Concurrent requests per storage node: while one is on the network, the node builds pages for another. */
const RUNS_PER_NODE = 8;

/** A file of pages to write. */
export interface PageFile {
  readonly path: string;
  readonly pages: number;
  /** The block of the fork at the file's beginning; null: pages without checksums. */
  readonly firstBlock: number | null;
  read(first: number, count: number): Promise<Buffer>;
}

/**
 * The files of relations and SLRUs as of `at`. An unlogged relation that is not `stored` is as after a crash: its
 * init fork, and a main fork that is a copy of it.
 */
export function* pageFiles(
  source: ExportSource,
  input: Pick<FrameInput, 'state'> & { manifest: DataDirManifest },
  at: Lsn,
  stored: StoredUnlogged | null,
): Generator<PageFile> {
  const { relations } = input.manifest;
  const isEmptied = unloggedAmong(
    relations.filter((fork) => fork.fork === ForkNumber.init && !hasContents(stored, fork)),
  );
  const subscriptions = relationPath(
    subscriptionCatalog(input.manifest.relmaps),
    ForkNumber.main,
    input.state,
  );
  for (const fork of relations) {
    if (isEmptied(fork) && fork.fork !== ForkNumber.init) continue;
    for (const file of segments(source, fork, fork.fork, at, input.state))
      yield file.path === subscriptions ? disabled(file) : file;
    if (isEmptied(fork)) yield* segments(source, fork, ForkNumber.main, at, input.state);
  }
  for (const { path: file, slru, firstPage, pages } of slruFiles(input))
    yield {
      path: file,
      pages,
      firstBlock: null,
      read: (first, count) =>
        source.read(`pages of ${file}`, (node) =>
          node.getSlruPages({ slru, pageno: firstPage + first, count, lsn: at }),
        ),
    };
}

/** The file of pg_subscription, with all subscriptions disabled: they would consume the cluster's slots. */
function disabled(file: PageFile): PageFile {
  return {
    ...file,
    async read(first, count) {
      const pages = await file.read(first, count);
      splitPages(pages).forEach(disableOnPage);
      return pages;
    },
  };
}

/** The segment files of a fork, under the name of `as`. */
function* segments(
  source: ExportSource,
  fork: RelationFork,
  as: number,
  at: Lsn,
  of: OfMajorVersion,
): Generator<PageFile> {
  const name = relationPath(fork, as, of);
  for (let segment = 0; segment === 0 || segment * RELSEG_SIZE < fork.nblocks; segment++) {
    const firstBlock = segment * RELSEG_SIZE;
    yield {
      path: segmentPath(name, segment),
      pages: Math.min(RELSEG_SIZE, fork.nblocks - firstBlock),
      firstBlock,
      read: (first, count) =>
        source
          .getPages(`pages of ${name}`, { ...fork, blkno: firstBlock + first, count, lsn: at })
          .then(unmarkDeadEntries),
    };
  }
}

export interface CopyOptions {
  readonly dataDir: string;
  readonly owner: RunAs | null;
  readonly checksums: boolean;
  /** Number of concurrent requests. */
  readonly atOnce: number;
  readonly stop: AbortSignal;
  /** Called after each run with the number of pages that it wrote. */
  onPages(count: number): void;
}

export function runsAtOnce(nodes: number): number {
  return RUNS_PER_NODE * Math.max(1, nodes);
}

/**
 * Writes and syncs all files. Throws the errors of their reads and of the file system, and `stop`'s reason.
 */
export async function copyPages(files: Iterable<PageFile>, options: CopyOptions): Promise<void> {
  const { stop } = options;
  const open = new Set<OpenFile>();
  const runs = runsOf(files, options, open);
  const failed = new AbortController();
  const worker = async (): Promise<void> => {
    for (const run of runs) {
      if (failed.signal.aborted) return;
      stop.throwIfAborted();
      await run();
    }
  };
  const work = Array.from({ length: options.atOnce }, () =>
    worker().catch((err: unknown) => {
      failed.abort(err);
    }),
  );
  await Promise.all(work);
  for (const file of open) await file.close();
  failed.signal.throwIfAborted();
}

/** Pieces of work: a run of pages each. A file is open from its first to its last. */
function* runsOf(
  files: Iterable<PageFile>,
  options: CopyOptions,
  open: Set<OpenFile>,
): Generator<() => Promise<void>> {
  for (const file of files) {
    const target = new OpenFile(file, options);
    open.add(target);
    for (let first = 0; first === 0 || first < file.pages; first += RUN_PAGES)
      yield async () => {
        const isLast = await target.copy(first, Math.min(RUN_PAGES, file.pages - first));
        if (!isLast) return;
        await target.close();
        open.delete(target);
      };
  }
}

class OpenFile {
  private handle: Promise<fs.FileHandle> | null = null;
  private left: number;

  constructor(
    private readonly file: PageFile,
    private readonly options: CopyOptions,
  ) {
    this.left = Math.max(1, Math.ceil(file.pages / RUN_PAGES));
  }

  /** Copies one run. Returns true if it was the file's last, in which case the file is on disk. */
  async copy(first: number, count: number): Promise<boolean> {
    const { dataDir, owner, checksums, onPages } = this.options;
    const { firstBlock } = this.file;
    this.handle ??= fs.open(path.join(dataDir, this.file.path), 'wx', 0o600);
    const handle = await this.handle;
    if (count > 0) {
      const pages = await this.file.read(first, count);
      if (checksums && firstBlock !== null)
        for (let n = 0; n < count; n++)
          setChecksum(pages.subarray(n * BLCKSZ, (n + 1) * BLCKSZ), firstBlock + first + n);
      await writeAll(handle, pages, first * BLCKSZ);
      onPages(count);
    }
    this.left--;
    if (this.left > 0) return false;
    if (owner) await handle.chown(owner.uid, owner.gid);
    await handle.sync();
    return true;
  }

  async close(): Promise<void> {
    // copy() has already thrown the error of a file that could not be opened.
    const handle = await this.handle?.catch(() => null);
    await handle?.close();
  }
}

async function writeAll(handle: fs.FileHandle, bytes: Buffer, at: number): Promise<void> {
  for (let done = 0; done < bytes.length;)
    done += (await handle.write(bytes, done, bytes.length - done, at + done)).bytesWritten;
}
