/** The package's exports, used as its users do: by name, from plain Node.js programs. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { Results } from '../../lab/results/results.js';
import { processesWith } from '../commands/cli.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { THOROUGH } from '../helpers/thorough.js';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const run = promisify(execFile);

/** Names that programs may rely on: one that is missing breaks them. */
const PROMISED =
  `Acceptor DbError ForkNumber Ingester LogStore PageStore QuorumConfig Rmgr Trace WalReader WalStreamDecoder WriterCore applyRecord
  assertReplayable connectCluster createCluster decodeRecord defaultCache defaultImages defaultReadAhead defaultRouting
  describeRecord fewestSessions formatLsn formatRecord importCluster isDbError lsn openCluster openOrCreateCluster openSourceCluster openWalDirectory parseLsn
  readPageLsn readTrace recordTypeName restoreImage rmgrName`.split(/\s+/);

describe('the package as a library', function () {
  this.timeout(120_000);
  let server: PlainPostgres;
  let copy: string;
  let scratch: string;

  before(async () => {
    server = await startPlainPostgres({ settings: { autovacuum: 'off', wal_keep_size: '1GB' } });
    await server.stop();
    scratch = await fs.mkdtemp(path.join(path.dirname(server.dataDir), 'library-'));
    await fs.mkdir(path.join(scratch, 'node_modules'));
    await fs.symlink(ROOT, path.join(scratch, 'node_modules/openaurora'));
    copy = path.join(scratch, 'copy');
    await fs.cp(server.dataDir, copy, { recursive: true });
    await server.start();
    await server.sql('create table kept as select g from generate_series(1, 100) g');
    await server.sql('begin; create table undone (); rollback');
  });
  after(() => server?.destroy());

  const node = async (...args: string[]): Promise<string> => (await run(process.execPath, args)).stdout;

  /** Runs a program of a user who has installed the package. */
  async function program(text: string, ...args: string[]): Promise<string> {
    const file = path.join(scratch, 'program.mjs');
    await fs.writeFile(file, text);
    return node(file, ...args);
  }

  it('exports what it promises, and nothing else can be reached', async () => {
    assert.deepEqual(
      JSON.parse(
        await program("console.log(JSON.stringify(Object.keys(await import('openaurora')).sort()))"),
      ),
      PROMISED,
    );
    await assert.rejects(
      program("import 'openaurora/dist/src/engine/lsn.js'"),
      /ERR_PACKAGE_PATH_NOT_EXPORTED/,
    );
  });

  it('gives each test file its own copy of a seeded database, as the example shows', async () => {
    const temporary = path.join(scratch, 'tmp');
    await fs.mkdir(temporary);
    // Under root, PostgreSQL's account must get through.
    for (const directory of [scratch, temporary]) await fs.chmod(directory, 0o711);
    const env = { ...process.env, TMPDIR: temporary };
    const { stdout } = await run(process.execPath, [path.join(ROOT, 'examples/test-suite/run.mjs')], { env });
    assert.match(stdout, /^. pass 2$/m);
    assert.deepEqual([await fs.readdir(temporary), await processesWith(temporary)], [[], []]);
  });

  it('reads a pg_wal directory beside a running server, as the example shows', async () => {
    const lines = (
      await node(path.join(ROOT, 'examples/transactions.mjs'), path.join(server.dataDir, 'pg_wal'))
    ).split('\n');
    const [row] = await server.sql(
      "select oid::int8::text as db, pg_relation_filenode('kept')::text as file from pg_database where datname = current_database()",
    );
    const { db, file } = row as { db: string; file: string };
    assert.ok(
      lines.some(
        (line) => /^20\S+Z \d+ committed: \d+ records, /.test(line) && line.includes(` ${db}/${file}`),
      ),
    );
    assert.ok(lines.some((line) => / rolled back: \d+ records, \d+ bytes, in /.test(line)));
    assert.match(lines.at(-2)!, /^The log ends at \w+\/\w+ \(.+\)\.$/);
  });

  it('keeps pages as they were, as the manual shows', async () => {
    await server.stop();
    const manual = await fs.readFile(path.join(ROOT, 'docs/use/LIBRARY.md'), 'utf8');
    const text = /```js\n(import \{ Ingester[^]*?)```/.exec(manual)![1]!;
    const given = [copy, path.join(server.dataDir, 'pg_wal'), path.join(scratch, 'pages')];
    const versions = (await program(text, ...given)).trim().split('\n');
    assert.match(versions.at(-1)!, / image | coalesced /, 'it begins with a whole page');
    for (const line of versions) assert.match(line, /^\w+\/\w+ \w+ \d+ bytes free$/);
    assert.deepEqual(
      (await program(text, ...given)).trim().split('\n'),
      versions,
      'the store continues where it was',
    );
  });

  it('runs experiments with policies of their own, as the examples show', async () => {
    for (const [name, figure] of [
      // In CI, install/install runs this one.
      ...(THOROUGH ? ([['balancing-policy', 'lag that a client sees, ms']] as const) : []),
      ['replay-policy', 'read of a changed page, us'],
    ] as const) {
      const file = path.join(scratch, `${name}.mjs`);
      await fs.copyFile(path.join(ROOT, 'examples', `${name}.mjs`), file);
      const out = path.join(scratch, name);
      await node(path.join(ROOT, 'bin/run.js'), 'lab', 'run', file, '--quick', '--rounds', '1', '--out', out);
      const { experiments } = JSON.parse(await fs.readFile(path.join(out, 'results.json'), 'utf8')) as Pick<
        Results,
        'experiments'
      >;
      const figures = experiments[0]!.points.map(({ rounds }) => Number(rounds[0]![figure]));
      assert.equal(figures.length, 2);
      assert.ok(figures.every((value) => value > 0));
      assert.notEqual(figures[0], figures[1]);
    }
  });
});
