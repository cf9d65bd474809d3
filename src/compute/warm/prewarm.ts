/**
 * The list of the blocks that a run had in use, and their fetch after a cold start. Both are done by the
 * prewarmer (preload/calls/prewarm.c), because only the library may fill a file. The list is a hint:
 * whatever it names, the blocks come from storage as they would for any reader.
 */
import { spawn, type ChildProcess, type StdioOptions } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { isPoolable, type BlockRun } from '../../engine/pages/pooled-pages.js';
import { pageinEnvironment, type PageinEnvironment } from '../pagein/build.js';
import { parseDataPath } from '../pagein/page-path.js';
import { credentials, type PgInstall } from '../../postgres/install.js';

/** A file of a main fork, the first block, and the number of blocks. */
const LINE = /^(?:global|base\/\d+|pg_tblspc\/\d+\/PG_\w+\/\d+)\/\d+(?:\.\d+)? \d{1,6} \d{1,2}$/;
/** While clients wait for blocks, each fetch is followed by a pause of this many times its duration. */
const YIELD_FACTOR = 10;
const YIELD_MS_MIN = 20;
const YIELD_MS_MAX = 1000;

/** The most that storage nodes build for a new branch before it asks: some seconds of a processor. The runs fit in one answer. */
const SHARED_BYTES = 512 * 1024 ** 2;
const SHARED_RUNS = 8192;

export interface Prewarmer {
  readonly install: PgInstall;
  readonly pagein: PageinEnvironment;
  /** Ends the process, which is safe at any moment. */
  readonly signal: AbortSignal;
}

export interface PrewarmProgress {
  fetchedBytes: number;
  /** The share of the list that is done. */
  done: number;
}

export interface PrewarmLimits {
  readonly bytes: number;
  /** Whether the cache can take more blocks without evicting any. */
  hasRoom(): boolean;
  /** The page agent's count of requests. Without it, the fetch does not give way to clients. */
  requests?(): number;
}

/** Replaces `file` with a list of at most `bytes` of a directory's blocks. Throws COMPUTE_PREWARM. */
export async function listHotBlocks(prewarmer: Prewarmer, file: string, bytes: number): Promise<void> {
  const fresh = `${file}.new`;
  const output = await fs.open(fresh, 'w', 0o600);
  try {
    await start(prewarmer, `list ${Math.floor(bytes / BLCKSZ)}`, ['ignore', output.fd, 'pipe']).ended;
  } finally {
    await output.close();
  }
  await fs.rename(fresh, file);
}

/**
 * The blocks of users' relations that a running server has in use, for a new branch of it. Small relations come
 * first, since each block of an index serves more queries than one of its table. After the signal it returns what it
 * has. Throws COMPUTE_PREWARM.
 */
export async function hotRuns(prewarmer: Prewarmer): Promise<BlockRun[]> {
  const { child, ended } = start(prewarmer, `runs ${SHARED_BYTES / BLCKSZ}`, ['ignore', 'pipe', 'pipe']);
  const chunks: Buffer[] = [];
  child.stdout!.on('data', (chunk: Buffer) => chunks.push(chunk));
  await ended.catch((err: unknown) => {
    if (!prewarmer.signal.aborted) throw err;
  });
  const lines = Buffer.concat(chunks)
    .toString('latin1')
    .split('\n', SHARED_RUNS + 1);
  // The last one is empty, or may be cut off.
  const runs = lines.slice(0, -1).flatMap((line) => {
    if (!LINE.test(line)) return [];
    const [file, first, count] = line.split(' ') as [string, string, string];
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation' || !isPoolable(contents.rel, contents.fork)) return [];
    return [{ ...contents.rel, first: contents.firstBlock + Number(first), count: Number(count) }];
  });
  const blocks = new Map<number, number>();
  for (const { relNumber, count } of runs) blocks.set(relNumber, (blocks.get(relNumber) ?? 0) + count);
  return runs.sort((a, b) => blocks.get(a.relNumber)! - blocks.get(b.relNumber)!);
}

/** Fetches the listed blocks that are absent, and gives way to clients. Throws COMPUTE_PREWARM. */
export async function fetchHotBlocks(
  prewarmer: Prewarmer,
  file: string,
  limits: PrewarmLimits,
  progress: PrewarmProgress,
): Promise<void> {
  const list = await unlessAbsent(fs.readFile(file), Buffer.alloc(0));
  function* lines(): Generator<string> {
    for (let at = 0, end; (end = list.indexOf('\n', at)) >= 0; at = end + 1) {
      yield list.toString('latin1', at, end);
      progress.done = (end + 1) / list.length;
    }
  }
  if (list.length > 0) await fetchBlocks(prewarmer, lines(), limits, progress);
}

/** Fetches the absent blocks that these lines name, one request at a time. Throws COMPUTE_PREWARM. */
export async function fetchBlocks(
  prewarmer: Prewarmer,
  lines: Iterable<string>,
  limits: PrewarmLimits,
  progress: PrewarmProgress,
): Promise<void> {
  const { child, ended } = start(prewarmer, 'fetch', 'pipe');
  ended.catch(() => undefined); // it is awaited below
  child.stdin!.on('error', () => undefined); // its exit says more
  const answers = createInterface(child.stdout!)[Symbol.asyncIterator]();
  let seen = limits.requests?.() ?? 0;
  try {
    for (const line of lines) {
      // After a power failure the rest of the file may be anything.
      if (!LINE.test(line) || !mayFetch(limits, progress)) break;
      const begun = performance.now();
      child.stdin!.write(`${line}\n`);
      const answer = await answers.next();
      if (answer.done) break;
      const [blocks, requests] = answer.value.split(' ').map(Number) as [number, number];
      progress.fetchedBytes += blocks * BLCKSZ;
      if (!limits.requests) continue;
      const hasOthers = limits.requests() - seen > requests;
      seen = limits.requests();
      const pauseMs = Math.min(
        Math.max(YIELD_FACTOR * (performance.now() - begun), YIELD_MS_MIN),
        YIELD_MS_MAX,
      );
      if (hasOthers) await sleep(pauseMs, undefined, { signal: prewarmer.signal });
    }
  } finally {
    child.stdin!.end();
    await ended;
  }
}

export function mayFetch(limits: PrewarmLimits, { fetchedBytes }: PrewarmProgress): boolean {
  return fetchedBytes < limits.bytes && limits.hasRoom();
}

/** Like the sweeper, it is the library, loaded into a postgres that does nothing else. */
function start(
  { install, pagein, signal }: Prewarmer,
  job: string,
  stdio: StdioOptions,
): { child: ChildProcess; ended: Promise<void> } {
  signal.throwIfAborted();
  const child = spawn(path.join(install.bindir, 'postgres'), [], {
    argv0: `aurora: prewarmer of ${pagein.dataDir}`,
    ...credentials(install),
    cwd: '/',
    env: { ...process.env, ...pageinEnvironment(pagein), AURORA_PAGEIN_PREWARM: job },
    stdio,
    signal,
    killSignal: 'SIGKILL',
  });
  let said = '';
  child.stderr?.on('data', (chunk: Buffer) => (said = (said + chunk.toString()).slice(-1000)));
  child.on('error', (err) => (said = err.message));
  const ended = new Promise<void>((resolve, reject) =>
    child.on('close', (code, by) => {
      const why = said.trim() || `it ended with ${by ?? `exit code ${code}`}`;
      if (code === 0) resolve();
      else
        reject(new DbError('COMPUTE_PREWARM', `could not list or fetch the blocks that were in use: ${why}`));
    }),
  );
  return { child, ended };
}
