/** The files through which a borrower's daemon and its page-in library work together (pagein/PROTOCOL.md). */
import { promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { writeLsn, type Lsn } from '../../engine/lsn.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { RANGE_BYTES } from '../../engine/pages/block-list.js';
import { LocalFiles, type FileOwner } from '../pagein/files.js';

const LOANS = 'loans';
const REPORT = 'borrowed';
const KEPT_AT = 8;
const CHECKED_AT = 16;
/** See struct loan in preload/files/loan.c. */
const RUN_AT = 24;
const PATH_MAX = 4096;

/** A block in the files of a lender's run has the page of `point`, if its stamp is not later and no list has it. */
export interface Loan {
  /** The real path of the directory with its `data` and `maps`. */
  readonly runDir: string;
  readonly point: Lsn;
  /** Both computes are primaries, so all kinds of index are lent. */
  readonly isPrimary: boolean;
  /** BlockLists. */
  readonly excluded: readonly Buffer[];
}

/** All methods throw the file system's error. */
export class LoanFiles {
  /** Call it before PostgreSQL starts. The first `keptBytes` that are borrowed stay on the borrower's disk. */
  constructor(
    private readonly mapsDir: string,
    private readonly owner: FileOwner | null,
    isChecked: boolean,
    keptBytes = 0,
  ) {
    const report = Buffer.alloc(CHECKED_AT + 1).fill(Number(isChecked), CHECKED_AT);
    report.writeUIntLE(Math.floor(keptBytes / BLCKSZ), KEPT_AT, 6);
    new LocalFiles(mapsDir, owner).write(REPORT, report);
  }

  get borrowedBlocks(): number {
    return unlessAbsentNow(() => readFileSync(path.join(this.mapsDir, REPORT)).readUIntLE(0, 6), 0);
  }

  /** The library tries them in this order. One that has ended needs no withdrawal. */
  async publish(loans: readonly Loan[]): Promise<void> {
    const file = path.join(this.mapsDir, LOANS);
    await fs.writeFile(`${file}.new`, loans.flatMap(encode), { mode: 0o600 });
    if (this.owner) await fs.chown(`${file}.new`, this.owner.uid, this.owner.gid);
    await fs.rename(`${file}.new`, file);
  }
}

function encode({ runDir, point, isPrimary, excluded }: Loan): Buffer[] {
  const lists = excluded.filter(({ length }) => length > 0);
  const head = Buffer.alloc(RUN_AT + PATH_MAX);
  const parts = [
    head,
    ...lists.flatMap((list) => [Buffer.from(Uint32Array.of(list.length / RANGE_BYTES).buffer), list]),
  ];
  const size = parts.reduce((sum, { length }) => sum + length, 0);
  const padding = Buffer.alloc(size % 8);
  writeLsn(head, point, 0);
  head.writeUInt32LE(size + padding.length, 8);
  head.writeUInt32LE(lists.length, 12);
  head.writeUInt32LE(Number(isPrimary), 16);
  head.write(runDir, RUN_AT, PATH_MAX - 1);
  return [...parts, padding];
}
