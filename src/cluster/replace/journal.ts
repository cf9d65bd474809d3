/**
 * The journal in which a command records its replacement of a volume: a restore, an upgrade, an undo, a rewind or a
 * reset. Each replacement has a file, and a lock that its command holds, so the next command knows which were interrupted.
 */
import { randomUUID } from 'node:crypto';
import { existsSync, promises as fs, readdirSync } from 'node:fs';
import path from 'node:path';
import { readIfThere, unlessAbsentNow } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { replaceFile } from '../../base/replace-file.js';
import { TEXT } from '../../base/rules.js';
import { parseStored, TEXTS, withFields } from '../../base/stored-json.js';
import { syncPath } from '../../base/sync-path.js';
import { MAIN, readRegistry } from '../branches/registry/registry.js';
import { clusterLayout } from '../directory/layout.js';
import { isHeld, replacementLock, whileReplacing } from '../directory/lock.js';

export interface Replacement {
  /** The ID of the branch that gets another volume. */
  readonly identity: string;
  /** The name of the branch that is made to take its place; absent: that one existed before. */
  readonly temporary?: string | undefined;
  /** The computes of this host that are stopped for it, and are to run afterwards. */
  readonly running: readonly string[];
  /** The settings of their command lines, for a branch. */
  readonly settings?: Readonly<Record<string, string>> | undefined;
  /** The storage nodes of this host that are to run afterwards. */
  readonly nodes?: readonly string[] | undefined;
  /** Set before the names are exchanged. `isDiscarded`: the former volume is deleted afterwards. */
  readonly exchange?:
    | { readonly formerId: string; readonly nextId: string; readonly isDiscarded?: boolean }
    | undefined;
  /** What the user must be told once the names are exchanged, by whichever command completes that. */
  readonly warnings?: readonly string[] | undefined;
  /** An upgrade's result, for a repeated command. */
  readonly upgraded?: unknown;
}

const REPLACEMENT = withFields({ identity: TEXT, running: TEXTS });

const directoryOf = (home: string): string => path.join(home, 'replacements');
const fileOf = (home: string, id: string): string => path.join(directoryOf(home), `${id}.json`);
/** Releases up to 0.7 had one journal for changes of main, and another for upgrades. */
const earlierFiles = (home: string): string[] =>
  ['upgrade.json', 'main-change.json'].map((name) => path.join(home, name));

export class Journal {
  isEnded = false;

  private constructor(
    private readonly file: string,
    public entry: Replacement,
    /** The files that end with it. */
    private readonly earlier: readonly string[] = [],
  ) {}

  /** Records a replacement for the duration of `work`. The record stays unless `work` ends it. */
  static async use<T>(home: string, entry: Replacement, work: (journal: Journal) => Promise<T>): Promise<T> {
    const id = randomUUID();
    if (await fs.mkdir(directoryOf(home), { recursive: true, mode: 0o700 })) await syncPath(home);
    return whileReplacing(clusterLayout(home), id, async () => {
      const journal = new Journal(fileOf(home, id), entry);
      await journal.record({});
      return work(journal);
    });
  }

  /** The replacements whose commands have ended. Only the holder of the lock for changes may act on them. */
  static interrupted(home: string): Journal[] {
    const left = idsIn(home).filter((id) => !isHeld(lockOf(home, id)));
    // Read after the check of the lock, because a command removes its file before it releases that.
    const journals = left.flatMap((id) => {
      const entry = read<Replacement>(fileOf(home, id), REPLACEMENT);
      return entry ? new Journal(fileOf(home, id), entry, [lockOf(home, id)]) : [];
    });
    const files = earlierFiles(home).filter((file) => existsSync(file));
    if (files.length === 0) return journals;
    return [new Journal(files.at(-1)!, earlierEntry(home), files), ...journals];
  }

  async record(change: Partial<Replacement>): Promise<void> {
    const entry = { ...this.entry, ...change };
    await replaceFile(this.file, JSON.stringify(entry));
    this.entry = entry;
  }

  async end(): Promise<void> {
    if (this.isEnded) return;
    for (const file of [...this.earlier, this.file]) await fs.rm(file, { force: true });
    // A record that came back after a power failure would start servers that were stopped since.
    await syncPath(path.dirname(this.file));
    this.isEnded = true;
  }
}

/** Whether a replacement was interrupted, on this host or another. */
export function isInterrupted(home: string): boolean {
  return Journal.interrupted(home).length > 0 || Boolean(readRegistry(home).main.settingsFrom);
}

/** Whether a command is changing main, or was interrupted at it. */
export function isChangingMain(home: string): boolean {
  return (
    idsIn(home).some((id) => read<Replacement>(fileOf(home, id), REPLACEMENT)?.identity === MAIN) ||
    earlierFiles(home).some((file) => existsSync(file)) ||
    Boolean(readRegistry(home).main.settingsFrom)
  );
}

function idsIn(home: string): string[] {
  const names = unlessAbsentNow(() => readdirSync(directoryOf(home)), [], 'EACCES');
  return names.flatMap((name) => /^(.+)\.json$/.exec(name)?.[1] ?? []);
}

const lockOf = (home: string, id: string): string => replacementLock(clusterLayout(home), id);

/** Throws CLUSTER_MANIFEST. */
function read<T>(file: string, schema = withFields({})): T | null {
  const text = readIfThere(file);
  if (text === null) return null;
  return parseStored(
    text,
    schema,
    () =>
      new DbError('CLUSTER_MANIFEST', `could not read ${file}: it is damaged`, {
        hint: 'Remove it, and check "aurora branch list" for a branch that is stopped or left over.',
      }),
  );
}

/** An upgrade's file has `branch` for `temporary`, and outlasts the other one. */
function earlierEntry(home: string): Replacement {
  const [upgrade, change] = earlierFiles(home).map((file) =>
    read<Replacement & { branch?: string; mainId?: string }>(file),
  );
  const nextId = readRegistry(home).main.volumeId;
  const { branch, mainId: formerId = nextId } = upgrade ?? {};
  const exchange =
    change?.exchange ?? upgrade?.exchange ?? (formerId === nextId ? null : { formerId, nextId });
  return {
    running: [],
    ...upgrade,
    ...change,
    identity: MAIN,
    temporary: change?.temporary ?? branch ?? upgrade?.temporary,
    exchange: exchange ?? undefined,
  };
}
