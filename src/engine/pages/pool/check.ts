/**
 * The mode in which tests compare with storage every page from the pool, every write that a compute drops, and every
 * block that a warm start adopts or a compute borrows. Daemons append differences to the file that AURORA_POOL_CHECK names, and what they
 * have compared to one beside it.
 */
import { appendFileSync, readFileSync } from 'node:fs';
import { unlessAbsentNow } from '../../../base/absent-files.js';

/** What computes have compared. */
export interface Compared {
  hits: number;
  droppedWrites: number;
  adoptedBlocks: number;
  borrowedBlocks: number;
}

const countsOf = (file: string): string => `${file}.counts`;

export class PoolCheck {
  private readonly counted: Compared = { hits: 0, droppedWrites: 0, adoptedBlocks: 0, borrowedBlocks: 0 };
  private readonly written: Compared = { hits: 0, droppedWrites: 0, adoptedBlocks: 0, borrowedBlocks: 0 };

  constructor(private readonly file: string) {}

  /** Null unless AURORA_POOL_CHECK is set. */
  static fromEnvironment(): PoolCheck | null {
    const file = process.env['AURORA_POOL_CHECK'];
    return file ? new PoolCheck(file) : null;
  }

  differs(what: string): void {
    appendFileSync(this.file, `${new Date().toISOString()} process ${process.pid}: ${what}\n`);
  }

  /** Tests kill daemons, so a count is written whenever it has grown by an eighth, not at the end. */
  count(kind: keyof Compared, added: number): void {
    const { counted, written } = this;
    counted[kind] += added;
    if (counted[kind] < written[kind] * 1.125) return;
    appendFileSync(countsOf(this.file), `${kind} ${counted[kind] - written[kind]}\n`);
    written[kind] = counted[kind];
  }
}

/** Returns how much has been compared, at least. Throws if anything has differed. */
export function comparedBy(file: string): Compared {
  const read = (name: string): string => unlessAbsentNow(() => readFileSync(name, 'utf8'), '');
  const differences = read(file);
  if (differences !== '') throw new Error(`pages have differed from storage (${file}):\n${differences}`);
  const compared: Compared = { hits: 0, droppedWrites: 0, adoptedBlocks: 0, borrowedBlocks: 0 };
  for (const [, kind, count] of read(countsOf(file)).matchAll(
    /^(hits|droppedWrites|adoptedBlocks|borrowedBlocks) (\d+)$/gm,
  ))
    compared[kind as keyof Compared] += Number(count);
  return compared;
}

/** As comparedBy(), but also throws if there has been no hit. */
export function assertPoolChecked(file: string): Compared {
  const compared = comparedBy(file);
  if (compared.hits === 0)
    throw new Error('the pool was to be checked, but no compute had a hit in it; is AURORA_POOL_SIZE set?');
  return compared;
}
