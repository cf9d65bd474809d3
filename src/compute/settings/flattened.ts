/**
 * A copy of postgresql.conf with its included files inlined. If a line of an included file prevents
 * PostgreSQL from starting, it runs with such a copy minus that line, because the compute may not be allowed
 * to change the file itself.
 */
import { execFile } from 'node:child_process';
import path from 'node:path';
import { removeFile } from '../../base/absent-files.js';
import { writeFiles } from '../files/file-bundle.js';
import { confEntries, isInclude, namedFiles, quotedValue } from '../files/named-files.js';
import type { PgInstall } from '../../postgres/install.js';

export const MAIN_FILE = 'postgresql.conf';
export const FALLBACK_FILE = 'postgresql.fallback.conf';
const READ_MS = 10_000;
const BYTES_MAX = 16 * 1024 * 1024;

export interface FlatLine {
  /** Relative to the data directory, or absolute. */
  readonly file: string;
  /** Its place in that file, from 0. */
  readonly index: number;
  readonly text: string;
  /** It is a line of postgresql.conf, as it is written there. */
  readonly isOwn: boolean;
}

/** New texts for lines, by keyOf(). A line that was edited since has another key, and so takes effect. */
export type Replacements = ReadonlyMap<string, string>;

export const keyOf = ({ file, text }: FlatLine): string => `${file}\n${text}`;

/** A directive stays if its file cannot be read or includes itself, for PostgreSQL to report. */
export async function flatten(install: PgInstall, dataDir: string): Promise<FlatLine[]> {
  const { includes } = await namedFiles(dataDir, {});
  const expand = async (file: string, above: readonly string[]): Promise<FlatLine[] | null> => {
    const content = above.includes(file) ? null : await readAsServer(install, path.resolve(dataDir, file));
    if (content === null) return null;
    const lines: FlatLine[] = [];
    for (const [index, text] of content.split('\n').entries()) {
      const line = { file, index, text, isOwn: file === MAIN_FILE };
      const [entry] = confEntries(text);
      if (!entry || !isInclude(entry)) {
        lines.push(line);
        continue;
      }
      const kept = (directive: string, target: string): FlatLine =>
        line.isOwn && directive === entry.name
          ? line
          : { ...line, isOwn: false, text: `${directive} ${quotedValue(target)}` };
      const named = includes.get(`${file}, line ${index + 1}`) ?? [];
      if (named.length === 0)
        lines.push(kept(entry.name, path.resolve(dataDir, path.dirname(file), entry.value)));
      const directive = entry.name === 'include_dir' ? 'include' : entry.name;
      for (const name of named)
        lines.push(
          ...((await expand(name, [...above, file])) ?? [kept(directive, path.resolve(dataDir, name))]),
        );
    }
    return lines;
  };
  return (await expand(MAIN_FILE, [])) ?? [];
}

/** Writes the copy from the files as they are now, or removes it if no line is replaced any more. Returns whether it exists. */
export async function writeFallback(
  install: PgInstall,
  dataDir: string,
  replacements: Replacements,
): Promise<boolean> {
  const lines = await flatten(install, dataDir);
  if (!lines.some((line) => replacements.has(keyOf(line)))) {
    removeFile(path.join(dataDir, FALLBACK_FILE));
    return false;
  }
  const text = [
    '# Written by OpenAurora at each start and reload; edits here are lost.',
    ...lines.map((line) => replacements.get(keyOf(line)) ?? line.text),
  ];
  const content = Buffer.from(`${text.join('\n')}\n`);
  await writeFiles(dataDir, [{ name: FALLBACK_FILE, content }], install.runAs, true);
  return true;
}

/**
 * A daemon running as root must not copy a file that PostgreSQL's account cannot read. Returns null for one.
 */
function readAsServer({ runAs }: PgInstall, file: string): Promise<string | null> {
  const options = {
    timeout: READ_MS,
    maxBuffer: BYTES_MAX,
    ...(runAs && { uid: runAs.uid, gid: runAs.gid }),
  };
  return new Promise((resolve, reject) => {
    execFile('cat', [file], options, (err, text) => {
      if (err && typeof err.code !== 'number') reject(err);
      else resolve(err ? null : text);
    });
  });
}
