/**
 * The program as npm installs it: from the packed file and from a git address, for everybody
 * and as an ordinary user, and what it says when npm's scripts were off. The native part of
 * better-sqlite3 is the one that this clone has compiled, given to npm as a prebuilt file.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { freePort } from '../../src/cluster/ports.js';
import { findPostgres } from '../../src/compute/postgres/install.js';
import { aurora, tempFolder, type CliResult } from '../commands/cli.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL('../../', import.meta.url));
/** An account that owns nothing. */
const NOBODY = 65534;
const asNobody = process.getuid?.() === 0 ? { uid: NOBODY } : {};

describe('installed by npm', function () {
  this.timeout(600_000);
  let dir: string;
  let remove: () => Promise<void>;
  let env: NodeJS.ProcessEnv;

  before(async () => {
    ({ dir, remove } = await tempFolder());
    const authorities = process.env['OA_TEST_AUTHORITIES'] ?? process.env['NODE_EXTRA_CA_CERTS'];
    env = { ...process.env, NODE_EXTRA_CA_CERTS: authorities, ...(await nativePart()) };
  });
  after(() => remove());

  /** The compiled binding as prebuild-install, which better-sqlite3's install script runs, looks for it. */
  async function nativePart(): Promise<NodeJS.ProcessEnv> {
    const sqlite = path.join(ROOT, 'node_modules/better-sqlite3');
    const { version } = JSON.parse(readFileSync(path.join(sqlite, 'package.json'), 'utf8')) as {
      version: string;
    };
    const platform = `${process.platform}-${process.arch}`;
    const name = `better-sqlite3-v${version}-node-v${process.versions.modules}-${platform}.tar.gz`;
    await run('tar', ['-czf', path.join(dir, name), '-C', sqlite, 'build/Release/better_sqlite3.node']);
    return { npm_config_better_sqlite3_local_prebuilds: dir };
  }

  /** Runs npm install in a folder of its own. Returns the program that it installed there. */
  async function install(folder: string, args: readonly string[]): Promise<string> {
    const prefix = path.join(dir, folder);
    await fs.mkdir(prefix, { recursive: true });
    await run(
      'npm',
      ['install', '--prefer-offline', '--no-audit', '--no-fund', '--prefix', prefix, ...args],
      {
        env,
        cwd: dir,
        maxBuffer: 64 * 1024 * 1024,
      },
    );
    const modules = args.includes('--global') ? 'lib/node_modules' : 'node_modules';
    return path.join(prefix, modules, 'openaurora/bin/run.js');
  }

  /**
   * The package as npm leaves it when it runs no scripts. In short that is the first installation without
   * what they made there: npm needs half a minute for another one.
   */
  async function withoutScripts(packed: string): Promise<string> {
    if (THOROUGH) return install('scripts-off', ['--ignore-scripts', packed]);
    const copy = path.join(dir, 'scripts-off');
    await run('cp', ['-al', path.join(dir, 'all/lib/node_modules/openaurora'), copy]);
    await fs.rm(path.join(copy, 'node_modules/better-sqlite3/build'), { recursive: true });
    return path.join(copy, 'bin/run.js');
  }

  const ok = (ran: CliResult): string => {
    assert.equal(ran.status, 0, ran.stderr);
    return ran.stdout;
  };

  /** A cluster from nothing to a row that outlives a restart, by an account that owns only its folder. */
  async function mainJob(program: string, home: string): Promise<void> {
    await fs.mkdir(home, { mode: 0o755 });
    if (asNobody.uid !== undefined) await fs.chown(home, NOBODY, NOBODY);
    const AURORA_HOME = path.join(home, 'data');
    // There is no compiler for it: the page-in library comes with the package.
    const CC_MISSING = {
      PATH: path.dirname(process.execPath),
      AURORA_PG_BINDIR: (await findPostgres()).bindir,
    };
    const call = async (...args: string[]): Promise<string> =>
      ok(await aurora(args, { program, ...asNobody, env: { AURORA_HOME, HOME: home, ...CC_MISSING } }));
    await call('initdb', '--storage-nodes', THOROUGH ? '3' : '1', '-p', String(await freePort()));
    await call('start');
    try {
      await call('createdb', 'shop');
      await call('psql', '-c', 'create table t as select 42 as n', 'shop');
      await call('restart');
      assert.equal(await call('psql', '-Atc', 'select n from t', 'shop'), '42\n');
    } finally {
      await call('stop', '-m', 'immediate');
    }
  }

  it('from the packed file, for all users: an ordinary user runs a cluster, without a compiler', async () => {
    const { stdout } = await run('npm', ['pack', '--ignore-scripts', '--pack-destination', dir], {
      cwd: ROOT,
    });
    const packed = path.join(dir, stdout.trim().split('\n').at(-1)!);
    await mainJob(await install('all', ['--global', packed]), path.join(dir, 'home'));
  });

  it('as a library: the import works beside it, with types, and so does the example', async () => {
    const project = path.join(dir, 'all/lib/project');
    await fs.mkdir(path.join(project, 'pg_wal'), { recursive: true });
    await fs.writeFile(path.join(project, 'package.json'), '{ "type": "module" }');
    await fs.writeFile(
      path.join(project, 'program.ts'),
      "import { formatLsn, parseLsn, type Lsn } from 'openaurora';\nconst at: Lsn = parseLsn('0/16E2408');\nconsole.log(formatLsn(at));\n",
    );
    const tsc = path.join(ROOT, 'node_modules/typescript/bin/tsc');
    const types = ['--typeRoots', path.join(ROOT, 'node_modules/@types'), '--types', 'node'];
    // The package's declarations are checked; TypeScript's own need not be, nor those of browsers loaded.
    const libraries = ['--lib', 'es2022', '--skipDefaultLibCheck'];
    const options = ['--strict', '--module', 'nodenext', '--target', 'es2022', ...libraries, ...types];
    await run(process.execPath, [tsc, ...options, 'program.ts'], { cwd: project });
    const { stdout } = await run(process.execPath, ['program.js'], { cwd: project });
    assert.equal(stdout, '0/16E2408\n');
    const example = path.join(project, '../node_modules/openaurora/examples/transactions.mjs');
    await assert.rejects(
      run(process.execPath, [example], { cwd: project }),
      /no WAL segment files in pg_wal/,
    );
  });

  it("from a file, without npm's scripts: the first command that needs it says what to run, and that helps", async () => {
    const packed = (await fs.readdir(dir)).find((name) => name.endsWith('.tgz'))!;
    const program = await withoutScripts(path.join(dir, packed));
    const initdb = [
      'initdb',
      '-D',
      path.join(dir, 'later'),
      '--storage-nodes',
      '1',
      '-p',
      String(await freePort()),
    ];
    const refused = await aurora(initdb, { program });
    assert.equal(refused.status, 1);
    const [, command] =
      /^aurora initdb: error: the native part .* is missing.*\naurora initdb: hint: .*: (cd .*)\n$/.exec(
        refused.stderr,
      ) ?? [];
    assert.ok(command, refused.stderr);
    await run('sh', ['-c', command], { env });
    ok(await aurora(initdb, { program }));
  });

  thorough('from a git address: npm builds it', async function () {
    if (!existsSync(path.join(ROOT, '.git'))) this.skip(); // a package's sources without their history
    const program = await install('git', [`git+file://${ROOT}`]);
    assert.match(ok(await aurora(['--version'], { program })), /^openaurora\//);
    const { stdout } = await run('git', ['ls-files', 'templates'], { cwd: ROOT });
    const there = stdout
      .trim()
      .split('\n')
      .map((file) => path.join(path.dirname(program), '..', file));
    assert.deepEqual(
      there.filter((file) => !existsSync(file)),
      [],
    );
  });

  it('a program that was never built says so in a line', async () => {
    const folder = path.join(dir, 'unbuilt');
    await fs.cp(path.join(ROOT, 'bin'), path.join(folder, 'bin'), { recursive: true });
    const ran = await aurora(['--version'], { program: path.join(folder, 'bin/run.js') });
    assert.deepEqual(ran, {
      status: 1,
      stdout: '',
      stderr: `aurora: error: the program in '${folder}' has not been built\naurora: hint: install it again, with npm install --ignore-scripts=false\n`,
    });
  });
});
