/**
 * Edits in the former data directory at a start: applied, or copied aside with the reason. PostgreSQL
 * validates them.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { pino } from 'pino';
import {
  BASELINE_FILE,
  computeDirs,
  newRunDirs,
  publishRun,
  removeOtherRuns,
  type RunDirs,
} from '../../src/compute/dirs.js';
import { writeFiles } from '../../src/compute/files/file-bundle.js';
import { knownContents, readEach, writeBaseline } from '../../src/compute/settings/edits.js';
import { SettingsWarnings } from '../../src/compute/settings/trial.js';
import { takeEdits } from '../../src/compute/settings/take-edits.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { useDirectory } from '../helpers/fixture.js';

const CONF = 'postgresql.conf';
const HBA = 'pg_hba.conf';
const ALTERED = 'postgresql.auto.conf';
const VOLUME: Record<string, string> = {
  [CONF]: "include_dir 'conf.d'\n",
  [ALTERED]: "work_mem = '5MB'\n",
  [HBA]: 'local all all trust\n',
  'pg_ident.conf': '',
  'conf.d/old.conf': 'jit = off\n',
};

describe('a start with edits that the volume does not have', () => {
  const temp = useDirectory('for each test');
  let server: PlainPostgres;
  let former: RunDirs;
  let next: RunDirs;
  let context: Parameters<typeof takeEdits>[0];

  const files = (texts: Record<string, string>): { name: string; content: Buffer }[] =>
    Object.entries(texts).map(([name, text]) => ({ name, content: Buffer.from(text) }));
  const put = (dirs: RunDirs, texts: Record<string, string>): Promise<void> =>
    writeFiles(dirs.data, files(texts), server.install.runAs, true);
  const read = (directory: string, name: string): Promise<string> =>
    fs.readFile(path.join(directory, name), 'utf8');

  before(async () => {
    server = await startPlainPostgres();
    await server.stop();
  });
  after(() => server?.destroy());
  beforeEach(async () => {
    const dirs = computeDirs(temp.dir, temp.dir, 'one');
    [former, next] = [await newRunDirs(dirs, true), await newRunDirs(dirs, true)];
    for (const term of [former, next]) {
      await fs.mkdir(term.data);
      await put(term, VOLUME);
      await writeFiles(
        term.data,
        await readEach(server.dataDir, ['PG_VERSION', 'global/pg_control']),
        null,
        true,
      );
    }
    await writeBaseline(former.data, { role: 'primary', known: knownContents(files(VOLUME)) });
    publishRun(former);
    context = { install: server.install, warnings: new SettingsWarnings(), log: pino({ level: 'silent' }) };
  });

  async function assertCopied(name: string, why: RegExp): Promise<void> {
    const stored = await read(next.data, name);
    assert.equal(await takeEdits(context, next, {}), null);
    assert.equal(await read(next.data, name), stored);
    const { copies, text } = context.warnings;
    assert.equal(copies.length, 1);
    assert.match(text!, why);
    assert.ok(text!.includes(copies[0]!.directory));
    assert.equal(await read(copies[0]!.directory, name), await read(former.data, name));
  }

  it('applies changed, new and removed files, even after space was freed on a full disk', async () => {
    await put(former, { [HBA]: 'local all all reject\n', 'conf.d/new.conf': 'jit = on\n' });
    await fs.rm(path.join(former.data, 'conf.d/old.conf'));
    await removeOtherRuns(next, former.data);
    assert.ok(!(await fs.readdir(former.data)).includes('global'));
    assert.ok(await takeEdits(context, next, {}));
    assert.equal(await read(next.data, HBA), 'local all all reject\n');
    assert.deepEqual(await fs.readdir(path.join(next.data, 'conf.d')), ['new.conf']);
    assert.equal(context.warnings.text, null);
  });

  it('applies an edit next to a stored value that the start will leave out', async () => {
    await put(next, { [ALTERED]: "shared_preload_libraries = 'not_there'\n" });
    await put(former, { [HBA]: 'local all all reject\n' });
    assert.ok(await takeEdits(context, next, {}));
  });

  it('finds no edit in older files, stored ones, or a half-deleted directory', async () => {
    await put(next, { [ALTERED]: 'jit = on\n', [HBA]: '# stored\n' });
    await put(former, { [HBA]: '# stored\n' });
    for (const name of [CONF, 'conf.d/old.conf']) await fs.rm(path.join(former.data, name));
    assert.equal(await takeEdits(context, next, {}), null);
    assert.equal(context.warnings.text, null);
  });

  it('finds no edit in a settings file that is missing or empty, nor in others that are missing with it', async () => {
    await put(former, { [HBA]: '' });
    for (const name of [ALTERED, 'conf.d/old.conf']) await fs.rm(path.join(former.data, name));
    assert.equal(await takeEdits(context, next, {}), null);
    assert.equal(await read(next.data, ALTERED), "work_mem = '5MB'\n");
    assert.equal(context.warnings.text, null);
  });

  it('fails for an error in edits of the access rules or TLS, and names the bad line of each file', async () => {
    await put(former, {
      [CONF]: "jit = on\nwork_mem = 1MB\ntemp_buffers = 'lots'\n",
      [HBA]: '\nhots all all\n',
    });
    await assert.rejects(
      takeEdits(context, next, {}),
      /"lots" \(postgresql\.conf, line 3\); pg_hba\.conf, line 2: .*"hots"/,
    );
    await put(former, { [CONF]: 'ssl = on\n', [HBA]: VOLUME[HBA]! });
    await assert.rejects(takeEdits(context, next, {}), /access rules or TLS.*server\.crt/);
    await put(former, { [CONF]: "hba_file = '/strict.conf'\n" });
    await assert.rejects(takeEdits(context, next, {}), /line 1: "hba_file" cannot be set/);
    await put(former, { [CONF]: VOLUME[CONF]!, [HBA]: 'local all all reject\n' });
    assert.ok(await takeEdits(context, next, {}));
  });

  it('names the bad line of another edit, until the one copy is removed', async () => {
    await put(former, { [CONF]: "jit = on\ntemp_buffers = 'lots'\n", [ALTERED]: 'jit = off\n' });
    for (const name of [CONF, ALTERED]) await assertCopied(name, /"lots" \(postgresql\.conf, line 2\)/);
    await fs.rm(context.warnings.copies[0]!.directory, { recursive: true });
    assert.equal(context.warnings.text, null);
  });

  it('copies an edit with a refused value', async () => {
    await put(former, { [CONF]: 'archive_mode = on\n' });
    await assertCopied(CONF, /"archive_mode" cannot be "on"/);
  });

  it('does not overwrite a change that another primary has stored', async () => {
    await put(former, { [CONF]: '# mine\n' });
    await put(next, { [CONF]: '# theirs\n' });
    await assertCopied(CONF, /has changed in the volume, too/);
  });

  /** The start fails until the user keeps the edit, by removing the volume's version from beside it. */
  async function assertAsked(name: string): Promise<void> {
    const [mine, theirs] = [await read(former.data, name), await read(next.data, name)];
    for (let again = 0; again < 2; again++)
      await assert.rejects(takeEdits(context, next, {}), { code: 'COMPUTE_SETTINGS_CONFLICT' });
    assert.equal(await read(former.data, `${name}.volume`), theirs);
    await fs.rm(path.join(former.data, `${name}.volume`));
    assert.ok(await takeEdits(context, next, {}));
    assert.equal(await read(next.data, name), mine);
  }

  for (const [name, mine, theirs] of [
    [HBA, 'local all all reject\n', 'local all all peer\n'],
    ['pg_ident.conf', '# mine\n', 'map a b\n'],
    ['users', 'ann\n', 'bob\n'],
    [CONF, "ssl_min_protocol_version = 'TLSv1.3'\n", 'jit = on\n'],
  ] as const)
    it(`lets the user decide if the volume has changed ${name} too`, async () => {
      const before = { [HBA]: 'local all @users reject\n', users: 'eve\n' };
      for (const dirs of [former, next]) await put(dirs, before);
      await writeBaseline(former.data, {
        role: 'primary',
        known: knownContents(files({ ...VOLUME, ...before })),
      });
      await put(former, { [name]: mine });
      await put(next, { [name]: theirs });
      await assertAsked(name);
    });

  it('keeps the files that edited rules name, when the volume has let them go', async () => {
    const before = {
      ...VOLUME,
      [HBA]: 'include_if_exists blocked.conf\n',
      'blocked.conf': 'local all ann reject\n',
    };
    await writeBaseline(former.data, { role: 'replica', known: knownContents(files(before)) });
    await put(former, { ...before, [HBA]: `${before[HBA]}local all all peer\n` });
    await assert.rejects(takeEdits(context, next, {}), /another version of pg_hba\.conf, blocked\.conf/);
    for (const name of [HBA, 'blocked.conf']) await fs.rm(path.join(former.data, `${name}.volume`));
    assert.ok(await takeEdits(context, next, {}));
    assert.equal(await read(next.data, 'blocked.conf'), before['blocked.conf']);
  });

  it('does not set access rules aside because of a conflict in another file', async () => {
    await put(former, { [HBA]: 'local all all reject\n', [CONF]: '# mine\n' });
    await put(next, { [CONF]: '# theirs\n' });
    await assertAsked(CONF);
    assert.equal(await read(next.data, HBA), 'local all all reject\n');
  });

  it("starts after a power failure that has left a part of the volume's rules", async () => {
    await put(next, { [HBA]: `#${'-'.repeat(600)}\nlocal all all reject\n` });
    for (const remnant of [`#${'-'.repeat(511)}`, '\0'.repeat(100)]) {
      await put(former, { [HBA]: remnant });
      await fs.utimes(path.join(former.data, HBA), 1, 1);
      assert.equal(await takeEdits(context, next, {}), null);
    }
  });

  it('lets the user decide on other rules that may have been cut off', async () => {
    await put(former, { [HBA]: `${'local all all reject #'.padEnd(511, '-')}\n` });
    await fs.utimes(path.join(former.data, HBA), 1, 1);
    await assertAsked(HBA);
  });

  it('refuses a huge file without reading it', async () => {
    await fs.truncate(path.join(former.data, HBA), 2 ** 36);
    await assert.rejects(takeEdits(context, next, {}), /pg_hba\.conf" is larger than the limit of 16 MiB/);
  });

  it('does not apply a file that a power failure has cut off', async () => {
    await put(former, { [CONF]: '#'.repeat(512) });
    await fs.utimes(path.join(former.data, CONF), 1, 1);
    await assertCopied(CONF, /cut off/);
  });

  it('lets the user decide if it is not known which rules are newer', async () => {
    await fs.rm(path.join(former.data, '..', BASELINE_FILE));
    await put(former, { [HBA]: '# mine\n' });
    await assertAsked(HBA);
  });

  it("applies a replica's edits as its own, also if the volume's other settings have changed", async () => {
    await writeBaseline(former.data, { role: 'replica', known: knownContents(files(VOLUME)) });
    await put(former, { [HBA]: '# mine\n', [CONF]: `${VOLUME[CONF]}jit = on\n` });
    await put(next, { [CONF]: `${VOLUME[CONF]}jit = off\n` });
    const taken = await takeEdits(context, next, {});
    assert.deepEqual(taken?.own.map(({ name }) => name).sort(), [HBA, CONF]);
    assert.equal(await read(next.data, HBA), '# mine\n');
  });
});
