/** The choice of a PostgreSQL when the user has named none, and its download when none is installed. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync, promises as fs, readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { whereReachable } from '../../src/postgres/caches.js';
import { makeEnvironment } from '../../src/postgres/conda.js';
import { findPostgres } from '../../src/postgres/install.js';
import { condaTool, environmentIn, systemDirectories } from '../../src/postgres/machine.js';
import { firstPostgres } from '../../src/postgres/search.js';
import { isDbError } from '../../src/base/errors.js';
import { LOADER } from '../helpers/loader.js';
import { useDirectory } from '../helpers/fixture.js';

const run = promisify(execFile);
const CONDA = fileURLToPath(new URL('../../src/postgres/conda.ts', import.meta.url));
const SOMEBODY = { name: 'somebody', uid: 65_533, gid: 65_533 };

describe('PostgreSQL', function () {
  this.timeout(60_000);
  const temp = useDirectory('for each test');
  const { PATH } = process.env;

  beforeEach(async () => {
    await fs.chmod(temp.dir, 0o755);
  });
  afterEach(() => {
    process.env['PATH'] = PATH;
  });

  async function program(file: string, script: string): Promise<void> {
    await fs.mkdir(path.dirname(file), { recursive: true });
    await fs.writeFile(file, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  /** A directory with programs that say they are of this version. */
  async function installed(
    name: string,
    version: string,
    programs = ['postgres', 'initdb'],
  ): Promise<string> {
    const bindir = temp.path(name);
    for (const one of programs)
      await program(path.join(bindir, one), `echo "${one} (PostgreSQL) ${version} (Some 1.2)"`);
    return bindir;
  }

  const first = async (directories: string[]): Promise<string | undefined> =>
    (await firstPostgres(directories, null, () => null))?.bindir;

  describe('that is installed', () => {
    it('is the first of version 18 that has all programs and runs', async () => {
      const broken = temp.path('broken');
      await program(path.join(broken, 'postgres'), 'echo "no version is set" >&2; exit 126');
      await program(path.join(broken, 'initdb'), 'exit 126');
      const directories = [
        temp.path('missing'),
        broken,
        await installed('old', '15.18'),
        await installed('server-only', '18.1', ['postgres']),
        await installed('good', '18.4'),
        await installed('later', '18.9'),
      ];
      assert.deepEqual(await firstPostgres(directories, null, () => null), {
        bindir: temp.path('good'),
        version: '18.4',
      });
      assert.equal(await first(directories.slice(0, 4)), undefined);
    });

    it('is searched on PATH, in absolute directories only, then where packages put it', async () => {
      process.env['PATH'] = ['relative', '', temp.path('a'), temp.path('b')].join(path.delimiter);
      assert.deepEqual(systemDirectories().slice(0, 4), [
        temp.path('a'),
        temp.path('b'),
        '/usr/lib/postgresql/18/bin',
        '/usr/pgsql-18/bin',
      ]);
    });

    it('has its other programs in the target directory of a link', async () => {
      const real = await installed('real', '18.4');
      await fs.mkdir(temp.path('links'));
      await fs.symlink(path.join(real, 'postgres'), temp.path('links', 'postgres'));
      assert.equal(await first([temp.path('links')]), real);
    });

    it('in a conda environment is skipped, or refused, where its account cannot read it', async () => {
      const bindir = await installed('closed/bin', '18.4');
      await fs.mkdir(temp.path('closed', 'conda-meta'));
      await fs.chmod(temp.path('closed'), 0o700);
      const open = await installed('open', '18.3');
      assert.equal((await firstPostgres([bindir, open], SOMEBODY, () => null))?.bindir, open);
      assert.equal(await first([bindir, open]), bindir);
      await assert.rejects(whereReachable(bindir, SOMEBODY), (err) =>
        isDbError(err, 'CLUSTER_PG_UNREACHABLE'),
      );
    });
  });

  describe('from conda-forge', () => {
    const made = (): string[] => readdirSync(temp.path('kept')).sort();
    /** Records how it was called, and makes what `then` says in the directory "$prefix". */
    async function tool(then: string): Promise<string> {
      const file = temp.path('micromamba');
      await program(file, `echo "$@" >> '${temp.dir}/calls'\nprefix="$4"\nmkdir -p "$prefix/bin"\n${then}`);
      return file;
    }
    const WORKS = `for one in postgres initdb; do
  echo 'echo "postgres (PostgreSQL) 18.6"' > "$prefix/bin/$one"; chmod +x "$prefix/bin/$one"
done`;

    /** By a process of its own, which has ended. */
    async function madeElsewhere(micromamba: string): Promise<string> {
      const given = [micromamba, temp.path('kept')].map((text) => JSON.stringify(text)).join(', ');
      const code = `import { makeEnvironment } from ${JSON.stringify(CONDA)};\nconsole.log(await makeEnvironment(${given}));`;
      const script = temp.path(`make-${randomUUID()}.mjs`);
      await fs.writeFile(script, code);
      return (await run(process.execPath, [...LOADER, script])).stdout.trim();
    }

    it('is made once, from that channel alone', async () => {
      const bindir = await makeEnvironment(await tool(WORKS), temp.path('kept'));
      const [link, environment] = made();
      assert.equal(link, 'postgres-18');
      assert.equal(bindir, path.join(realpathSync(temp.dir), 'kept', environment!, 'bin'));
      assert.equal(
        await fs.readFile(temp.path('calls'), 'utf8'),
        `create -y -p ${temp.path('kept', environment!)} --override-channels -c conda-forge postgresql=18 pgvector\n`,
      );
      assert.equal(await first([environmentIn(temp.path('kept'))]), bindir);
    });

    it('is the same one for processes that create it at the same time', async () => {
      // Each waits until all have begun.
      const micromamba = await tool(
        `until [ "$(wc -l < '${temp.dir}/calls')" -ge 4 ]; do sleep 0.01; done\n${WORKS}`,
      );
      const bindirs = await Promise.all(Array.from({ length: 4 }, () => madeElsewhere(micromamba)));
      assert.equal(new Set(bindirs).size, 1);
      assert.equal(made().length, 2);
      assert.ok(existsSync(path.join(bindirs[0]!, 'postgres')));
    });

    it('leaves nothing when it cannot be made, and says why', async () => {
      const micromamba = await tool('echo "no space left on device" >&2; exit 1');
      await assert.rejects(
        makeEnvironment(micromamba, temp.path('kept')),
        (err) => isDbError(err, 'CLUSTER_POSTGRES_FETCH') && /micromamba .* no space left/.test(err.message),
      );
      assert.deepEqual(made(), []);
    });

    it('is removed, not used, if its installer was killed', async () => {
      const { stdout } = await run('sh', ['-c', 'echo $$']); // a process that has ended
      const half = temp.path('kept', `postgres-18.${stdout.trim()}.0badcafe`);
      await fs.mkdir(path.join(half, 'bin'), { recursive: true });
      assert.equal(await first([environmentIn(temp.path('kept'))]), undefined);
      await makeEnvironment(await tool(WORKS), temp.path('kept'));
      assert.ok(!existsSync(half));
      assert.equal(made().length, 2);
    });

    it('stays when only its link was removed: servers may run from it', async () => {
      const micromamba = await tool(WORKS);
      const bindir = await madeElsewhere(micromamba);
      await fs.rm(temp.path('kept', 'postgres-18'));
      await makeEnvironment(micromamba, temp.path('kept'));
      assert.ok(existsSync(path.join(bindir, 'postgres')));
    });

    it('is made again when the target of its link was removed', async () => {
      await fs.mkdir(temp.path('kept'));
      await fs.symlink('postgres-18.1.gone', temp.path('kept', 'postgres-18'));
      assert.ok(existsSync(await makeEnvironment(await tool(WORKS), temp.path('kept'))));
    });

    it('runs without further setup', async function () {
      const real = condaTool();
      if (real === null) return this.skip();
      const bindir = await makeEnvironment(real, temp.path('kept'));
      assert.match((await findPostgres({ bindir })).version, /^18\.\d+$/);
      await fs.access(path.join(bindir, 'psql'));
    });
  });
});
