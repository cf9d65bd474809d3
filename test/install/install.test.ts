/**
 * The program as npm installs it from the packed file, in the hands of an ordinary user: the README and the tutorial, the
 * library, and what it says when RocksDB's binary is missing. versions.ts has the other ways, and other versions of npm.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../../src/cluster/ports.js';
import { findPostgres } from '../../src/postgres/install.js';
import { errorMessage } from '../../src/base/errors.js';
import { ownRelease } from '../../src/base/package-root.js';
import { aurora, processesWith, type CliResult } from '../commands/cli.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { missingLine, runTranscript } from './transcript.js';
import {
  auroraOf,
  followPage,
  followReadme,
  mainJob,
  ordinaryUser,
  releaseOf,
  ROOT,
  stopIfRunning,
} from './user.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

const run = promisify(execFile);
const NODE_BIN = path.dirname(process.execPath);

describe('installed by npm', function () {
  this.timeout(600_000);
  const temp = useDirectory();
  let env: NodeJS.ProcessEnv;
  let packed: string;
  /** Has `aurora`, installed for all users. */
  let bin: string;

  before(async () => {
    const authorities = process.env['OA_TEST_AUTHORITIES'] ?? process.env['NODE_EXTRA_CA_CERTS'];
    env = {
      ...process.env,
      NODE_EXTRA_CA_CERTS: authorities,
    };
    const { stdout } = await run('npm', ['pack', '--ignore-scripts', '--pack-destination', temp.dir], {
      cwd: ROOT,
    });
    packed = temp.path(stdout.trim().split('\n').at(-1)!);
    await install('all', ['--global', packed]);
    bin = temp.path('all/bin');
    // As in a user's own clone, V8's compiled code can be kept. Otherwise every command and daemon compiles its
    // bundle again; versions.ts runs a read-only installation.
    if (!THOROUGH)
      for (const bundles of ['cli', 'daemons'])
        await fs.chmod(temp.path('all/lib/node_modules/openaurora/dist', bundles), 0o777);
  });

  /** Runs npm install in a directory of its own. Returns the program that it installed there. */
  async function install(directory: string, args: readonly string[]): Promise<string> {
    const prefix = temp.path(directory);
    await fs.mkdir(prefix, { recursive: true });
    await run(
      'npm',
      ['install', '--prefer-offline', '--no-audit', '--no-fund', '--prefix', prefix, ...args],
      {
        env,
        cwd: temp.dir,
        maxBuffer: 64 * 1024 * 1024,
      },
    );
    const modules = args.includes('--global') ? 'lib/node_modules' : 'node_modules';
    return path.join(prefix, modules, 'openaurora/bin/run.js');
  }

  const ok = (ran: CliResult): string => succeeded(ran).stdout;

  it('an ordinary user sees the commit that was packed', async () => {
    const user = await ordinaryUser(temp.path('version'), [bin, NODE_BIN]);
    assert.equal(await releaseOf(user), ownRelease());
    if (existsSync(path.join(ROOT, '.git'))) assert.match(ownRelease(), /^\d+\.\d+\.\d+\+[0-9a-f]{8}/);
  });

  // In CI: the "global" installation of versions.ts.
  thorough('an ordinary user runs a cluster without a compiler', async () => {
    await mainJob(await ordinaryUser(temp.path('home'), [bin, NODE_BIN]), 3);
  });

  it("an ordinary user follows the README's transcript", async () => {
    const user = await ordinaryUser(temp.path('readme'), [bin, NODE_BIN, '/usr/bin', '/bin']);
    await followReadme(user);
  });

  it('an ordinary user follows the tutorial', async () => {
    const user = await ordinaryUser(temp.path('tutorial'), [bin, NODE_BIN, '/usr/bin', '/bin']);
    let page = await fs.readFile(path.join(ROOT, 'docs/start/TUTORIAL.md'), 'utf8');
    for (const port of [/\b5544\b/g, /\b5545\b/g]) page = page.replace(port, String(await freePort()));
    await followPage(user, page, 'aurora-tutorial');
  });

  /** The guide's section under this heading. */
  async function guide(heading: string): Promise<string> {
    const sections = (await fs.readFile(path.join(ROOT, 'docs/use/GUIDE.md'), 'utf8')).split(/^## /m);
    return sections.find((section) => section.startsWith(`${heading}\n`))!;
  }

  it("the guide's line points PostgreSQL's own createdb and psql at a cluster", async () => {
    const { bindir } = await findPostgres();
    const shell = await ordinaryUser(temp.path('plain'), [bin, NODE_BIN, bindir, '/usr/bin', '/bin']);
    // Neither the directory, nor the port, nor the role is one that those programs would find by themselves.
    const user = { ...shell, env: { ...shell.env, AURORA_HOME: 'my data' } };
    await auroraOf(user, 'initdb', '--storage-nodes=1', '-U', 'owner', '-p', String(await freePort()));
    try {
      await auroraOf(user, 'start');
      assert.equal(await runTranscript(await guide('Connect'), user), 3);
    } finally {
      await stopIfRunning(user, 'my data');
    }
  });

  thorough("the guide's six copies commit without a zone", async () => {
    const user = await ordinaryUser(temp.path('six'), [bin, NODE_BIN, '/usr/bin', '/bin']);
    const page = (await guide("Aurora's own layout")).replace('5544', String(await freePort()));
    await followPage(user, page, 'aurora-six', 6);
  });

  it('a page that shows other output than is printed would fail', () => {
    const output = 'pid  21634 at 0/15256B8\nINSERT 0 1\n2\n';
    assert.equal(missingLine(['pid 999 at 0/1', 'INSERT ...', '2'], output), undefined);
    assert.equal(missingLine(['INSERT 0 2'], output), 'INSERT 0 2');
    assert.equal(missingLine(['2', 'INSERT 0 1'], output), 'INSERT 0 1');
  });

  it('as a library: the import works beside it, with types, and so does the example', async () => {
    const project = temp.path('all/lib/project');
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

  it("as a library: the example for Neon's driver passes, and leaves nothing behind", async () => {
    const project = temp.path('all/lib/serverless');
    await fs.cp(path.join(project, '../node_modules/openaurora/examples/serverless'), project, {
      recursive: true,
    });
    await fs.mkdir(path.join(project, 'node_modules/@neondatabase'), { recursive: true });
    for (const name of ['@neondatabase/serverless', 'drizzle-orm'])
      await run('cp', [
        '-r',
        path.join(ROOT, 'node_modules', name),
        path.join(project, 'node_modules', name),
      ]);
    const user = await ordinaryUser(temp.path('serverless'), [NODE_BIN, '/usr/bin', '/bin']);
    const options = { ...user, env: { ...user.env, TMPDIR: user.cwd } };
    const { stdout } = await run(process.execPath, [path.join(project, 'bank.test.mjs')], options);
    assert.match(stdout, /^. pass 2$/m);
    // That directory is also the user's home, where the page-in library is kept for all clusters.
    assert.deepEqual([await fs.readdir(user.cwd), await processesWith(user.cwd)], [['.cache'], []]);
  });

  it('a copy of an example that cannot import the library is told how to get it, and that helps', async () => {
    const user = await ordinaryUser(temp.path('lab'), [bin, NODE_BIN, '/usr/bin', '/bin']);
    await fs.copyFile(path.join(ROOT, 'examples/balancing-policy.mjs'), path.join(user.cwd, 'mine.mjs'));
    const experiment = (): Promise<string> => auroraOf(user, 'lab', 'run', './mine.mjs', '--quick');
    const refusal = await experiment().catch(errorMessage);
    const [command] = /npm install .*/.exec(refusal) ?? [];
    assert.ok(command, refusal);
    await run('sh', ['-c', `${command} --offline`], user);
    assert.match(await experiment(), /report\.html/);
  });

  it('without its optional packages: the first command that needs RocksDB says to install again', async () => {
    const copy = temp.path('optional-off');
    await run('cp', ['-al', temp.path('all/lib/node_modules/openaurora'), copy]);
    await fs.rm(path.join(copy, 'node_modules/@harperfast'), { recursive: true });
    const args = ['initdb', '-D', temp.path('never'), '--storage-nodes', '1', '-p', String(await freePort())];
    const { status, stderr } = await aurora(args, { program: path.join(copy, 'bin/run.js') });
    assert.equal(status, 1);
    assert.match(
      stderr,
      /RocksDB cannot be loaded.*\n.*hint: Install OpenAurora again .* without --omit=optional/,
    );
  });

  thorough('from a git address: npm builds it', async function () {
    if (!existsSync(path.join(ROOT, '.git'))) this.skip(); // a package's sources without their history
    const program = await install('git', ['--allow-git=root', `git+file://${ROOT}`]);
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

  it('in a built clone, "npx aurora" does not build again', async () => {
    const tools = temp.path('tools');
    await fs.mkdir(tools);
    await fs.writeFile(path.join(tools, 'npm'), '#!/bin/sh\necho built\n', { mode: 0o755 });
    const prepare = async (command: string): Promise<string> => {
      const options = { env: { PATH: tools, npm_command: command } };
      return (await run(process.execPath, [path.join(ROOT, 'bin/prepare.js')], options)).stdout;
    };
    assert.deepEqual([await prepare('exec'), await prepare('ci')], ['', 'built\n']);
  });

  it('a program that was never built says so in a line', async () => {
    const directory = temp.path('unbuilt');
    await fs.cp(path.join(ROOT, 'bin'), path.join(directory, 'bin'), { recursive: true });
    const ran = await aurora(['--version'], { program: path.join(directory, 'bin/run.js') });
    assert.deepEqual(ran, {
      status: 1,
      stdout: '',
      stderr: `aurora: error: the program in '${directory}' has not been built\naurora: hint: install the file that "npm pack" makes instead: see docs/start/INSTALL.md\n`,
    });
  });
});
