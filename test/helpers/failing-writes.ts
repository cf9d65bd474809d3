/**
 * Makes the Nth write under a directory fail, and repeats an operation for each N, as SQLite tests its I/O errors.
 *
 * A write is a call that changes or syncs something: of node:fs, of the RocksDB binding (opening included), or a
 * statement of SQLite. They are wrapped in this thread, so the product has no hook for it. Several directories can be
 * watched at a time.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import path from 'node:path';
import { nodeFs } from '../../src/engine/log/fs.js';
import { binding, type NativeBatch, type NativeStore } from '../../src/engine/pages/rocksdb/native-store.js';
import { openSqlite } from '../../src/base/sqlite.js';
import { hash, Random } from '../chaos/random.js';
import { THOROUGH } from './thorough.js';
import { Budget, IS_SOAK, SEED } from '../soak/budget.js';

const MESSAGES = {
  ENOSPC: 'No space left on device',
  EIO: 'Input/output error',
  EMFILE: 'Too many open files',
} as const;

export interface Failure {
  /** The first write that fails, counted from 1. */
  readonly nth: number;
  /** The number of writes in a row that fail. Infinity: until heal(). */
  readonly times: number;
  readonly code: keyof typeof MESSAGES;
  /** The first of them takes effect, although it reports the error. */
  readonly isApplied?: boolean;
  /** A RocksDB store that has failed repeats its error until it is reopened, and then lacks all that was not flushed. */
  readonly isSticky?: boolean;
  /** Only writes whose description matches are counted, and can fail. */
  readonly only?: RegExp;
}

export type FailureKind = Omit<Failure, 'nth'>;

export const FAILURE_KINDS: readonly FailureKind[] = [
  { times: 1, code: 'ENOSPC' },
  { times: 1, code: 'ENOSPC', isApplied: true },
  { times: 1, code: 'EIO', isSticky: true },
  { times: 4, code: 'ENOSPC', isSticky: true },
  { times: 4, code: 'EMFILE', isSticky: true, isApplied: true },
];

interface Verdict {
  readonly code: Failure['code'];
  readonly isApplied: boolean;
  readonly isSticky: boolean;
}

const watchers = new Set<FailingWrites>();
let unwrap: (() => void) | null = null;

/** Create it before the RocksDB stores in `dir` are opened, and close it in the end. */
export class FailingWrites {
  /** The writes since fail(), such as "rename a/b.tmp", "fsync a", "rocksdb-sync pages", "sqlite identity.db DELETE ...". */
  writes: string[] = [];
  /** Those of them that were made to fail. */
  failed: string[] = [];
  private failure: Failure | null = null;
  private readonly dir: string;

  /** `dir` must exist. */
  constructor(dir: string) {
    this.dir = fs.realpathSync(dir);
    unwrap ??= wrapAll(this.dir);
    watchers.add(this);
  }

  /** Counts from 1 again. With null nothing fails. */
  fail(failure: Failure | null): void {
    this.failure = failure;
    this.writes = [];
    this.failed = [];
  }

  /** The disk works again. A sticky error still lasts until its store is reopened. */
  heal(): void {
    this.failure = null;
  }

  close(): void {
    watchers.delete(this);
    if (watchers.size > 0) return;
    unwrap?.();
    unwrap = null;
  }

  /** For the wrappers only. Null if the write is to succeed. */
  judge(call: string, file: string, detail: string): Verdict | null {
    if (file !== this.dir && !file.startsWith(this.dir + path.sep)) return null;
    const write = `${call} ${path.relative(this.dir, file) || '.'} ${detail}`.trim();
    const { failure } = this;
    if (failure?.only?.test(write) === false) return null;
    const n = this.writes.push(write);
    if (!failure || n < failure.nth || n >= failure.nth + failure.times) return null;
    this.failed.push(write);
    const { code, isApplied = false, isSticky = false } = failure;
    return { code, isApplied: isApplied && n === failure.nth, isSticky };
  }
}

/** A sweep takes minutes, so it reports several failures at once. */
const ERRORS_MAX = 8;
const SPARE_TRIALS = 4;
/** The share of `npm run soak -- failed-writes` that one sweep takes. */
const SOAK_SHARE = 1 / 15;

export interface SweepOptions {
  /** The number of trials without THOROUGH; a soak draws more. SEED chooses them. */
  readonly samples: number;
  readonly kinds?: readonly FailureKind[];
  /** Trials at a time, for those that mostly wait. Default: 1. */
  readonly lanes?: number;
}

/**
 * Calls `trial` with null, and then with a failure of each kind at each of the writes that this first trial has
 * made. A trial runs the operation, checks the result, and returns its FailingWrites. FAILURE=JSON repeats one trial.
 */
export async function failEachWrite(
  { samples, kinds = FAILURE_KINDS, lanes = 1 }: SweepOptions,
  trial: (failure: Failure | null) => Promise<Pick<FailingWrites, 'writes' | 'failed'>>,
): Promise<void> {
  const writes = [...(await trial(null)).writes];
  const all = writes.flatMap((_, i) => kinds.map((kind): Failure => ({ ...kind, nth: i + 1 })));
  const random = new Random(hash(`${SEED} ${writes[0]} ${all.length}`));
  const given = process.env['FAILURE'];
  const isWhole = THOROUGH && !IS_SOAK;
  const chosen = given ? [JSON.parse(given) as Failure] : isWhole ? all : [];
  if (chosen.length === 0)
    while (chosen.length < samples && all.length > 0) chosen.push(...all.splice(random.below(all.length), 1));
  const errors: Error[] = [];
  let hits = 0;
  // Timers decide some writes, so a trial may end before the one that is to fail. Others are then drawn.
  function* failures(): Generator<Failure> {
    const budget = new Budget(SOAK_SHARE);
    yield* chosen;
    let spare = SPARE_TRIALS;
    const mayDraw = (): boolean =>
      (IS_SOAK && !budget.isOver) || (hits === 0 && errors.length === 0 && spare-- > 0);
    while (!given && !isWhole && all.length > 0 && mayDraw()) {
      chosen.push(...all.splice(random.below(all.length), 1));
      yield chosen.at(-1)!;
    }
  }
  const next = failures();
  const lane = async (): Promise<void> => {
    for (const failure of next) {
      if (errors.length >= ERRORS_MAX) return;
      try {
        if ((await trial(failure)).failed.length > 0) hits++;
      } catch (cause) {
        const where = `FAILURE='${JSON.stringify(failure)}' (undisturbed: ${writes[failure.nth - 1]})`;
        errors.push(new Error(`${where}: ${(cause as Error).message}`, { cause }));
      }
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  if (errors[0]) throw new Error(errors.map(({ message }) => message).join('\n'), { cause: errors[0].cause });
  if (hits === 0) throw new Error(`no write was made to fail in ${chosen.length} trials`);
}

type Call = (this: unknown, ...args: unknown[]) => unknown;
type Replace = (owner: object, name: string, wrap: (real: Call) => Call) => void;

/** The calls of node:fs that write, each with the position of the argument that names what it changes. */
const FS_CALLS = {
  write: 0,
  writev: 0,
  writeFile: 0,
  appendFile: 0,
  truncate: 0,
  ftruncate: 0,
  fsync: 0,
  fdatasync: 0,
  mkdir: 0,
  rm: 0,
  rmdir: 0,
  unlink: 0,
  rename: 0,
  link: 1,
  symlink: 1,
  copyFile: 1,
};
const HANDLE_CALLS = {
  write: 'write',
  writev: 'writev',
  writeFile: 'writeFile',
  appendFile: 'appendFile',
  truncate: 'ftruncate',
  sync: 'fsync',
  datasync: 'fdatasync',
};

/** Inside a wrapped call: the calls that it makes are not counted again. */
let isNested = false;

function judge(call: string, target: unknown, detail = ''): Verdict | null {
  const file = isNested ? null : fileOf(target);
  if (file === null) return null;
  for (const watcher of watchers) {
    const verdict = watcher.judge(call, file, detail);
    if (verdict) return verdict;
  }
  return null;
}

function fileOf(target: unknown): string | null {
  if (typeof target === 'string') return path.resolve(target);
  const link = `/proc/self/fd/${String(target)}`;
  return typeof target === 'number' && fs.existsSync(link) ? fs.readlinkSync(link) : null;
}

function nested<T>(call: () => T): T {
  const was = isNested;
  isNested = true;
  try {
    return call();
  } finally {
    isNested = was;
  }
}

function now<T>(verdict: Verdict | null, errorOf: (verdict: Verdict) => Error, call: () => T): T {
  if (!verdict) return nested(call);
  if (verdict.isApplied) nested(call);
  throw errorOf(verdict);
}

async function later(verdict: Verdict | null, call: () => unknown): Promise<unknown> {
  if (!verdict) return nested(call);
  if (verdict.isApplied) await nested(call);
  throw fsError(verdict);
}

const fsError = ({ code }: Verdict): Error =>
  Object.assign(new Error(`${code}: ${MESSAGES[code].toLowerCase()} (injected)`), { code });

const rocksError = ({ code }: Verdict): Error => new Error(`IO error: injected: ${MESSAGES[code]}`);

/** Returns the function that undoes it. */
function wrapAll(dir: string): () => void {
  const undo: (() => void)[] = [];
  const replace: Replace = (owner, name, wrap) => {
    const calls = owner as Record<string, Call | undefined>;
    const real = calls[name];
    if (!real) return;
    // util.promisify() looks for symbols on some of them.
    calls[name] = Object.defineProperties(wrap(real), Object.getOwnPropertyDescriptors(real));
    undo.push(() => (calls[name] = real));
  };
  wrapFs(replace, dir);
  wrapSqlite(replace);
  replace(binding, 'open', (real) => (storeDir, options) => {
    const verdict = judge('rocksdb-open', storeDir);
    if (verdict) throw rocksError(verdict);
    return failingStore(real(storeDir, options) as NativeStore, storeDir as string);
  });
  syncBuiltinESMExports();
  return () => {
    for (const step of undo) step();
    syncBuiltinESMExports();
  };
}

function wrapFs(replace: Replace, dir: string): void {
  // Node.js loads its recursive removal at the first use, and that keeps the functions which it finds then.
  fs.rmSync(path.join(dir, 'no such file'), { recursive: true, force: true });
  for (const [name, at] of Object.entries(FS_CALLS)) {
    replace(
      fs,
      `${name}Sync`,
      (real) =>
        (...args) =>
          now(judge(name, args[at]), fsError, () => real(...args)),
    );
    replace(
      fs.promises,
      name,
      (real) =>
        (...args) =>
          later(judge(name, args[at]), () => real(...args)),
    );
    replace(fs, name, (real) => (...args) => {
      const verdict = judge(name, args[at]);
      if (!verdict) return nested(() => real(...args));
      const done = args.pop() as (err: Error) => void;
      const fail = (): void => done(fsError(verdict));
      return verdict.isApplied ? nested(() => real(...args, fail)) : process.nextTick(fail);
    });
  }
  replace(fs.promises, 'open', (open) => async (...given) => {
    const handle = (await open(...given)) as fs.promises.FileHandle & Record<string, Call>;
    for (const [method, name] of Object.entries(HANDLE_CALLS)) {
      const real = handle[method]!;
      handle[method] = (...args) => later(judge(name, handle.fd), () => real.apply(handle, args));
    }
    return handle;
  });
  // It has kept the function that node:fs had when it was loaded.
  replace(nodeFs, 'datasync', (real) => (fd) => later(judge('fdatasync', fd), () => real(fd)));
}

/** A statement that fails is never applied. */
function wrapSqlite(replace: Replace): void {
  const db = openSqlite(':memory:');
  const statement = db.prepare('SELECT 1');
  const { SqliteError } = db.constructor as unknown as {
    SqliteError: new (message: string, code: string) => Error;
  };
  replace(
    Object.getPrototypeOf(statement) as object,
    'run',
    (real) =>
      function (...args) {
        const { database, source } = this as typeof statement;
        const isWrite = source === 'COMMIT' || (!database.inTransaction && !source.startsWith('BEGIN'));
        const what = `${source.split(' ')[0]} ${typeof args[0] === 'string' ? args[0] : ''}`;
        const verdict = isWrite ? judge('sqlite', database.name, what) : null;
        if (!verdict) return real.apply(this, args);
        throw verdict.code === 'ENOSPC'
          ? new SqliteError('database or disk is full', 'SQLITE_FULL')
          : new SqliteError('disk I/O error', 'SQLITE_IOERR');
      },
  );
  db.close();
}

function failingStore(store: NativeStore, dir: string): NativeStore {
  let stuck: Verdict | null = null;
  const write = <T>(name: string, call: () => T): T => {
    if (stuck) throw rocksError(stuck);
    const verdict = judge(name, dir);
    if (verdict?.isSticky) stuck = verdict;
    return now(verdict, rocksError, call);
  };
  return {
    get shared() {
      return store.shared;
    },
    batch(): NativeBatch {
      const batch = nested(() => store.batch());
      return {
        put: (key, value) => batch.put(key, value),
        delete: (key) => batch.delete(key),
        clear: () => batch.clear(),
        write: (sync) => write(sync ? 'rocksdb-sync' : 'rocksdb-write', () => batch.write(sync)),
        get length(): number {
          return batch.length;
        },
      };
    },
    async flush(): Promise<void> {
      let flushing = Promise.resolve();
      try {
        write('rocksdb-flush', () => void (flushing = store.flush()));
      } finally {
        await flushing;
      }
    },
    liveFiles: () => store.liveFiles(),
    deleteRange: (gte, lt) => write('rocksdb-delete', () => store.deleteRange(gte, lt)),
    deleteAllFrom(gte, failed): void {
      try {
        write('rocksdb-delete', () => store.deleteAllFrom(gte, failed));
      } catch (err) {
        process.nextTick(failed, err);
      }
    },
    *purgeInSteps(gte, lt): Generator<void, number> {
      for (const steps = store.purgeInSteps(gte, lt); ; yield) {
        const step = write('rocksdb-purge', () => steps.next());
        if (step.done) return step.value;
      }
    },
    get: (key) => store.get(key),
    read: (gte, lt, limit, bytes, mode) => store.read(gte, lt, limit, bytes, mode),
    reclaimPurged: (rows) => store.reclaimPurged(rows),
    reclaimWhenQuiet: () => store.reclaimWhenQuiet(),
    isReclaiming: () => store.isReclaiming(),
    removeLeftovers: () => store.removeLeftovers(),
    property: (name) => store.property(name),
    close: () => (stuck ? closeUnflushed(store, dir) : store.close()),
  };
}

/** RocksDB cannot flush while its directory is elsewhere. */
async function closeUnflushed(store: NativeStore, dir: string): Promise<void> {
  const away = `${dir}.away`;
  nested(() => fs.renameSync(dir, away));
  try {
    await store.close();
  } finally {
    nested(() => fs.renameSync(away, dir));
  }
}
