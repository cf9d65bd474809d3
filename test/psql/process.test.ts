/**
 * Behaviour that only a real process shows: signals, closed pipes, children that share our streams, input that stays
 * open.
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { packageRoot } from '../../src/base/package-root.js';
import { withDir } from '../helpers/fixture.js';
import { LOADER } from '../helpers/loader.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { baseEnv, runProcess, type Transcript } from './harness.js';

const PROGRAM = [process.execPath, ...LOADER, fileURLToPath(new URL('run-psql.ts', import.meta.url))];

describe('psql as a process', function () {
  this.timeout(30_000);
  let server: PlainPostgres;
  let env: Record<string, string>;

  before(async () => {
    server = await startPlainPostgres();
    env = baseEnv(server);
  });
  after(() => server.destroy());

  function start(args: string[]): { child: ChildProcess; out: () => string; err: () => string } {
    const child = spawn(PROGRAM[0]!, [...PROGRAM.slice(1), ...args], { env });
    let out = '';
    let err = '';
    child.stdout!.on('data', (chunk: Buffer) => (out += chunk.toString()));
    child.stderr!.on('data', (chunk: Buffer) => (err += chunk.toString()));
    return { child, out: () => out, err: () => err };
  }

  it('shares its output with children, in order', async () => {
    const stdin = "select 1;\n\\! echo from the shell\nselect 2 \\g |sed 's/^/| /'\n\\echo last\n";
    const result = await runProcess(PROGRAM, { args: ['-X', '-At'], stdin }, env);
    assert.deepEqual(result, { stdout: '1\nfrom the shell\n| 2\nlast\n', stderr: '', status: 0 });
  });

  it('ends the data of pstdin at its marker under -c, and reports a file that is full', async () => {
    const copy = ['-c', '\\copy c from pstdin'];
    const args = ['-X', '-c', 'create temp table c (i int)', ...copy, ...copy, '-c', '\\copy c to /dev/full'];
    const { stdout, stderr, status } = await runProcess(PROGRAM, { args, stdin: '1\n\\.\n3\n' }, env);
    assert.match(stdout, /^CREATE TABLE\nCOPY 1\nCOPY 1\n/);
    assert.deepEqual([stderr, status], ['could not write COPY data: No space left on device\n', 1]);
  });

  it('accepts a value of 10 MB in one line, in each kind of quotes', async () => {
    const long = 'x'.repeat(10_000_000);
    const stdin = `select length('${long}''');\nselect length(e'${long}\\''''), length($$${long}$$);\n`;
    const result = await runProcess(PROGRAM, { args: ['-X', '-At'], stdin }, env);
    assert.deepEqual(result, { stdout: '10000001\n10000002|10000000\n', stderr: '', status: 0 });
  });

  it('answers each line while its input stays open, and ends with \\q', async () => {
    const { child, out } = start(['-X', '-At']);
    child.stdin!.write('select 41 + 1;\n');
    while (!out().includes('42')) await once(child.stdout!, 'data');
    child.stdin!.write('\\q\n');
    const [status] = (await once(child, 'close')) as [number];
    assert.equal(status, 0);
  });

  it('cancels the running query on SIGINT', async () => {
    const { child, err } = start([
      '-X',
      '-c',
      "set application_name = 'to cancel'",
      '-c',
      'select pg_sleep(60)',
    ]);
    const isAsleep =
      "select 1 from pg_stat_activity where application_name = 'to cancel' and wait_event = 'PgSleep'";
    while ((await server.sql(isAsleep)).length === 0) await new Promise((resolve) => setTimeout(resolve, 50));
    child.kill('SIGINT');
    const [status] = (await once(child, 'close')) as [number];
    assert.equal(err(), 'Cancel request sent\nERROR:  canceling statement due to user request\n');
    assert.equal(status, 1);
  });

  it('stops quietly when its reader goes away', async () => {
    const command = `'${PROGRAM.join("' '")}' -X -Atc 'select generate_series(1, 200000)' | head -n 1`;
    const result = await runProcess(['/bin/sh', '-c', command], { args: [] }, env);
    assert.deepEqual(result, { stdout: '1\n', stderr: '', status: 0 });
  });

  describe('from its own bundle', () => {
    const AURORA = `'${process.execPath}' '${path.join(packageRoot(), 'bin/run.js')}' psql -X`;
    // Settings for daemons are checked by the whole command only.
    const WHOLE = 'AURORA_COMPUTE_SETTINGS={}';
    const cases: Record<string, [tail: string, status: number]> = {
      'a query': [`-c 'select 1'`, 0],
      'a failed script': [`-v ON_ERROR_STOP=1 -c 'select 1/0'`, 1],
      'an unknown option': ['--nonsense', 1],
      'a full disk for a file': [`-o /dev/full -c 'select 1'`, 1],
      'a full disk for its output': [`-c 'select 1' >/dev/full`, 1],
      'a reader that goes away': [`-Atc 'select generate_series(1, 200000)' | head -n 1`, 0],
    };
    it('fails if only a part of its last output fits into the file', () =>
      withDir(async (dir) => {
        for (const variable of ['', WHOLE]) {
          const command = `ulimit -f 1; ${variable} ${AURORA} -Atc "select repeat('x', 5000)" >'${dir}/out'`;
          const { status, stderr } = await runProcess(['/bin/sh', '-c', command], { args: [] }, env);
          assert.deepEqual([status, /file too large/i.test(stderr)], [1, true], stderr);
        }
      }));

    for (const [name, [tail, status]] of Object.entries(cases))
      it(`does what the whole command does: ${name}`, async () => {
        const run = (variable: string): Promise<Transcript> =>
          runProcess(['/bin/sh', '-c', `${variable} ${AURORA} ${tail}`], { args: [] }, env);
        const plain = await run('');
        assert.deepEqual(plain, await run(WHOLE));
        assert.equal(plain.status, status);
      });
  });

  it('holds back a large COPY for a slow reader without losing any of it', async () => {
    const command = `'${PROGRAM.join("' '")}' -X -c "copy (select repeat('x', 1000) from generate_series(1, 20000)) to stdout" | (sleep 1; wc -c)`;
    const result = await runProcess(['/bin/sh', '-c', command], { args: [] }, env);
    assert.equal(result.stdout.trim(), String(20000 * 1001));
  });
});
