/**
 * Edits of settings files that the volume does not have: made while the compute was stopped, or refused while
 * it ran. A baseline beside each data directory tells them from files that are merely older than the
 * volume's.
 */
import { createHash } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { readJson, unlessAbsent } from '../../base/absent-files.js';
import type { ComputeRole } from '../../engine/computes/types.js';
import { replaceFile } from '../../base/replace-file.js';
import { BASELINE_FILE } from '../dirs.js';
import { namedFiles, type NamedFile } from '../files/named-files.js';
import { readInside } from '../files/read-inside.js';
import { CONFIG_FILES } from '../files/volume-files.js';

/** A file's name, and the digest of a content that does not count as an edit. A file may have several. */
export type KnownContent = readonly [name: string, digest: string];

export interface Baseline {
  readonly role: ComputeRole;
  readonly known: readonly KnownContent[];
  /** A primary's own files (own-files.ts). All edits of a replica are its own. */
  readonly own?: readonly KnownContent[];
}

export interface Edit {
  readonly name: string;
  /** As readInside() returns it; null if the file was removed. */
  readonly content: Buffer | string | null;
}

export interface Edits {
  readonly dataDir: string;
  /** Null after an earlier release or a power failure: every file may be an edit then. */
  readonly baseline: Baseline | null;
  readonly files: readonly Edit[];
  /** Directories that the settings name. PostgreSQL wants them even when they are empty. */
  readonly directories: readonly NamedFile[];
}

/** Whatever has happened to the former directory, the next start must not depend on it. */
const UNREACHABLE = ['EACCES', 'ENOTDIR', 'ELOOP'];

type Settings = Readonly<Record<string, string>>;

export function digest(content: Buffer | string): string {
  return createHash('sha256').update(content).digest('hex');
}

export function knownContents(files: readonly NamedFile[]): KnownContent[] {
  return files.flatMap(({ name, content }) => (content === null ? [] : [[name, digest(content)] as const]));
}

/** Checks whether the baseline has the file with this content, or lacks it when there is none. */
export function isInBaseline(baseline: Baseline | null, { name, content }: Edit): boolean {
  const digests = (baseline?.known ?? []).flatMap(([file, key]) => (file === name ? [key] : []));
  return content === null ? digests.length === 0 : digests.includes(digest(content));
}

/** An empty settings file is taken for an accident, like a missing one; but a user may well delete the last user name map. */
export function isEmptied({ name, content }: Edit): boolean {
  const mustHaveText = name !== 'pg_ident.conf' && (CONFIG_FILES as readonly string[]).includes(name);
  return mustHaveText && Buffer.isBuffer(content) && content.length === 0;
}

function hadContent(baseline: Baseline | null, name: string): boolean {
  return baseline?.known.some(([file, key]) => file === name && key !== digest('')) ?? false;
}

export async function writeBaseline(
  dataDir: string,
  baseline: Baseline,
  { isDurable = false } = {},
): Promise<void> {
  await replaceFile(baselineFile(dataDir), JSON.stringify(baseline), { isDurable });
}

/** Reads the settings files and all that they name. `settings`: those of the command line. */
export async function settingsFilesIn(dataDir: string, settings: Settings): Promise<NamedFile[]> {
  const config = await readEach(dataDir, CONFIG_FILES);
  const { files } = await namedFiles(dataDir, settings);
  return [...config.filter(({ content }) => content !== null), ...files];
}

export function readEach(dataDir: string, names: readonly string[]): Promise<Edit[]> {
  return Promise.all(names.map(async (name) => ({ name, content: await readInside(dataDir, name) })));
}

/** Finds the edits in a data directory, or in the one that a link names. Null when there are none. */
export async function findEdits(place: string, settings: Settings): Promise<Edits | null> {
  const dataDir = await unlessAbsent(fs.realpath(place), null, ...UNREACHABLE);
  if (dataDir === null) return null;
  const [baseline, all] = await Promise.all([readBaseline(dataDir), settingsFilesIn(dataDir, settings)]);
  const found = all.filter((file) => !isEmptied(file));
  const names = new Set(found.map(({ name }) => name));
  const unnamed = new Set(baseline?.known.map(([name]) => name).filter((name) => !names.has(name)));
  // The disk is a cache: files that are missing from a half-deleted directory are no edits.
  const isWhole = CONFIG_FILES.every((name) => names.has(name) || !hadContent(baseline, name));
  for (const name of CONFIG_FILES) unnamed.delete(name);
  const others = (await readEach(dataDir, [...unnamed])).filter(({ content }) => isWhole || content !== null);
  const present = found.filter(({ content }) => content !== null);
  const files = [...present, ...others].filter((file) => !isInBaseline(baseline, file));
  const directories = found.filter(({ content }) => content === null);
  return files.length === 0 ? null : { dataDir, baseline, files, directories };
}

/** The files that the settings of the data directory at this link name, or have named during its run. */
export async function namesOfSettings(place: string, settings: Settings): Promise<Set<string>> {
  const dataDir = await fs.realpath(place);
  const [baseline, { files }] = await Promise.all([readBaseline(dataDir), namedFiles(dataDir, settings)]);
  return new Set([...(baseline?.known ?? []).map(([name]) => name), ...files.map(({ name }) => name)]);
}

export async function readBaseline(dataDir: string): Promise<Baseline | null> {
  return unlessAbsent(readJson<Baseline>(baselineFile(dataDir)), null, ...UNREACHABLE, 'EISDIR');
}

function baselineFile(dataDir: string): string {
  return path.join(path.dirname(dataDir), BASELINE_FILE);
}
