/** Access to the files of templates/. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { Major } from '../../engine/majors.js';
import { packageRoot } from '../../base/package-root.js';

export async function readTemplate(name: string): Promise<string> {
  return fs.readFile(path.join(packageRoot(), 'templates', name), 'utf8');
}

/** Returns a template without the settings that this version does not know, and without comments that are then left alone. */
export async function templateFor({ unknownSettings }: Major, name: string): Promise<string> {
  const isUnknown = (line: string): boolean => unknownSettings.includes(line.split(' ')[0]!);
  const paragraphs = (await readTemplate(name)).split('\n\n').flatMap((text) => {
    const lines = text.split('\n');
    const known = lines.filter((line) => !isUnknown(line));
    return known.length < lines.length && known.every((line) => line.startsWith('#')) ? [] : known.join('\n');
  });
  return paragraphs.join('\n\n');
}
