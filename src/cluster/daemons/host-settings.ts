/**
 * The settings that `aurora serve` was given for PostgreSQL's command line. They are in a file, so that they hold for
 * every server of the host, whichever command starts it.
 */
import path from 'node:path';
import { readJsonNow, removeFile } from '../../base/absent-files.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { homeOfBranch, type ClusterLayout } from '../directory/layout.js';
import type { VolumeInfo } from '../records/manifest.js';

type Settings = Readonly<Record<string, string>>;

const fileOf = (home: string): string => path.join(home, 'host-settings.json');

export function hostSettings(layout: ClusterLayout, { isBranch }: Pick<VolumeInfo, 'isBranch'>): Settings {
  return readJsonNow<Settings>(fileOf(isBranch ? homeOfBranch(layout) : layout.root)) ?? {};
}

/** Writes only a change, so that a host with a full disk can start. */
export function keepHostSettings(home: string, settings: Settings): void {
  const text = JSON.stringify(settings);
  if (text === '{}') removeFile(fileOf(home));
  else if (text !== JSON.stringify(readJsonNow(fileOf(home)))) replaceFileNow(fileOf(home), `${text}\n`);
}
