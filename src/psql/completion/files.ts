/** Names of files, quoted where psql or the server would not accept them as they are. */
import fs from 'node:fs';
import path from 'node:path';
import { expandTilde } from '../io.js';

/** Characters that need no quotes in an argument of a backslash command. */
const PLAIN = /^[\w./~+@%,-]*$/;

/** An argument of a backslash command as far as it is typed, with or without the quote that begins it. */
export async function fileArguments(typed: string, env: NodeJS.ProcessEnv): Promise<string[]> {
  const isQuoted = typed.startsWith("'");
  const found = await filesLike(isQuoted ? unquote(typed.slice(1)) : typed, env);
  if (!isQuoted && found.every((name) => PLAIN.test(name))) return found;
  return found.map((name) => `'${closed(name.replaceAll('\\', '\\\\'))}`);
}

/** The same in a string of SQL, behind its quote. */
export async function fileStrings(typed: string, env: NodeJS.ProcessEnv): Promise<string[]> {
  return (await filesLike(typed.replaceAll("''", "'"), env)).map(closed);
}

/** Closes the quote, except after a directory, where a name may follow. */
function closed(name: string): string {
  return name.replaceAll("'", "''") + (name.endsWith('/') ? '' : "'");
}

const unquote = (text: string): string => text.replaceAll("''", "'").replace(/\\(.)/g, '$1');

async function filesLike(typed: string, env: NodeJS.ProcessEnv): Promise<string[]> {
  const slash = typed.lastIndexOf('/') + 1;
  const directory = typed.slice(0, slash);
  const where = expandTilde(directory, env) || '.';
  const found: string[] = [];
  for (const entry of await fs.promises.readdir(where, { withFileTypes: true })) {
    if (!entry.name.startsWith(typed.slice(slash))) continue;
    const takesSlash =
      entry.isDirectory() || (entry.isSymbolicLink() && (await isDirectory(path.join(where, entry.name))));
    found.push(`${directory}${entry.name}${takesSlash ? '/' : ''}`);
  }
  return found.sort();
}

async function isDirectory(file: string): Promise<boolean> {
  return fs.promises.stat(file).then(
    (stat) => stat.isDirectory(),
    () => false, // a link to nowhere
  );
}
