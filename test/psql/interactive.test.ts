/** The interactive prompt: its text, ^C, ^D, Tab and the history. Keys go in, the screen's text comes out. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import type { DefaultServer } from '../../src/pgwire/client/options.js';
import { runPsql } from '../../src/psql/main.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { baseEnv } from './harness.js';
import { ESC, Screen } from './screen.js';
import type { ClusterState } from '../../src/psql/cluster-state.js';
import { useDirectory } from '../helpers/fixture.js';

/** Keys go into a stream, and what psql writes is the screen. */
class Terminal extends Screen {
  private readonly input = new PassThrough();
  readonly done: Promise<number>;

  constructor(
    args: string[],
    env: Record<string, string>,
    cluster: { fallback: DefaultServer; state: () => Promise<ClusterState> } | null = null,
  ) {
    super();
    const output = new Writable({
      write: (chunk: Buffer, _encoding, done) => {
        this.show(chunk.toString());
        done();
      },
    });
    const io = {
      stdin: this.input,
      stdout: output,
      stderr: output,
      env,
      stdinIsTty: true,
      stdoutIsTty: true,
      isProcess: false,
    };
    this.done = runPsql(['-X', ...args], io, () => cluster?.fallback ?? null, cluster?.state);
  }

  type(keys: string | Buffer): void {
    this.input.write(keys);
  }

  end(): void {
    this.input.end();
  }
}

describe('psql at a terminal', function () {
  this.timeout(20_000);
  let server: PlainPostgres;
  let env: Record<string, string>;
  const temp = useDirectory();

  before(async () => {
    server = await startPlainPostgres();
    env = { ...baseEnv(server), HOME: temp.dir, PAGER: '' };
  });
  after(() => server.destroy());

  it('greets, and says in its prompt what it waits for', async () => {
    const term = new Terminal([], env);
    assert.match(
      await term.until('postgres=# '),
      /^aurora psql \(18[^\n]*\)\nType "help" for help\.\n\npostgres=# $/,
    );
    for (const [line, prompt] of [
      ["select 'a", "postgres'# "],
      ['b\', "c', 'postgres"# '],
      ['d", $x$', 'postgres$# '],
      ['$x$ /* comment', 'postgres*# '],
      ['*/ , (', 'postgres(# '],
      ['1)', 'postgres-# '],
      ['\\r', 'Query buffer reset (cleared).\npostgres=# '],
      ['begin;', 'BEGIN\npostgres=*# '],
      ['select 1/0;', 'ERROR:  division by zero\npostgres=!# '],
      ['rollback;', 'ROLLBACK\npostgres=# '],
    ] as const) {
      term.type(`${line}\r`);
      await term.until(prompt);
    }
    term.type('\\q\r');
    assert.equal(await term.done, 0);
  });

  it('forgets the line on ^C and leaves on ^D', async () => {
    const term = new Terminal(['-q'], env);
    await term.until('postgres=# ');
    term.type('select (\r');
    await term.until('postgres(# ');
    term.type('nonsense\x03');
    await term.until('postgres=# ');
    term.type('\\if 0\r');
    await term.until('postgres@# ');
    term.type('\x03');
    await term.until('\\if: escaped\npostgres=# ');
    term.type('\x04');
    assert.equal(await term.done, 0);
  });

  it('completes commands, tables, columns, settings and files', async () => {
    await server.sql('create table completed_table (first_column int, second_column int)');
    await server.sql('create table other_table (third_column int)');
    const directory = temp.path('files');
    fs.mkdirSync(path.join(directory, 'a folder'), { recursive: true });
    for (const name of ['my file.sql', "it's", 'plain.sql']) fs.writeFileSync(path.join(directory, name), '');
    const term = new Terminal(['-q'], env);
    await term.until('postgres=# ');
    const left = `${ESC}[D`;
    for (const [typed, shown] of [
      ['select count(sec\x1b[D\x1b[C from completed_t', 'completed_table '],
      ['update completed_table set second_', 'second_column '],
      [`select  from completed_table${left.repeat(21)}fir`, 'select first_column from completed_table'],
      ['select * from completed_table x, other_table as y where y.', 'y.third_column '],
      ['insert into completed_table (sec', '(second_column '],
      ['set enable_hashj', 'enable_hashjoin '],
      ['alter system set wal_level to log', 'to logical '],
      ['set default_transaction_isolation = ser', '= serializable '],
      ['show shared_buf', 'shared_buffers '],
      [`copy completed_table from '${directory}/it`, "it''s' "],
      [`\\copy completed_table from ${directory}/pl`, 'plain.sql '],
      [`\\i ${directory}/m`, `'${directory}/my file.sql' `],
      [`\\cd ${directory}/a`, `'${directory}/a folder/`],
      ['\\dconfig work_m', 'work_mem '],
    ] as const) {
      term.type(`${typed}\t`);
      await term.until(shown);
      term.type('\x03');
      await term.until('postgres=# ');
    }
    term.type('select * from \t\t');
    assert.match(await term.until('other_table\n'), /\ncompleted_table +other_table\n$/);
    term.type('\x03');
    await term.until('postgres=# ');
    term.type('\\conn\t');
    await term.until('\\conn');
    term.type('info\r');
    await term.until('Connection Information');
    await term.until('postgres=# ');
    term.type('\\q\r');
    await term.done;
  });

  it('keeps the transaction in which a completion fails, and does not mix it with the answer to a statement', async () => {
    const term = new Terminal(['-q', '-At'], env);
    await term.until('postgres=# ');
    term.type('begin;\r');
    await term.until('postgres=*# ');
    term.type('select * from no.such.table where x\t'); // an error to the server: there is no database "no"
    await term.until('\x07'); // nothing fits
    term.type('\x03');
    await term.until('postgres=*# ');
    term.type('select pg_sleep(0.2), 40 + 2;\r');
    await term.until('+ 2;\r\n');
    term.type('sel\t');
    assert.equal(await term.until('postgres=*# '), '|42\npostgres=*# ');
    await term.until('select ');
    term.type('\x03');
    await term.until('postgres=*# ');
    term.type('\\q\r');
    assert.equal(await term.done, 0);
  });

  it('finds earlier input with ^R and ^S', async () => {
    const term = new Terminal(['-q', '-At'], { ...env, PSQL_HISTORY: temp.path('searched') });
    await term.until('postgres=# ');
    for (const number of ['10 + 1', '20 + 2', '30 + 3']) {
      term.type(`select ${number};\r`);
      await term.until('postgres=# ');
    }
    term.type('\x12select');
    await term.until("(reverse-i-search)`select': select 30 + 3;");
    term.type('\x12\x12');
    await term.until("(reverse-i-search)`select': select 10 + 1;");
    term.type('\x12');
    await term.until("(failed reverse-i-search)`select': select 10 + 1;");
    term.type('\x13');
    await term.until("(i-search)`select': select 20 + 2;");
    term.type('\r');
    await term.until('22\npostgres=# ');
    term.type('kept\x12nosuch\x07'); // ^G: the line as it was
    await term.until("nosuch': kept");
    await term.until('postgres=# kept');
    term.type('\x03');
    await term.until('postgres=# ');
    term.type('\\q\r');
    await term.done;
  });

  it('keeps a history across sessions, a statement an entry', async () => {
    const file = temp.path('history');
    const own = { ...env, PSQL_HISTORY: file };
    const first = new Terminal(['-q', '-At'], own);
    await first.until('postgres=# ');
    first.type('select 40\r');
    await first.until('postgres-# ');
    first.type('+ 2;\r');
    await first.until('42\npostgres=# ');
    first.type('\\q\r');
    await first.done;
    assert.equal(fs.readFileSync(file, 'utf8'), 'select 40\x01+ 2;\n\\q\n');
    const second = new Terminal(['-q', '-At'], own);
    await second.until('postgres=# ');
    second.type('\x1b[A\x1b[A\r'); // up twice: past \q to the statement
    await second.until('42\npostgres=# ');
    second.type('\\q\r');
    await second.done;
  });

  it('reads only the end of a huge history, and nothing of a device', async () => {
    const file = temp.path('huge-history');
    fs.writeFileSync(file, '');
    fs.truncateSync(file, 2 ** 32);
    fs.appendFileSync(file, '\nselect 6 * 7;\n');
    const huge = new Terminal(['-q', '-At'], { ...env, PSQL_HISTORY: file });
    await huge.until('postgres=# ');
    huge.type('\x1b[A\r');
    await huge.until('42\npostgres=# ');
    huge.type('\\q\r');
    await huge.done;
    const device = new Terminal(['-q', '-At'], { ...env, PSQL_HISTORY: '/dev/zero' });
    await device.until('could not read history from file "/dev/zero": not a regular file\npostgres=# ');
    device.type('\\q\r');
    await device.done;
  });

  it('accepts several pasted lines at once', async () => {
    const term = new Terminal(['-q', '-At'], env);
    await term.until('postgres=# ');
    term.type('select 10 + 1;\rselect 20 + 2;\rselect 30');
    await term.until('11\n');
    await term.until('22\n');
    term.type(' + 3;\r');
    await term.until('33\npostgres=# ');
    term.end();
    assert.equal(await term.done, 0);
  });

  it('keeps all of what is pasted, whether the terminal marks it or not: rows for COPY, tabs, empty lines', async () => {
    const text =
      "copy pasted from stdin delimiter '|';\r1\tone\r\r2\ttwo\r\\.\rselect length('a\tb') + 40;\r";
    await server.sql('create table pasted (line text)');
    for (const isMarked of [false, true]) {
      const term = new Terminal(['-q', '-At'], env);
      await term.until('postgres=# ');
      term.type(isMarked ? `${ESC}[200~${text}${ESC}[201~` : text);
      if (isMarked) {
        await term.until('+ 40;'); // it can be looked at before it runs
        term.type('\r');
      }
      await term.until('43\npostgres=# ');
      const rows = await server.sql('delete from pasted returning line');
      assert.deepEqual(
        rows.map(({ line }) => line),
        ['1\tone', '', '2\ttwo'],
      );
      term.type('\\q\r');
      assert.equal(await term.done, 0);
    }
  });

  it('sends bytes that are not UTF-8 as they are', async () => {
    const term = new Terminal(['-q', '-At'], env);
    await term.until('postgres=# ');
    for (const typed of ["select 'caf\xe9';\r", 'copy pasted from stdin;\rcaf\xe9\r\\.\r']) {
      term.type(Buffer.from(typed, 'latin1'));
      await term.until('invalid byte sequence for encoding "UTF8": 0xe9');
      await term.until('postgres=# ');
    }
    term.type('\\q\r');
    assert.equal(await term.done, 0);
  });

  it('colours the input, unless NO_COLOR is set', async () => {
    const painted = `select${ESC}[39m ${ESC}[32m'x'${ESC}[39m`;
    for (const [extra, wanted] of [
      [{}, true],
      [{ NO_COLOR: '1' }, false],
      [{ TERM: 'dumb' }, false],
    ] as const) {
      const term = new Terminal(['-q', '-At'], { ...env, ...extra });
      await term.until('postgres=# ');
      term.type("select 'x';");
      await term.until("'x';");
      term.type('\r');
      await term.until('x\npostgres=# ');
      assert.equal(term.raw.includes(painted), wanted);
      term.type('\\q\r');
      assert.equal(await term.done, 0);
    }
  });

  it('shows long results through the pager, and only those', async () => {
    const paged = { ...env, PSQL_PAGER: "sed 's/^/paged: /'" };
    const term = new Terminal(['-q', '-At', '-P', 'pager=always'], paged);
    await term.until('postgres=# ');
    term.type('select 40 + 2;\r');
    await term.until('paged: 42\n');
    term.type('\\pset pager off\rselect 40 + 3;\r');
    await term.until('\n43\n');
    term.type('\\q\r');
    assert.equal(await term.done, 0);
    assert.doesNotMatch(term.raw, /paged: 43/);
  });

  it('says which endpoint of a cluster it is at, and shows the cluster', async () => {
    const state: ClusterState = {
      directory: '/srv/cluster',
      volume: {
        id: 'v1',
        copies: 3,
        writeQuorum: 2,
        readQuorum: 2,
        epoch: 7,
        commitLsn: '0/50',
        appliedLsn: '0/48',
      },
      storage: [
        {
          id: '1',
          host: '127.0.0.1',
          port: 7001,
          state: 'running',
          voter: true,
          scl: '0/50',
          applied: '0/48',
          problem: null,
        },
        {
          id: '2',
          host: '127.0.0.1',
          port: 7002,
          state: 'running',
          voter: false,
          scl: '0/40',
          applied: '0/40',
          problem: 'is being rebuilt',
        },
      ],
      computes: [
        {
          name: 'primary',
          role: 'primary',
          state: 'running',
          host: '127.0.0.1',
          port: 5432,
          commitLsn: '0/50',
          problem: null,
        },
      ],
    };
    const { PGHOST, PGPORT, PGUSER, ...unnamed } = env;
    const fallback = { host: PGHOST!, port: Number(PGPORT), user: PGUSER! };
    const term = new Terminal(['-q'], unnamed, { fallback, state: () => Promise.resolve(state) });
    await term.until('postgres@primary=# ');
    term.type('\\aurora\r');
    for (const part of [
      'Cluster in /srv/cluster',
      '127.0.0.1:7001',
      'running, learner',
      'is being rebuilt',
      'WAL positions',
      'Commit or replay LSN',
    ])
      await term.until(part);
    term.type('\\lsn where\r\\echo [:where]\r');
    assert.match(await term.until(']\n'), /\[[0-9A-F]+\/[0-9A-F]+\]\n$/);
    term.type('\\asof 0/50 select 1\r');
    await term.until('a session cannot change its point in time');
    term.type('\\q\r');
    assert.equal(await term.done, 0);
  });

  it('reconnects once when the server closes the connection, and continues without when it cannot', async () => {
    await using own = await startPlainPostgres();
    const term = new Terminal(['-q', '-At'], { ...env, PGHOST: own.socketDir });
    await term.until('postgres=# ');
    term.type('select pg_terminate_backend(pg_backend_pid());\r');
    await term.until('Attempting reset: Succeeded.\npostgres=# ');
    await own.stop('immediate');
    term.type('select 1;\r');
    await term.until('Attempting reset: Failed.\n!?> ');
    term.type('select 1;\r');
    await term.until('You are currently not connected to a database.\n!?> ');
    term.type('\\c nowhere\r');
    await term.until('No such file or directory');
    term.type('\\q\r');
    assert.equal(await term.done, 0);
  });

  it('continues with the primary of its cluster, wherever that is by now', async () => {
    await using former = await startPlainPostgres();
    const { PGHOST, PGPORT, PGUSER, ...unnamed } = env;
    const cluster = {
      fallback: { host: former.socketDir, port: former.port, user: PGUSER! },
      state: () => Promise.reject(new Error('not asked for')),
    };
    const term = new Terminal(['-q', '-At'], unnamed, cluster);
    await term.until('postgres@primary=# ');
    await former.stop('immediate');
    term.type('select 1;\r');
    await term.until('Attempting reset: Failed.\n!?> '); // no other compute has taken over yet
    cluster.fallback = { host: PGHOST!, port: Number(PGPORT), user: PGUSER! };
    term.type('\\c\r');
    await term.until('postgres@primary=# ');
    term.type('select 40 + 2;\r');
    await term.until('42\n');
    term.type('\\q\r');
    assert.equal(await term.done, 0);
  });
});
