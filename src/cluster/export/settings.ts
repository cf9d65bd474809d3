/** Settings files for a plain PostgreSQL: the user's, without the lines that a cluster adds or ignores. */
import { readTemplate } from '../create/templates.js';
import { confEntries, type NamedFile } from '../../compute/files/named-files.js';
import { writeFiles } from '../../compute/files/file-bundle.js';
import { openBundle } from '../../compute/files/named-bundles.js';
import { outlivesCrash } from '../../compute/files/kept-files.js';
import { singleFiles } from '../../compute/files/volume-bundles.js';
import { ALTERED_FILE, KEPT_FILES, NAMED_FILES } from '../../compute/files/volume-files.js';
import type { PgInstall } from '../../postgres/install.js';
import { FIXED_SETTINGS, refusedSetting } from '../../compute/postgres/refused-settings.js';
import { settingAtStart } from '../../compute/settings/check.js';
import { errorMessage } from '../../base/errors.js';
import type { DataDirManifest } from '../../engine/pages/types.js';

/** The first line of the part that "aurora initdb" appends to PostgreSQL's own files. */
const OURS = /^# ?OPENAURORA$|^# OpenAurora: client authentication\.$/i;
const RULE = /^#-+$/;

/** Returns every line that this release or an earlier one has appended to the file of this name. */
export async function templateLines(name: string): Promise<string> {
  return `${await readTemplate(name)}\n${await readTemplate('former-lines.txt')}`;
}

/**
 * Removes the lines that our template put into a file. Lines that were changed or added since belong to the
 * user, and stay.
 */
export function withoutTemplate(text: string, template: string): string {
  const lines = text.split('\n');
  let begin = lines.findIndex((line) => OURS.test(line));
  if (begin < 0) return text;
  if (begin > 0 && RULE.test(lines[begin - 1]!)) begin--;
  const ours = new Set(template.split('\n').filter((line) => line.trim() !== ''));
  const own = lines.slice(begin).filter((line) => !ours.has(line));
  const rest = own
    .join('\n')
    .replace(/\n{3,}/g, '\n\n')
    .trim();
  return `${lines.slice(0, begin).join('\n').trimEnd()}\n${rest === '' ? '' : `\n${rest}\n`}`;
}

/**
 * Comments out settings that the cluster overrides. They would take effect after the export: an
 * archive_command from before an import would write to another server's archive. `onLeftOut` is called for
 * each.
 */
export function withoutIgnored(text: string, onLeftOut: (name: string) => void): string {
  const lines = text.split('\n');
  for (const { index, name, value } of confEntries(text)) {
    if (!FIXED_SETTINGS.has(name) && !refusedSetting({ name, value })) continue;
    lines[index] = `#${lines[index]}   # was not in effect in the cluster that this was exported from`;
    onLeftOut(name);
  }
  return lines.join('\n');
}

type Warn = (line: string) => void;

/** The volume's files that lie in a data directory under their own names. */
export async function plainFiles(
  files: DataDirManifest['files'],
  warn: Warn,
): Promise<DataDirManifest['files']> {
  const templates = new Map<string, string>();
  for (const name of ['postgresql.conf', 'pg_hba.conf']) templates.set(name, await templateLines(name));
  return singleFiles(files).map(({ name, content }) => {
    const template = templates.get(name);
    if (template === undefined && name !== ALTERED_FILE) return { name, content };
    const own = withoutTemplate(content.toString(), template ?? '');
    const text = name === 'pg_hba.conf' ? own : plainSettings(name, own, warn);
    return { name, content: Buffer.from(text) };
  });
}

/**
 * Unpacks the volume's bundles: files that settings name, and files that extensions left at the last clean
 * stop.
 */
export async function writeBundles(
  dataDir: string,
  {
    files,
    secret,
    install,
    isClean,
    warn,
  }: { files: DataDirManifest['files']; secret: Buffer; install: PgInstall; isClean: boolean; warn: Warn },
): Promise<void> {
  for (const bundle of [NAMED_FILES, KEPT_FILES]) {
    const unpacked = await openBundle(secret, files, bundle).catch((err: unknown) => {
      warn(`files beside the settings, such as certificates, are missing: ${errorMessage(err)}`);
      return [];
    });
    const wanted = unpacked.filter(({ name }) => bundle === NAMED_FILES || isClean || outlivesCrash(name));
    await writeFiles(
      dataDir,
      wanted.map((file) => plainNamed(file, warn)),
      install.runAs,
      false,
    );
  }
}

/**
 * Returns lines for the settings that would be too low for PostgreSQL to start, such as
 * max_prepared_transactions. The cluster's computes got these on their command line.
 */
export async function settingsForLimits(
  install: PgInstall,
  dataDir: string,
  needed: Readonly<Record<string, number>>,
): Promise<string> {
  let lines = '';
  for (const [name, value] of Object.entries(needed))
    if (value > 0 && Number(await settingAtStart(install, dataDir, {}, name)) < value)
      lines += `${name} = ${value}\n`;
  return lines;
}

function plainNamed(file: NamedFile, warn: Warn): NamedFile {
  if (!Buffer.isBuffer(file.content) || !file.name.endsWith('.conf')) return file;
  return { ...file, content: Buffer.from(plainSettings(file.name, file.content.toString(), warn)) };
}

function plainSettings(file: string, text: string, warn: Warn): string {
  return withoutIgnored(text, (name) =>
    warn(`"${name}" in ${file} was not in effect in the cluster: it has been commented out`),
  );
}
