/** The WAL of a workload, and what PostgreSQL's own recovery has made of it. record.ts writes one. */
import { createHash } from 'node:crypto';
import type { CheckPoint } from '../../../../src/engine/control/index.js';
import type { Lsn } from '../../../../src/engine/lsn.js';
import { pdLower, pdUpper } from '../../../../src/engine/page/header.js';
import { ForkNumber, type RelFileLocator } from '../../../../src/engine/wal/types.js';

export interface Recording {
  /** pg_control before the workload, and the WAL from `begin` to its shutdown checkpoint, in base64. */
  readonly control: string;
  readonly wal: string;
  readonly begin: Lsn;
  /** The digests of the workload's pages, with nothing masked. */
  readonly forks: (RelFileLocator & { readonly fork: number; readonly pages: string[] })[];
  /** Those of the multixacts' pages, by the SLRU's name and the page's number. */
  readonly multixacts: Record<string, string>;
  /** That of the last record, as pg_controldata shows it. */
  readonly counters: Pick<CheckPoint, 'nextMulti' | 'nextMultiOffset' | 'logicalDecoding'>;
  /** pg_waldump's lines for all records but those of transactions, which have times. */
  readonly lines: string[];
}

export const recordingFile = (major: number): URL => new URL(`${major}.json.br`, import.meta.url);

/** `fork` null: a page of an SLRU. The unused space of a main fork's page is left out. */
export function digestOf(page: Buffer, fork: number | null): string {
  const used = fork === ForkNumber.main ? Buffer.from(page).fill(0, pdLower(page), pdUpper(page)) : page;
  return createHash('sha256').update(used).digest('hex').slice(0, 16);
}
