/**
 * A compute's own settings files: those that were edited while it was a replica. As in PostgreSQL, such an edit
 * stays with that server, also after its promotion. The volume never gets it, because a rule that was meant for
 * one server would then admit clients to all of them. A further edit on the primary ends that.
 */
import { realpath } from 'node:fs/promises';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { syncPath } from '../../base/sync-path.js';
import { namedFiles, type NamedFile } from '../files/named-files.js';
import { ACCESS_FILES } from '../files/volume-files.js';
import type { SettingsOnDisk } from './check.js';
import { digest, readBaseline, readEach, type Baseline, type Edit, type KnownContent } from './edits.js';

export interface OwnFile extends Edit {
  /** The volume's version; null if it has none. */
  readonly stored: Edit['content'];
}

const keyOf = (content: Edit['content']): string => (content === null ? '' : digest(content));

export function ownContents(own: readonly Edit[]): KnownContent[] {
  return own.map(({ name, content }) => [name, keyOf(content)]);
}

export function isOwn(baseline: Baseline | null, { name, content }: Edit): boolean {
  if (baseline?.role === 'replica') return true;
  return baseline?.own?.some(([file, key]) => file === name && key === keyOf(content)) ?? false;
}

/** Names the own files of access rules of the primary whose data directory is at this link. */
export async function ownRulesIn(place: string): Promise<string[]> {
  const dataDir = await unlessAbsent(realpath(place), null, 'EACCES');
  const baseline = dataDir === null ? null : await readBaseline(dataDir);
  if (!baseline?.own?.length) return [];
  const names = baseline.own.map(([name]) => name);
  const own = (await readEach(dataDir!, names)).filter((file) => isOwn(baseline, file));
  const ofRules = [...ACCESS_FILES, ...(await namedFiles(dataDir!, {})).ofAccess];
  return own.map(({ name }) => name).filter((name) => ofRules.includes(name));
}

/** Those of the own files that are still as they were. */
export function stillOwn(own: readonly OwnFile[], onDisk: readonly Edit[]): OwnFile[] {
  return own.filter(({ content }, i) => keyOf(onDisk[i]!.content) === keyOf(content));
}

/**
 * The files that settings name, as the volume is to have them. `stored`: those that it has now. They all stay, since
 * the volume's version of an own file may name them.
 */
export function namedForVolume(
  found: readonly NamedFile[],
  own: readonly OwnFile[],
  stored: readonly NamedFile[],
  isGone: (name: string) => boolean,
): readonly NamedFile[] {
  if (own.length === 0) return found;
  const isShared = (name: string): boolean => !own.some((file) => file.name === name);
  const kept = stored.filter(({ name }) => !isShared(name) || !isGone(name));
  const files = new Map([...kept, ...found.filter(({ name }) => isShared(name))].map((f) => [f.name, f]));
  return [...files.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** The settings files with the volume's version in place of each own one. */
export function configForVolume(
  found: SettingsOnDisk['config'],
  own: readonly OwnFile[],
): SettingsOnDisk['config'] {
  return found.flatMap((file) => {
    const { stored = file.content } = own.find(({ name }) => name === file.name) ?? {};
    return Buffer.isBuffer(stored) ? { name: file.name, content: stored } : [];
  });
}

/** No other copy of these files exists once the former data directory is removed. */
export async function syncOwnFiles(dataDir: string, own: readonly Edit[]): Promise<void> {
  const paths = new Set(own.filter(({ content }) => Buffer.isBuffer(content)).map(({ name }) => name));
  for (const { name } of own) paths.add(path.dirname(name)).add('.').add('..');
  for (const name of paths) await syncPath(path.join(dataDir, name));
}
