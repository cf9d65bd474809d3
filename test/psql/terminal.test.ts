/**
 * The prompt at a real terminal, where the system has a hand in
 * what is typed: its modes, signals, and programs that share it.
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { LOADER } from '../helpers/loader.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { hasTerminal } from '../helpers/terminal.js';
import { baseEnv } from './harness.js';
import { ESC, Screen } from './screen.js';

const PROGRAM = [process.execPath, ...LOADER, fileURLToPath(new URL('run-psql.ts', import.meta.url))];

class RealTerminal extends Screen {
  private readonly child: ChildProcess;
  readonly done: Promise<number>;

  constructor(env: Record<string, string>, option = '-Xq') {
    super();
    // A shell that is left waiting would take ^C for itself, too.
    const line = `stty rows 24 cols 80; exec '${[...PROGRAM, option].join("' '")}'`;
    this.child = spawn('script', ['-qefc', line, '/dev/null'], { env: { ...env, TERM: 'xterm' } });
    this.child.stdout!.on('data', (chunk: Buffer) => this.show(chunk.toString().replaceAll('\r', '')));
    this.done = once(this.child, 'close').then(([status]) => status as number);
  }

  type(keys: string): void {
    this.child.stdin!.write(keys);
  }

  paste(text: string): void {
    this.type(`${ESC}[200~${text.replaceAll('\n', '\r')}${ESC}[201~`);
  }
}

describe('psql at a real terminal', function () {
  this.timeout(30_000);
  let server: PlainPostgres;
  let term: RealTerminal;

  before(async function () {
    if (!hasTerminal()) this.skip();
    server = await startPlainPostgres();
    term = new RealTerminal({ ...baseEnv(server), PAGER: '' });
    await term.until('postgres=# ');
  });
  after(async () => {
    term?.type('\\q\r');
    await term?.done;
    await server?.destroy();
  });

  it('accepts thousands of pasted rows and long ones, at each prompt', async () => {
    const rows = Array.from(
      { length: 3000 },
      (_, i) => `${i}\t${'x'.repeat(i % 100 === 0 ? 6000 : 9)}\n`,
    ).join('');
    const sum = 'select count(*), sum(i), sum(length(t)) from pasted_rows;';
    const wanted = `3000 | 4498500 | ${30 * 6000 + 2970 * 9}`;
    term.type('create table pasted_rows (i int, t text);\r');
    await term.until('postgres=# ');
    term.paste(`copy pasted_rows from stdin;\n${rows}\\.\n${sum}\n`);
    await term.until('[pasted: 3003 lines');
    term.type('\r');
    await term.until(wanted);
    await term.until('postgres=# ');
    term.type('truncate pasted_rows; copy pasted_rows from stdin;\r');
    await term.until('>> ');
    term.type(`${rows.replaceAll('\n', '\r')}\\.\r`); // no marks here: rows are answers to the server
    await term.until('\\.\n');
    await term.until('postgres=# ');
    term.type(`${sum}\r`);
    await term.until(wanted);
    await term.until('postgres=# ');
  });

  it('discards pasted statements after one that ^C stopped', async () => {
    term.paste("select pg_sleep(60);\nselect 'ran ' || 'on';");
    await term.until("'on';");
    term.type('\r');
    while ((await server.sql("select 1 from pg_stat_activity where wait_event = 'PgSleep'")).length === 0);
    term.type('\x03');
    await term.until('canceling statement due to user request');
    assert.doesNotMatch(await term.until('postgres=# '), /ran on/);
  });

  it('leaves editing to the terminal with -n; ^C begins a new statement there, too', async () => {
    const plain = new RealTerminal({ ...baseEnv(server), PAGER: '' }, '-Xqn');
    await plain.until('postgres=# ');
    plain.type('select (\n');
    await plain.until('postgres(# ');
    plain.type('nonsense\x03');
    await plain.until('postgres=# ');
    plain.type('create temp table t (a int); copy t from stdin;\n1\n2\n\\.\nselect sum(a) + 40 from t;\n');
    await plain.until('43');
    plain.type('\\q\n');
    assert.equal(await plain.done, 0);
  });

  it('continues after ^Z where there is no shell to go back to', async () => {
    term.type('select 40\x1a');
    term.type(' + 2;\r');
    await term.until('42');
    await term.until('postgres=# ');
  });

  it('passes input to a program while that runs', async () => {
    term.type('\\! echo ready; read line; echo "it read $line"\r');
    await term.until('ready\n');
    term.type('select 1;\r');
    await term.until('it read select 1;\n');
    await term.until('postgres=# ');
  });
});
