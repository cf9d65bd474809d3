/**
 * Finds by trial which stored settings prevent PostgreSQL from starting. A faulty setting is left out, or
 * gets its value from the last good start; everything else stays as the user wrote it. In pg_hba.conf the
 * first faulty rule and all later ones are left out, because we cannot know which connections it was meant to
 * reject, and a later rule must not admit them. A setting of TLS is never left out: clients would continue in plain
 * text, or revoked certificates would be accepted. Nor is a preloaded library that may have run before, since it may
 * enforce rules or keep an audit log.
 */
import { DbError } from '../../base/errors.js';
import { confEntries, quotedValue, saysSomething } from '../files/named-files.js';
import { customRmgrError } from '../postgres/custom-rmgr.js';
import { readSettings } from './check.js';
import { flatten, keyOf, MAIN_FILE, type FlatLine, type Replacements } from './flattened.js';
import { trySettings, type TriedServer } from './trial.js';

const CONF_FILES = [MAIN_FILE, 'postgresql.auto.conf'] as const;
const ACCESS_FILE = 'pg_hba.conf';
const LEFT_OUT = '# left out, PostgreSQL does not start with it: ';
const OF_TLS = /^\s*ssl/i;
const LIBRARIES = 'shared_preload_libraries';
/** The repair gives up after this many faults. */
const FAULTS_MAX = 20;

export interface Repair {
  /** Files that are to be used in place of the volume's. */
  readonly files: ReadonlyMap<string, Buffer>;
  /** Set when a fault is in an included file: then postgresql.conf is not among `files`. */
  readonly fallback?: Replacements;
  /** The settings that were left out, with the reason, one sentence each. */
  readonly said: readonly string[];
}

/**
 * `lastGood`: values by name. Null when the settings are not at fault, or not the stored ones. Throws
 * COMPUTE_BAD_SETTINGS, and COMPUTE_PG_START if TLS or a library is at fault.
 */
export async function repairSettings(
  server: Omit<TriedServer, 'files'>,
  lastGood: ReadonlyMap<string, string>,
): Promise<Repair | null> {
  const { config, named } = await readSettings(server.dataDir, server.settings);
  const stored = new Map(config.map(({ name, content }) => [name, content.toString().split('\n')]));
  const flat = await flatten(server.install, server.dataDir);
  const texts = new Texts(new Map([...stored, [MAIN_FILE, flat.map(({ text }) => text)]]));
  const failure = async (lines: Lines): Promise<string | null> => {
    const files = [...lines].map(([name, text]) => ({ name, content: Buffer.from(text.join('\n')) }));
    const trial = await trySettings({ ...server, isThorough: true, files: [...files, ...named.files] });
    return trial.managers.length > 0 ? customRmgrError(trial.managers).message : trial.failure;
  };
  const all = await failure(texts.lines);
  if (all === null) return null;
  const said: string[] = [];
  const noRules = (lines: Lines): Lines => new Map([...lines, [ACCESS_FILE, []]]);
  for (
    let why = await failure(noRules(texts.lines));
    why !== null;
    why = await failure(noRules(texts.lines))
  ) {
    const fault =
      said.length < FAULTS_MAX ? await findFault(texts, lastGood, (l) => failure(noRules(l))) : null;
    if (!fault) return null;
    const { file, index } = fault;
    const [entry] = confEntries(texts.lines.get(file)![index]!);
    const good = entry && lastGood.get(entry.name);
    const origin = file === MAIN_FILE ? flat[index]! : fault;
    const name = entry ? `"${entry.name}"` : `line ${origin.index + 1}`;
    if (!isOff(server.settings['ssl']) && mayWeakenTls(texts, fault, lastGood))
      throw tlsRefusal(`${name} in ${origin.file}`, withOrigins(why, flat));
    let instead = 'it is left out';
    const isLibraries = entry?.name === LIBRARIES && !(LIBRARIES in server.settings);
    if (isLibraries && (lastGood.size === 0 || good === entry.value))
      throw librariesRefusal(origin.file, withOrigins(why, flat));
    texts.replace(fault, (line) => `${LEFT_OUT}${line}`);
    if (entry && good !== undefined && good !== entry.value) {
      const before = texts.lines;
      texts.replace(fault, () => `${entry.name} = ${quotedValue(good)}`);
      // If the earlier libraries fail too, the next round refuses them.
      if (isLibraries || (await failure(noRules(texts.lines))) === null)
        instead = 'it is as at the last good start';
      else texts.lines = before;
    }
    const remedy = file === CONF_FILES[1] && entry ? ` (aurora config reset ${entry.name})` : '';
    said.push(
      `PostgreSQL does not start with ${name} in ${origin.file}, ${instead}${remedy}: ${withOrigins(why, flat)}`,
    );
  }
  const why = await failure(texts.lines);
  if (why !== null) {
    const first = await firstWrongRule(texts, failure);
    const rules = texts.lines.get(ACCESS_FILE);
    if (first === null || !rules) return null;
    const cut = rules.map((line, i) => (i < first || !saysSomething(line) ? line : `${LEFT_OUT}${line}`));
    texts.lines = new Map([...texts.lines, [ACCESS_FILE, cut]]);
    said.push(
      `PostgreSQL does not start with ${ACCESS_FILE}, line ${first + 1} and all after it are left out: ${why}`,
    );
  }
  const files = texts.changed();
  if (!files.delete(MAIN_FILE)) return { files, said };
  const repaired = texts.lines.get(MAIN_FILE)!;
  const changed = flat.flatMap((line, i) =>
    repaired[i] === line.text ? [] : [{ line, text: repaired[i]! }],
  );
  if (!changed.every(({ line }) => line.isOwn))
    return { files, said, fallback: new Map(changed.map(({ line, text }) => [keyOf(line), text])) };
  const own = [...stored.get(MAIN_FILE)!];
  for (const { line, text } of changed) own[line.index] = text;
  return { files: files.set(MAIN_FILE, Buffer.from(own.join('\n'))), said };
}

const isOff = (value = ''): boolean => /^(of|f|n|0)/i.test(value);

/** Whether the line is about TLS, or includes a file that cannot be read and seems to have had such lines. */
function mayWeakenTls(texts: Texts, fault: Place, lastGood: ReadonlyMap<string, string>): boolean {
  const line = texts.lines.get(fault.file)![fault.index]!;
  if (!/^\s*include/i.test(line)) return OF_TLS.test(line);
  const entries = CONF_FILES.flatMap((file) => confEntries(texts.lines.get(file)?.join('\n') ?? ''));
  const isStillSet = ([name, value]: [string, string]): boolean =>
    entries.some((entry) => entry.name === name && entry.value === value);
  return [...lastGood].some((good) => OF_TLS.test(good[0]) && !isStillSet(good));
}

function tlsRefusal(setting: string, why: string): DbError {
  return new DbError(
    'COMPUTE_PG_START',
    `PostgreSQL does not start with ${setting}, and TLS is not weakened to start it: ${why}`,
    {
      reaction: 'retry',
      hint: 'Put the missing file back, or name others for one start: aurora start -o "-c ssl_cert_file=FILE -c ssl_key_file=FILE". To correct the stored settings, start without TLS (aurora start -o "-c ssl=off"), run "aurora config set", and stop and start again.',
    },
  );
}

function librariesRefusal(file: string, why: string): DbError {
  const remedy =
    file === CONF_FILES[1]
      ? `run "aurora config reset ${LIBRARIES}", start, and set the other libraries again`
      : `start with -o "-c ${LIBRARIES}=LIST", correct that file, and run "aurora reload"`;
  return new DbError('COMPUTE_PG_START', `PostgreSQL does not start with "${LIBRARIES}" in ${file}: ${why}`, {
    reaction: 'retry',
    hint: `Install the library on this host. To do without it, ${remedy}.`,
  });
}

/** PostgreSQL has counted the lines of the flattened file. */
function withOrigins(words: string, flat: readonly FlatLine[]): string {
  return words.replaceAll(/in file "[^"]*\/postgresql\.conf" line (\d+)/g, (all, number: string) => {
    const line = flat[Number(number) - 1];
    return line ? `in file "${line.file}" line ${line.index + 1}` : all;
  });
}

type Lines = ReadonlyMap<string, readonly string[]>;

interface Place {
  readonly file: string;
  readonly index: number;
}

class Texts {
  constructor(
    public lines: Lines,
    private readonly original: Lines = lines,
  ) {}

  /** Lines that set something. */
  places(): Place[] {
    return CONF_FILES.flatMap((file) =>
      (this.lines.get(file) ?? []).flatMap((line, index) => (saysSomething(line) ? [{ file, index }] : [])),
    );
  }

  replace({ file, index }: Place, by: (line: string) => string): void {
    const text = this.lines.get(file)!;
    this.lines = new Map([...this.lines, [file, text.with(index, by(text[index]!))]]);
  }

  without(places: readonly Place[]): Lines {
    const gone = new Set(places.map(({ file, index }) => `${file} ${index}`));
    return new Map(
      [...this.lines].map(([file, text]) => [file, text.filter((_, i) => !gone.has(`${file} ${i}`))]),
    );
  }

  changed(): Map<string, Buffer> {
    const files = [...this.lines].filter(([name, text]) => text !== this.original.get(name));
    return new Map(files.map(([name, text]) => [name, Buffer.from(text.join('\n'))]));
  }
}

/**
 * Finds a line without which PostgreSQL starts, trying first the lines that changed since the last good
 * start. If no single line is enough, returns one of several faulty ones.
 */
async function findFault(
  texts: Texts,
  lastGood: ReadonlyMap<string, string>,
  failure: (lines: Lines) => Promise<string | null>,
): Promise<Place | null> {
  const places = texts.places();
  if ((await failure(texts.without(places))) !== null) return null;
  const isNew = ({ file, index }: Place): boolean => {
    const [entry] = confEntries(texts.lines.get(file)![index]!);
    return !entry || lastGood.get(entry.name) !== entry.value;
  };
  const latestFirst = places.toReversed();
  for (const place of [...latestFirst.filter(isNew), ...latestFirst.filter((place) => !isNew(place))])
    if ((await failure(texts.without([place]))) === null) return place;
  // With the first `good` lines it starts, with the first `bad` ones it does not.
  let [good, bad] = [0, places.length];
  while (bad - good > 1) {
    const middle = (good + bad) >> 1;
    if ((await failure(texts.without(places.slice(middle)))) === null) good = middle;
    else bad = middle;
  }
  return places[good] ?? null;
}

/**
 * Index of the first line of pg_hba.conf that PostgreSQL does not start with; null when the file is not at
 * fault.
 */
async function firstWrongRule(
  texts: Texts,
  failure: (lines: Lines) => Promise<string | null>,
): Promise<number | null> {
  const rules = texts.lines.get(ACCESS_FILE) ?? [];
  const upTo = (count: number): Promise<string | null> =>
    failure(new Map([...texts.lines, [ACCESS_FILE, rules.slice(0, count)]]));
  let [good, bad] = [0, rules.length];
  if ((await upTo(good)) !== null) return null;
  while (bad - good > 1) {
    const middle = (good + bad) >> 1;
    if ((await upTo(middle)) === null) good = middle;
    else bad = middle;
  }
  return good;
}
