/**
 * Translates between the names of the directories that this process holds open (base/daemon/held-directory.ts) and
 * their paths in /proc, which lead to them wherever they are moved. Files are written by the path, and users see the name.
 */
import path from 'node:path';

const DESCRIPTOR_PATH = /\/proc\/\d+\/fd\/\d+/g;
const namesByPath = new Map<string, string>();
const placeChecks: (() => void)[] = [];

/** `check` must not return if its directory has been moved. */
export function addPlaceCheck(check: () => void): void {
  placeChecks.push(check);
}

/** Must precede work that creates or removes files by a directory's name. RocksDB does, because its add-on resolves the path. */
export function checkPlaces(): void {
  for (const check of placeChecks) check();
}

export function recordHeld(heldAs: string, name: string): void {
  namesByPath.set(heldAs, name);
}

/** Returns a path to the file that moves with its directory. A file outside of all held directories keeps its name. */
export function heldPath(file: string): string {
  for (const [heldAs, name] of namesByPath)
    if (file.startsWith(name + path.sep)) return heldAs + file.slice(name.length);
  return file;
}

/** Replaces each such path in a text by the directory's name. */
export function withDirectoryNames(text: string): string {
  return text.replace(DESCRIPTOR_PATH, (heldAs) => namesByPath.get(heldAs) ?? heldAs);
}

/** The same for the text of a JSON value. */
export function jsonWithDirectoryNames(json: string): string {
  return json.replace(DESCRIPTOR_PATH, (heldAs) => JSON.stringify(withDirectoryNames(heldAs)).slice(1, -1));
}
