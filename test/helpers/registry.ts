/** Registries of branches in memory. */
import { BranchRegistry } from '../../src/cluster/branches/registry/registry.js';
import type { Entry } from '../../src/cluster/records/branch-entries.js';
import { presentEntries, type Earlier } from '../../src/migrations/branch-entries.js';

export const day = (n: number): string => `2026-01-0${n}T00:00:00.000Z`;

export type EarlierRecord = Earlier & Partial<Pick<Entry, 'lsn' | 'committedAt'>>;

/** A record of release 0.14 or earlier. Its volume has the ID `name`, unless `more` says otherwise. */
export function earlier(
  name: string,
  parentId: string,
  made: number,
  more: Partial<EarlierRecord> = {},
): EarlierRecord {
  const usual = { lsn: '0/1', committedAt: null, expiresAt: null, isProtected: false, state: 'ready' };
  return { name, volumeId: name, parentId, createdAt: day(made), postgresMajor: 17, ...usual, ...more };
}

/** The cluster's first volume is called "first". */
export function registryOf(...records: EarlierRecord[]): BranchRegistry {
  const first = { volumeId: 'first', createdAt: day(1), postgresMajor: 17 };
  return new BranchRegistry(first, presentEntries<unknown>(records) as Entry[]);
}
