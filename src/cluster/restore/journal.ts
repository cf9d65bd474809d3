/** The files in which a command records its change of main, so that the next command can finish it after a kill. */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import path from 'node:path';
import { readIfThere } from '../../engine/absent-files.js';
import { replaceFile } from '../../engine/replace-file.js';
import { BranchRegistry } from '../branches/registry/registry.js';

export interface ChangeJournal {
  /** The name of the branch that was made to become main; absent: it existed before. */
  readonly temporary?: string | undefined;
  /** The computes of this host that are to run afterwards. */
  readonly running: readonly string[];
  /** The storage nodes of this host that are to run afterwards. */
  readonly nodes?: readonly string[];
  /** Set before the names are exchanged. */
  readonly exchange?: { readonly formerId: string; readonly nextId: string };
}

const fileOf = (home: string): string => path.join(home, 'main-change.json');

/** An upgrade does much before it takes the lock for changes, and has a journal of its own for that. */
export const upgradeJournalFile = (home: string): string => path.join(home, 'upgrade.json');

/** Whether a command is changing main, or was interrupted at it. */
export function isUnfinished(home: string): boolean {
  return (
    [fileOf(home), upgradeJournalFile(home)].some((file) => existsSync(file)) ||
    BranchRegistry.use(home, ({ settingsSource }) => settingsSource !== null)
  );
}

export function readJournal(home: string): ChangeJournal | null {
  return JSON.parse(readIfThere(fileOf(home)) ?? 'null') as ChangeJournal | null;
}

/** Null removes it. The caller holds the lock for changes. */
export function writeJournal(home: string, journal: ChangeJournal | null): Promise<void> {
  return journal ? replaceFile(fileOf(home), JSON.stringify(journal)) : rm(fileOf(home), { force: true });
}
