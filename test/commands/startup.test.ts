/**
 * Commands that need no server start quickly: they load few files, run what they use of the bundle and
 * nothing else, and V8 does not compile that again. Time would say little on a busy machine, so what is
 * judged is which files and which modules of the bundle a command loads, by the coverage that V8 writes.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { lsn } from '../../src/engine/lsn.js';
import { segmentFileName } from '../../src/engine/wal/segments.js';
import { encodeLogicalMessage } from '../../src/engine/wal/writer.js';
import { buildLog, SEGMENT } from '../engine/wal/log-builder.js';
import { aurora, mustRun } from './cli.js';
import { useDirectory } from '../helpers/fixture.js';

/** An account that owns nothing. */
const NOBODY = 65534;
const ROOT = fileURLToPath(new URL('../../', import.meta.url));

/** The modules and directories that cost most to load, relative to the package. */
const HEAVY = {
  terminal: [
    'node_modules/ink',
    'node_modules/react',
    'node_modules/yoga-layout',
    'dist/src/terminal/live.js',
  ],
  pages: ['node_modules/@harperfast', 'src/engine/pages/store.ts', 'src/engine/redo'],
  manifest: ['node_modules/better-sqlite3'],
  client: ['node_modules/pg', 'node_modules/pg-protocol', 'src/psql'],
  network: ['node_modules/ws', 'src/net'],
  certificates: ['node_modules/@peculiar', 'node_modules/reflect-metadata'],
  daemons: [
    'node_modules/pino',
    'node_modules/prom-client',
    'src/compute/daemon.ts',
    'src/storage/node/node.ts',
  ],
  tables: ['node_modules/cli-table3'],
  versions: ['node_modules/semver'],
};
const ALL = Object.keys(HEAVY) as (keyof typeof HEAVY)[];
const but = (...used: (keyof typeof HEAVY)[]): typeof ALL => ALL.filter((name) => !used.includes(name));
const BUNDLE = 'dist/cli/aurora.cjs';
const PSQL_BUNDLE = 'dist/cli/psql.cjs';

/** Part of what V8 writes: the script's functions, and how often each ran. */
interface Coverage {
  result: { url: string; functions: { functionName: string; ranges: { count: number }[] }[] }[];
}

interface Case {
  args: () => string[];
  unused: typeof ALL;
  /** Files in all. */
  files: number;
  /** Modules of the bundle, the framework's some 110 among them. */
  modules: number;
  status: number;
  says: RegExp;
}

describe('the modules that a command loads', function () {
  this.timeout(120_000);
  const temp = useDirectory();
  let segment: string;

  before(async () => {
    const mainData = encodeLogicalMessage({ prefix: 'p', content: Buffer.from('m') });
    const log = Buffer.alloc(SEGMENT);
    buildLog(lsn(SEGMENT), [{ mainData }, { mainData }]).bytes.copy(log);
    segment = temp.path(segmentFileName(1, 1, SEGMENT));
    await fs.writeFile(segment, log);
  });

  /**
   * Runs a command; the files that it loaded, relative to the package,
   * and the modules of the bundle that it ran, by their sources.
   */
  async function loadedBy({ args, status, says }: Case): Promise<{ files: string[]; modules: string[] }> {
    const directory = await fs.mkdtemp(temp.path('coverage-'));
    const ran = await aurora(args(), { env: { NODE_V8_COVERAGE: directory } });
    assert.equal(ran.status, status, ran.stderr);
    assert.match(ran.stdout + ran.stderr, says);
    const files = new Set<string>();
    const modules = new Set<string>();
    for (const name of await fs.readdir(directory)) {
      const { result } = JSON.parse(await fs.readFile(path.join(directory, name), 'utf8')) as Coverage;
      for (const { url, functions } of result) {
        if (!url.startsWith('file:')) continue;
        const file = path.relative(ROOT, fileURLToPath(url));
        files.add(file);
        if (file !== BUNDLE && file !== PSQL_BUNDLE) continue;
        // The bundler names the function that is a module after its source.
        for (const { functionName, ranges } of functions)
          if (functionName.includes('/') && ranges[0]!.count > 0) modules.add(functionName);
      }
    }
    return { files: [...files], modules: [...modules] };
  }

  const cases: Record<string, Case> = {
    '--version': {
      args: () => ['--version'],
      unused: ALL,
      files: 4,
      modules: 130,
      status: 0,
      says: /^openaurora\/\d/,
    },
    '--help': { args: () => ['--help'], unused: ALL, files: 4, modules: 130, status: 0, says: /COMMANDS/ },
    "a command's --help": {
      args: () => ['inspect', 'wal', '--help'],
      unused: ALL,
      files: 4,
      modules: 130,
      status: 0,
      says: /USAGE/,
    },
    'inspect wal of a segment file': {
      args: () => ['inspect', 'wal', '-n', '2', segment],
      unused: ALL,
      files: 5,
      modules: 165,
      status: 0,
      says: /LogicalMessage.*\n.*LogicalMessage/,
    },
    'psql with a host': {
      args: () => ['psql', '-h', temp.path('nobody'), '-c', 'select 1'],
      unused: but('client'),
      files: 4,
      modules: 130,
      status: 2,
      says: /No such file or directory/,
    },
    'a command of a cluster that is not there': {
      args: () => ['controldata', '-D', temp.path('none')],
      unused: but('manifest', 'network'),
      files: 20, // SQLite has 15
      modules: 256,
      status: 1,
      says: /not an OpenAurora cluster/,
    },
  };
  for (const [name, one] of Object.entries(cases))
    it(`are only those that it uses: ${name}`, async () => {
      const { files, modules } = await loadedBy(one);
      assert.ok(files.includes('bin/run.js') && modules.length > 50, 'coverage was written');
      const needless = [...files, ...modules].filter((module) =>
        one.unused.some((set) =>
          HEAVY[set].some((heavy) => module === heavy || module.startsWith(`${heavy}/`)),
        ),
      );
      assert.deepEqual(needless, []);
      assert.ok(
        files.length <= one.files,
        `${one.files} files are enough, but loaded were ${files.join(' ')}`,
      );
      assert.ok(modules.length <= one.modules, `${modules.length} modules ran, ${one.modules} are enough`);
    });
});

describe("V8's compiled code of the bundle", function () {
  this.timeout(120_000);
  const temp = useDirectory();
  let cli: string;

  /** Copies the package without V8's compiled code. */
  before(async () => {
    cli = temp.path('dist/cli');
    await fs.mkdir(cli, { recursive: true });
    await fs.mkdir(temp.path('bin'));
    const scripts = ['bin/run.js', 'bin/node-version.js', 'bin/with-code.js'];
    for (const file of ['package.json', 'oclif.manifest.json', ...scripts, BUNDLE])
      await fs.copyFile(path.join(ROOT, file), temp.path(file));
  });

  const version = async (uid?: number): Promise<void> => {
    const program = temp.path('bin/run.js');
    const ran = await aurora(['--version'], { program, ...(uid === undefined ? {} : { uid }) });
    assert.deepEqual([ran.status, ran.stderr], [0, '']);
    assert.match(ran.stdout, /^openaurora\/\d/);
  };
  /** Lists the files beside the bundle with size and inode, which changes when a file is written again. */
  const kept = async (): Promise<{ name: string; ino: number; size: number }[]> => {
    const names = (await fs.readdir(cli)).filter((name) => name !== path.basename(BUNDLE));
    return Promise.all(
      names.map(async (name) => {
        const { ino, size } = await fs.stat(path.join(cli, name));
        return { name, ino, size };
      }),
    );
  };

  it('is not needed where it cannot be written', async () => {
    await fs.chmod(cli, 0o555);
    await version(process.getuid?.() === 0 ? NOBODY : undefined);
    await fs.chmod(cli, 0o755);
    assert.deepEqual(await kept(), []);
  });

  it('is written by the first command, and used by those after it', async () => {
    await version();
    const first = await kept();
    assert.equal(first.length, 1);
    assert.match(first[0]!.name, /\.code$/);
    assert.ok(first[0]!.size > 100_000);
    await version();
    assert.deepEqual(await kept(), first, 'V8 took it, or it would have been made again');
  });

  it('is regenerated when it is truncated', async () => {
    const [whole] = await kept();
    await fs.truncate(path.join(cli, whole!.name), Math.floor(whole!.size / 2));
    await version();
    const [repaired] = await kept();
    assert.notEqual(repaired!.ino, whole!.ino);
    assert.ok(repaired!.size > whole!.size / 2);
  });

  it('is regenerated when a block in its middle is lost, as by a power failure', async () => {
    const [whole] = await kept();
    const file = path.join(cli, whole!.name);
    await fs.writeFile(file, (await fs.readFile(file)).fill(0, 4096, 8192));
    await version();
    assert.notEqual((await kept())[0]!.ino, whole!.ino);
  });

  it('is kept apart for a command that succeeds, and not for an unknown one', async () => {
    const program = temp.path('bin/run.js');
    assert.equal((await aurora(['nonsense'], { program })).status, 1);
    assert.equal((await kept()).length, 1);
    await mustRun(['status', '--help'], { program });
    assert.equal((await kept()).filter(({ name }) => name.endsWith('-status.code')).length, 1);
  });

  it('is one file for all the rarer commands', async () => {
    const before = (await kept()).length;
    for (const command of ['createdb', 'logs', 'promote'])
      await mustRun([command, '--help'], { program: temp.path('bin/run.js') });
    assert.equal((await kept()).length, before + 1);
  });

  it('is not used for another bundle', async () => {
    const before = await kept();
    const later = new Date(Date.now() + 60_000);
    await fs.utimes(temp.path(BUNDLE), later, later);
    await version();
    assert.equal((await kept()).length, before.length + 1);
  });
});
