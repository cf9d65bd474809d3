/**
 * The settings that a server reports in its WAL, such as max_connections and wal_level. A standby takes them from
 * there, whatever its files say, so a promotion has to write them into the files.
 */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import type { ControlState } from '../../engine/control/index.js';
import type { Copy } from '../../engine/copies/inherited.js';
import { majorOf } from '../../engine/majors.js';
import { writeFiles } from '../files/file-bundle.js';
import { openBundle } from '../files/named-bundles.js';
import { confEntries, isInclude, settingValues } from '../files/named-files.js';
import { ALTERED_FILE, isConf, NAMED_FILES } from '../files/volume-files.js';
import { limitSettings } from '../postgres/standby-limits.js';
import { MAIN_FILE } from './flattened.js';
import { withLocalFiles } from './local-files.js';
import { settingLine } from './source-settings.js';

type Files = Copy['files'];

const DEFAULTS: Readonly<Record<string, string>> = {
  max_connections: '100',
  max_worker_processes: '8',
  max_wal_senders: '10',
  max_prepared_transactions: '0',
  wal_level: 'replica',
  track_commit_timestamp: 'off',
};
const WAL_LEVEL_LOGICAL = 2;

export interface KeptParameters {
  /** The local files, with the source's values where those are higher. */
  readonly local: Files;
  /** All settings after the promotion. */
  readonly values: ReadonlyMap<string, string>;
  readonly notice: readonly string[];
}

/** A value that was set here while the volume followed stays. `files`: the volume's. */
export async function keptParameters(
  state: Pick<ControlState, 'parameters' | 'postgresMajor'>,
  { files, local }: { files: Files; local: Files },
  secret: Buffer,
): Promise<KeptParameters> {
  const { parameters } = state;
  const defaults: typeof DEFAULTS = {
    ...DEFAULTS,
    max_locks_per_transaction: String(majorOf(state).defaultLocks),
  };
  const theirs = {
    ...limitSettings(parameters),
    wal_level: parameters.walLevel === WAL_LEVEL_LOGICAL ? 'logical' : 'replica',
    track_commit_timestamp: parameters.trackCommitTimestamp ? 'on' : 'off',
  };
  const all = withLocalFiles(files, local);
  const [copied, values] = [await valuesIn(files, secret), await valuesIn(all, secret)];
  const raised: string[] = [];
  const notice: string[] = [];
  for (const [name, value] of Object.entries(theirs)) {
    const ours = values.get(name) ?? defaults[name]!;
    if (rank(ours) < rank(value) && values.get(name) === copied.get(name)) {
      raised.push(settingLine(name, value));
      values.set(name, value);
    } else if (rank(ours) !== rank(value))
      notice.push(`note: ${name} is ${ours} here, and ${value} on the source`);
  }
  if (raised.length === 0) return { local, values, notice };
  const before = all.find(({ name }) => name === ALTERED_FILE)?.content.toString('latin1') ?? '';
  const content = Buffer.from(`${before.replace(/(?<=[^\n])$/, '\n')}${raised.join('\n')}\n`, 'latin1');
  return {
    local: withLocalFiles(local, [{ name: ALTERED_FILE, content }]),
    values,
    notice: [`note: the promotion keeps the source's ${raised.join(', ')}`, ...notice],
  };
}

function rank(value: string): number {
  return Number(value) || Number(/^(logical|on|t(r(ue?)?)?|y(es?)?)$/i.test(value));
}

async function valuesIn(files: Files, secret: Buffer): Promise<Map<string, string>> {
  const entries = [MAIN_FILE, ALTERED_FILE].flatMap((wanted) =>
    confEntries(files.find(({ name }) => name === wanted)?.content.toString() ?? ''),
  );
  if (!entries.some(isInclude)) return new Map(entries.map(({ name, value }) => [name, value]));
  const named = await openBundle(secret, files, NAMED_FILES);
  await using directory = await fs.mkdtempDisposable(path.join(os.tmpdir(), 'aurora-settings-'));
  await writeFiles(directory.path, [...files.filter(({ name }) => isConf(name)), ...named], null, true);
  return new Map([...(await settingValues(directory.path))].map(([name, { value }]) => [name, value]));
}
