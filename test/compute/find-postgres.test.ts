/** The choice of a PostgreSQL when the user has named none, and its download when none is installed. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync, promises as fs, readdirSync, realpathSync } from 'node:fs';
import os from 'node:os';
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

const run = promisify(execFile);
const CONDA = fileURLToPath(new URL('../../src/postgres/conda.ts', import.meta.url));
const SOMEBODY = { name: 'somebody', uid: 65_533, gid: 65_533 };

describe('PostgreSQL', function () {
  this.timeout(60_000);
  let dir: string;
  const { PATH } = process.env;

  beforeEach(async () => {
    dir = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-find-'));
    await fs.chmod(dir, 0o755);
  });
  afterEach(async () => {
    process.env['PATH'] = PATH;
    await fs.rm(dir, { recursive: true, force: true });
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
    const bindir = path.join(dir, name);
    for (const one of programs)
      await program(path.join(bindir, one), `echo "${one} (PostgreSQL) ${version} (Some 1.2)"`);
    return bindir;
  }

  const first = async (directories: string[]): Promise<string | undefined> =>
    (await firstPostgres(directories, null, () => null))?.bindir;

  describe('that is installed', () => {
    it('is the first of version 18 that has all programs and runs', async () => {
      const broken = path.join(dir, 'broken');
      await program(path.join(broken, 'postgres'), 'echo "no version is set" >&2; exit 126');
      await program(path.join(broken, 'initdb'), 'exit 126');
      const directories = [
        path.join(dir, 'missing'),
        broken,
        await installed('old', '15.18'),
        await installed('server-only', '18.1', ['postgres']),
        await installed('good', '18.4'),
        await installed('later', '18.9'),
      ];
      assert.deepEqual(await firstPostgres(directories, null, () => null), {
        bindir: path.join(dir, 'good'),
        version: '18.4',
      });
      assert.equal(await first(directories.slice(0, 4)), undefined);
    });

    it('is searched on PATH, in absolute directories only, then where packages put it', async () => {
      process.env['PATH'] = ['relative', '', path.join(dir, 'a'), path.join(dir, 'b')].join(path.delimiter);
      assert.deepEqual(systemDirectories().slice(0, 4), [
        path.join(dir, 'a'),
        path.join(dir, 'b'),
        '/usr/lib/postgresql/18/bin',
        '/usr/pgsql-18/bin',
      ]);
    });

    it('has its other programs in the target directory of a link', async () => {
      const real = await installed('real', '18.4');
      await fs.mkdir(path.join(dir, 'links'));
      await fs.symlink(path.join(real, 'postgres'), path.join(dir, 'links', 'postgres'));
      assert.equal(await first([path.join(dir, 'links')]), real);
    });

    it('in a conda environment is skipped, or refused, where its account cannot read it', async () => {
      const bindir = await installed('closed/bin', '18.4');
      await fs.mkdir(path.join(dir, 'closed', 'conda-meta'));
      await fs.chmod(path.join(dir, 'closed'), 0o700);
      const open = await installed('open', '18.3');
      assert.equal((await firstPostgres([bindir, open], SOMEBODY, () => null))?.bindir, open);
      assert.equal(await first([bindir, open]), bindir);
      await assert.rejects(whereReachable(bindir, SOMEBODY), (err) =>
        isDbError(err, 'CLUSTER_PG_UNREACHABLE'),
      );
    });
  });

  describe('from conda-forge', () => {
    const made = (): string[] => readdirSync(path.join(dir, 'kept')).sort();
    /** Records how it was called, and makes what `then` says in the directory "$prefix". */
    async function tool(then: string): Promise<string> {
      const file = path.join(dir, 'micromamba');
      await program(file, `echo "$@" >> '${dir}/calls'\nprefix="$4"\nmkdir -p "$prefix/bin"\n${then}`);
      return file;
    }
    const WORKS = `for one in postgres initdb; do
  echo 'echo "postgres (PostgreSQL) 18.6"' > "$prefix/bin/$one"; chmod +x "$prefix/bin/$one"
done`;

    /** By a process of its own, which has ended. */
    async function madeElsewhere(micromamba: string): Promise<string> {
      const given = [micromamba, path.join(dir, 'kept')].map((text) => JSON.stringify(text)).join(', ');
      const code = `import { makeEnvironment } from ${JSON.stringify(CONDA)};\nconsole.log(await makeEnvironment(${given}));`;
      const script = path.join(dir, `make-${randomUUID()}.mjs`);
      await fs.writeFile(script, code);
      return (await run(process.execPath, [...LOADER, script])).stdout.trim();
    }

    it('is made once, from that channel alone', async () => {
      const bindir = await makeEnvironment(await tool(WORKS), path.join(dir, 'kept'));
      const [link, environment] = made();
      assert.equal(link, 'postgres-18');
      assert.equal(bindir, path.join(realpathSync(dir), 'kept', environment!, 'bin'));
      assert.equal(
        await fs.readFile(path.join(dir, 'calls'), 'utf8'),
        `create -y -p ${path.join(dir, 'kept', environment!)} --override-channels -c conda-forge postgresql=18 pgvector\n`,
      );
      assert.equal(await first([environmentIn(path.join(dir, 'kept'))]), bindir);
    });

    it('is the same one for processes that create it at the same time', async () => {
      // Each waits until all have begun.
      const micromamba = await tool(
        `until [ "$(wc -l < '${dir}/calls')" -ge 4 ]; do sleep 0.01; done\n${WORKS}`,
      );
      const bindirs = await Promise.all(Array.from({ length: 4 }, () => madeElsewhere(micromamba)));
      assert.equal(new Set(bindirs).size, 1);
      assert.equal(made().length, 2);
      assert.ok(existsSync(path.join(bindirs[0]!, 'postgres')));
    });

    it('leaves nothing when it cannot be made, and says why', async () => {
      const micromamba = await tool('echo "no space left on device" >&2; exit 1');
      await assert.rejects(
        makeEnvironment(micromamba, path.join(dir, 'kept')),
        (err) => isDbError(err, 'CLUSTER_POSTGRES_FETCH') && /micromamba .* no space left/.test(err.message),
      );
      assert.deepEqual(made(), []);
    });

    it('is removed, not used, if its installer was killed', async () => {
      const { stdout } = await run('sh', ['-c', 'echo $$']); // a process that has ended
      const half = path.join(dir, 'kept', `postgres-18.${stdout.trim()}.0badcafe`);
      await fs.mkdir(path.join(half, 'bin'), { recursive: true });
      assert.equal(await first([environmentIn(path.join(dir, 'kept'))]), undefined);
      await makeEnvironment(await tool(WORKS), path.join(dir, 'kept'));
      assert.ok(!existsSync(half));
      assert.equal(made().length, 2);
    });

    it('stays when only its link was removed: servers may run from it', async () => {
      const micromamba = await tool(WORKS);
      const bindir = await madeElsewhere(micromamba);
      await fs.rm(path.join(dir, 'kept', 'postgres-18'));
      await makeEnvironment(micromamba, path.join(dir, 'kept'));
      assert.ok(existsSync(path.join(bindir, 'postgres')));
    });

    it('is made again when the target of its link was removed', async () => {
      await fs.mkdir(path.join(dir, 'kept'));
      await fs.symlink('postgres-18.1.gone', path.join(dir, 'kept', 'postgres-18'));
      assert.ok(existsSync(await makeEnvironment(await tool(WORKS), path.join(dir, 'kept'))));
    });

    it('runs without further setup', async function () {
      const real = condaTool();
      if (real === null) return this.skip();
      const bindir = await makeEnvironment(real, path.join(dir, 'kept'));
      assert.match((await findPostgres({ bindir })).version, /^18\.\d+$/);
      await fs.access(path.join(bindir, 'psql'));
    });
  });
});
