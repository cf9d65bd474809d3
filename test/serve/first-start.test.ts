/** The first start of `aurora serve` with what users give PostgreSQL's container image: variables, scripts and arguments. */
import assert from 'node:assert/strict';
import { execFileSync, type ChildProcess } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { gzipSync } from 'node:zlib';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { withUtf8 } from '../../src/serve/first-start/encoding.js';
import { aurora, processesWith, tempDirectory, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';

const PASSWORD = 'sécret of the first start';
const STARTED = /^serve \| \S+ started$/m;
const utf16 = (text: string): Buffer => Buffer.from(`\uFEFF${text}`, 'utf16le');
const insert = (text: string): string => `insert into step (what) values ('${text}');`;

describe("initdb's arguments under aurora serve", () => {
  const [UTF8, LOCALE] = ['--encoding=UTF8', '--locale=C.UTF-8'];
  for (const [given, env, added, warning] of [
    [[], {}, [UTF8, LOCALE]],
    [[], { LANG: 'C.UTF-8' }, [UTF8]],
    [[], { LANG: 'C.UTF-8', LC_ALL: 'xx_XX.UTF-8' }, [UTF8, LOCALE], /no UTF-8 locale for .*LC_ALL=xx_XX/],
    [[], { LC_ALL: 'POSIX' }, [UTF8, LOCALE]],
    [['--locale', 'C'], {}, [UTF8]],
    [['--no-locale'], {}, [UTF8]],
    [['-E', 'utf-8'], {}, [UTF8, LOCALE]],
    [['-ELATIN1'], {}, []],
    [['--locale=de_DE.ISO-8859-1'], {}, []],
  ] as const)
    it(`are [${given.join(' ')}] and [${added.join(' ')}] with ${JSON.stringify(env)}`, async () => {
      const said: string[] = [];
      const args = await withUtf8(given, { PATH: process.env['PATH'], ...env }, (line) => said.push(line));
      assert.deepEqual(args, [...added, ...given]);
      assert.match(said.join(), warning ?? /^$/);
    });
});

describe('the first start of aurora serve', function () {
  this.timeout(PATIENCE_MS * 5);
  let temp: Awaited<ReturnType<typeof tempDirectory>>;
  let [root, scripts, scratch, output] = ['', '', '', ''];
  let env: Record<string, string>;
  let child: ChildProcess | undefined;
  let ended: Promise<CliResult> | undefined;

  function write(files: Record<string, string | Buffer>, mode = 0o644): void {
    for (const [name, content] of Object.entries(files))
      writeFileSync(path.join(scripts, name), content, { mode });
  }

  function serve(args: string[] = [], extra: Record<string, string> = {}): Promise<CliResult> {
    output = '';
    const onOutput = (text: string): string => (output = text);
    return (ended = aurora(['serve', ...args], {
      env: { ...env, ...extra },
      started: (one) => (child = one),
      onOutput,
    }));
  }

  async function says(line: RegExp): Promise<void> {
    await eventually(
      `it says ${String(line)}`,
      () => child!.exitCode !== null || line.test(output),
      3 * PATIENCE_MS,
    );
    if (child!.exitCode !== null) assert.fail((await ended!).stderr);
  }

  async function row(text: string, password = PASSWORD): Promise<unknown[]> {
    const port = Number(env['AURORA_PORT']);
    const client = new pg.Client({ host: '127.0.0.1', port, user: 'owner', password, database: 'a=b' });
    await client.connect();
    return (await client.query({ text, rowMode: 'array' }).finally(() => client.end())).rows[0]!;
  }

  async function stop(): Promise<void> {
    child?.kill('SIGTERM');
    await ended;
  }

  before(async () => {
    temp = await tempDirectory();
    [root, scripts, scratch] = ['cluster', 'scripts', 'tmp'].map((name) => path.join(temp.dir, name)) as [
      string,
      string,
      string,
    ];
    mkdirSync(scratch);
    chmodSync(scratch, 0o1777);
    env = {
      AURORA_HOME: root,
      AURORA_INIT_DIR: scripts,
      AURORA_PORT: `${await freePort()}`,
      AURORA_GATEWAY: 'off\r',
      AURORA_HTTP_PORT: '0',
      AURORA_API_PORT: '0',
      LC_ALL: 'C',
      TZ: 'Asia/Tokyo',
      TMPDIR: scratch,
    };
    const files = { PASSWORD, USER: 'owner', DB: 'a=b', INITDB_ARGS: '--set work_mem=5MB' };
    for (const [name, text] of Object.entries(files))
      writeFileSync((env[`POSTGRES_${name}_FILE`] = path.join(temp.dir, name)), utf16(`${text}\r\n`));
  });

  beforeEach(() => {
    rmSync(scripts, { recursive: true, force: true });
    mkdirSync(scripts, { mode: 0o755 });
  });

  afterEach(async function () {
    if (this.currentTest?.state === 'failed') console.error(output.slice(-8000));
    await stop();
  });

  after(async () => {
    await aurora(['stop', '-D', root, '-m', 'immediate']);
    await temp.remove();
  });

  it('makes no cluster if a script fails, or its file is cut short', async () => {
    for (const [content, message] of [
      [gzipSync('create table t (n int);\nselect 1 / 0;'), /division by zero/],
      [gzipSync('create table t (n int);').subarray(0, -4), /unexpected end of file/],
    ] as const) {
      write({ 'data.sql.gz': content });
      const { status, stderr } = await serve();
      assert.match(stderr, /initialization script ".*data\.sql\.gz" failed/);
      assert.match(stderr, message);
      assert.equal(status, 1);
      assert.deepEqual(
        [readdirSync(root), readdirSync(scratch), await processesWith(temp.dir)],
        [[], [], []],
      );
    }
  });

  it('leaves no server and no cluster if it is stopped or killed during a script', async () => {
    write({ 'slow.sql': 'create table step (n int);\n\\echo waiting\nselect pg_sleep(600);' });
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      const result = serve();
      await says(/slow\.sql: waiting/);
      child!.kill(signal);
      await result;
      await eventually(
        'all has ended',
        async () => [...(await processesWith(temp.dir)), ...readdirSync(scratch)].length === 0,
      );
      assert.equal(existsSync(path.join(root, 'cluster.db')), false);
    }
  });

  it('runs each kind of script once and in order, in a UTF-8 cluster with the given options', async () => {
    write({
      '1.sql': `\uFEFFcreate table step (n serial, what text);\r\n\\ir included\r\ncreate unlogged table cart as select 1;`,
      included: insert('Émile'),
      '2.sql': utf16(`${insert('wide ü')}\r\n`),
      '3.sql.gz': gzipSync(utf16(insert('gz'))),
      '4.sql.xz': execFileSync('xz', { input: insert('xz') }),
      '5.sql.zst': execFileSync('zstd', { input: insert('zst') }),
      'a.sh': `export WORD=exported\r\ndocker_process_sql <<< "${insert('$POSTGRES_USER')}"\r\n`,
    });
    const restarting = `#!/bin/sh\r\nset -e\r\necho "lock_timeout = 7s" >> "$PGDATA/postgresql.conf"\r\npg_ctl restart\r\nPGDATABASE=$POSTGRES_DB psql -c "${insert('$WORD $(basename "$0")')}"\r\n`;
    write({ 'B.sh': restarting }, 0o755);
    const state = `select string_agg(what, ',' order by n), bool_or(what ilike 'émile'), current_setting('server_encoding'),
      current_setting('timezone'), current_setting('work_mem'), current_setting('lock_timeout'), current_setting('wal_level') from step`;
    const expected = ['Émile,wide ü,gz,xz,zst,owner,exported B.sh', true, 'UTF8', 'Asia/Tokyo', '5MB', '7s'];
    void serve(['--', '-c', 'wal_level=logical', '-c', 'fsync=off'], { PGDATA: '/elsewhere' });
    await says(STARTED);
    assert.deepEqual(await row(state), [...expected, 'logical']);
    await assert.rejects(row('select', 'guess'), /password authentication failed/);
    for (const line of [/included is not run/, /begin empty: "a=b"\.public\.cart/, /PGDATA has no effect/])
      assert.match(output, line);
    assert.deepEqual(await processesWith(PASSWORD.slice(2)), []);
    await row(`create database old template template0 encoding 'SQL_ASCII' locale 'C'`);
    await stop();

    void serve(['--pg-version', '17']);
    await says(/these databases have the encoding SQL_ASCII: old\./);
    assert.match(output, /--pg-version is only for a new cluster; this one stays on PostgreSQL 18/);
    assert.match(output, /the cluster exists, so the scripts in .* are not run/);
    assert.deepEqual(await row(state), [...expected, 'replica']);
  });

  it('lets clients in without a password if POSTGRES_HOST_AUTH_METHOD says so, and warns', async () => {
    rmSync(root, { recursive: true, force: true });
    void serve([], { POSTGRES_HOST_AUTH_METHOD: 'trust', POSTGRES_PASSWORD_FILE: '' });
    await says(STARTED);
    assert.match(output, /warning: with POSTGRES_HOST_AUTH_METHOD=trust/);
    assert.deepEqual(await row('select current_user::text', ''), ['owner']);
  });
});
