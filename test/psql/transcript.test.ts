/**
 * Ours against the original: every invocation in the files of cases gives,
 * byte for byte, the standard output, the standard error and the exit
 * status of PostgreSQL's psql, but for the differences named in compare.ts.
 */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { CASES, FILES, type Case } from './cases.js';
import { CASES_18 } from './cases18.js';
import { assertSame } from './compare.js';
import { CONNECTION_CASES } from './connection-cases.js';
import { MORE_CASES, MORE_FILES, MORE_OUTPUT_CASES, MORE_SETUP } from './more-cases.js';
import { RAW_CASES, RAW_FILES } from './raw-cases.js';
import { OUTPUT_CASES } from './output-cases.js';
import { COMMANDS_18, DESCRIBE_CASES, SETUP } from './describe-cases.js';
import { baseEnv, runOurs, type Transcript } from './harness.js';
import { useDirectory } from '../helpers/fixture.js';

describe('psql transcripts', function () {
  this.timeout(60_000);
  let server: PlainPostgres | undefined;
  let standby: PlainPostgres | undefined;
  const temp = useDirectory();
  const home = process.cwd();

  before(async () => {
    fs.mkdirSync(temp.path('folder'));
    for (const [name, text] of Object.entries({ ...FILES, ...MORE_FILES, ...RAW_FILES }))
      fs.writeFileSync(temp.path(name), text);
    server = await startPlainPostgres();
    await server.sql(SETUP + MORE_SETUP);
  });

  after(async () => {
    process.chdir(home);
    await standby?.destroy();
    await server?.destroy();
  });

  function compares(invocation: Case, changesNothing: boolean): void {
    it(invocation.name, async () => {
      process.chdir(temp.dir); // \cd of the case before may have moved us
      const places = { socket: server!.socketDir, standby: standby?.socketDir ?? '' };
      await assertSame(invocation, baseEnv(server!), { atOnce: changesNothing, places });
    });
  }

  for (const invocation of [...OUTPUT_CASES, ...DESCRIBE_CASES, ...MORE_OUTPUT_CASES])
    compares(invocation, true);
  for (const invocation of [...CASES, ...CASES_18, ...MORE_CASES, ...RAW_CASES]) compares(invocation, false);

  describe('that the original cannot show', () => {
    const run = (stdin: string, ...args: string[]): Promise<Transcript> =>
      runOurs({ args: ['-XqAt', ...args], stdin }, baseEnv(server!));

    it('as it fixes them only in 18.7', async () => {
      assert.equal((await run('\\getresults -1\nselect 1;\n')).stdout, '1\n');
      const query = 'create temp table t (a int); copy t from stdin; copy t from stdin; select sum(a) from t';
      assert.deepEqual(await run('1\n\\.\n2\n\\.\n', '-c', query), { stdout: '3\n', stderr: '', status: 0 });
    });

    it('as it does not report the failure', async () => {
      const twice = 'insert into seat values (1), (1);\n';
      const table = 'create temp table seat (id int unique deferrable initially deferred);\n';
      const { stderr } = await run(
        `${table}\\startpipeline\n${twice}\\syncpipeline\n${twice}\\endpipeline\n`,
      );
      assert.equal(stderr.match(/duplicate key/g)?.length, 2, stderr);
      const lost = {
        stdout: '',
        stderr: 'could not print result table: No space left on device\n',
        status: 1,
      };
      for (const args of [
        ['-c', '\\dn'],
        ['-vFETCH_COUNT=1', '-c', 'values (1), (2)'],
      ])
        assert.deepEqual(await run('', '-o/dev/full', ...args), lost);
    });

    it('as it takes the script for data of the previous COPY', async () => {
      const copy = 'create temp table t (a int);\ncopy t from stdin;\n1\n\\.\n';
      const { stdout } = await run(`${copy}\\close_prepared s\n\\startpipeline\n\\endpipeline\ntable t;\n`);
      assert.equal(stdout, '1\n');
    });

    it('as it would read for ever', async () => {
      const stderr = 'psql:/dev/zero: error: line is longer than the limit of 500 MiB\n';
      assert.deepEqual(await run('', '-f/dev/zero'), { stdout: '', stderr, status: 1 });
      const answer = await run('x'.repeat(17 * 1024 * 1024), '-W', '-l');
      assert.match(answer.stderr, /input line is longer than the limit of 16 MiB/);
    });
  });

  it('are the same under a hostile search_path', async () => {
    await server!.sql(
      "create schema evil; create function evil.lower(text) returns text language sql as $$ select 'evil' $$; create table evil.pg_class (oid oid, relname name)",
    );
    const env = { ...baseEnv(server!), PGOPTIONS: '-c search_path=evil,pg_catalog,public' };
    const args = ['-X', ...COMMANDS_18.flatMap((command) => ['-c', command])];
    assert.doesNotMatch((await runOurs({ args }, env)).stderr, /ERROR/);
    await server!.sql('drop schema evil cascade');
  });

  describe('of connections', () => {
    before(async () => {
      await server!.stop();
      standby = await startPlainPostgres({ copyOf: server!.dataDir, signalFile: 'standby.signal' });
      await server!.start();
    });

    for (const invocation of CONNECTION_CASES) compares(invocation, true);
  });
});
