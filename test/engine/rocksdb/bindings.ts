/** What the tests of RocksDB share. */
import { spawnSync } from 'node:child_process';
import path from 'node:path';
import { AFTER_LAST_KEY, FIRST_KEY } from '../../../src/engine/pages/rocksdb/binding.js';
import { Rocks } from '../../../src/engine/pages/rows/rocks.js';
import { LOADER } from '../../helpers/loader.js';
import { useDirectory } from '../../helpers/fixture.js';

export const SIZES = { blockCacheBytes: 1 << 20, memtableBytes: 1 << 20 };

export const key = (n: number): Buffer => Buffer.from(`k${String(n).padStart(7, '0')}`);
/** Every fifth is as large as a page image, which RocksDB keeps in blob files. */
export const value = (n: number): Buffer => Buffer.alloc(n % 5 === 0 ? 8192 : 40, `${n} `);
export const numbers = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, i) => from + i);

export function fill(db: Rocks, from: number, to: number): void {
  const batch = db.batch();
  for (const n of numbers(from, to)) {
    batch.put(key(n), value(n));
    if (batch.length === 200) batch.write(false);
  }
  batch.write(false);
}

/** The numbers of all rows. Throws if one has another value than fill() gave it. */
export function content(db: Rocks): number[] {
  const rows = db.range(FIRST_KEY, AFTER_LAST_KEY);
  return numbers(0, rows.length / 2).map((i) => {
    const n = Number(rows[2 * i]!.toString().slice(1));
    if (!rows[2 * i + 1]!.equals(value(n))) throw new Error(`row ${n} has a wrong value`);
    return n;
  });
}

export function rethrow(err: Error): never {
  throw err;
}

export interface Scratch {
  /** A store's directory, which does not exist at the start of a test. */
  readonly dir: string;
  /** The store is closed after the test. */
  open(dir?: string): Promise<Rocks>;
  /** What the stores have reported. */
  readonly faults: string[];
}

export function scratchForEach(): Scratch {
  const opened: Rocks[] = [];
  const scratch = {
    dir: '',
    faults: [] as string[],
    async open(dir?: string): Promise<Rocks> {
      const db = await Rocks.open(dir ?? scratch.dir, SIZES, (fault) => scratch.faults.push(fault));
      opened.push(db);
      return db;
    },
  };
  const temp = useDirectory('for each test');
  beforeEach(() => {
    scratch.dir = temp.path('pages');
    scratch.faults.length = 0;
  });
  afterEach(async () => {
    for (const db of opened.splice(0)) await db.close();
  });
  return scratch;
}

/** Runs store-child.ts, and returns the rows that it leaves. */
export function writeAndBeKilled(dir: string): number[] {
  const program = path.join(import.meta.dirname, 'store-child.ts');
  const { signal, stderr } = spawnSync(process.execPath, [...LOADER, program, dir], { encoding: 'utf8' });
  if (signal !== 'SIGKILL') throw new Error(`the writer ended by itself: ${stderr}`);
  return [...numbers(0, 100), ...numbers(2900, 3100)];
}
