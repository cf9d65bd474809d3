/** The first start of `aurora serve` with what users give PostgreSQL's container image: variables, scripts and arguments. */
import assert from 'node:assert/strict';
import { execFileSync, type ChildProcess } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { gzipSync } from 'node:zlib';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { packageRoot } from '../../src/base/package-root.js';
import { scriptOrder } from '../../src/serve/first-start/script-order.js';
import { withUtf8 } from '../../src/cluster/create/utf8.js';
import { aurora, processesWith, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { testPostgres } from '../helpers/major.js';
import { printOnFailure, useDirectory } from '../helpers/fixture.js';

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

describe('the order of initialization scripts', () => {
  // From bash with glibc 2.36: LC_ALL=en_US.UTF-8; echo *
  const EN_US =
    '10_a.sql 10.sql 1-a.sql 1_a.sql 1.sql a-b.sh ab.sh Ab.sh B.sh seed_a.sql seed.sql seed_updates.sql'.split(
      ' ',
    );
  for (const [env, expected] of [
    [{}, EN_US],
    [{ LANG: 'C.UTF-8' }, EN_US],
    [{ LANG: 'C', LC_ALL: 'en_US.utf8' }, EN_US],
    [{ LANG: 'en_US.utf8', LC_COLLATE: 'C' }, EN_US.toSorted()],
  ] as const)
    it(`is that of PostgreSQL's image with ${JSON.stringify(env)}`, () => {
      assert.deepEqual(EN_US.toReversed().sort(scriptOrder(env)), expected);
    });
});

describe('the first start of aurora serve', function () {
  this.timeout(PATIENCE_MS * 5);
  const temp = useDirectory();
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
    [root, scripts, scratch] = ['cluster', 'scripts', 'tmp'].map((name) => temp.path(name)) as [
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
      writeFileSync((env[`POSTGRES_${name}_FILE`] = temp.path(name)), utf16(`${text}\r\n`));
  });

  beforeEach(() => {
    rmSync(scripts, { recursive: true, force: true });
    mkdirSync(scripts, { mode: 0o755 });
  });

  printOnFailure(() => output.slice(-8000));
  afterEach(() => stop());

  after(() => aurora(['stop', '-D', root, '-m', 'immediate']));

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

  it('leaves nothing if it is killed during initdb, a shell script or the import', async () => {
    for (const [script, moment] of [
      [':', /creating a PostgreSQL/],
      ['tail -f "$0" >/dev/null & echo waiting; wait', /slow\.sh: waiting/],
      [':', /importing it/],
    ] as const) {
      write({ 'slow.sh': script });
      const kill = (text: string): unknown => moment.test((output = text)) && child!.kill('SIGKILL');
      await (ended = aurora(['serve'], { env, started: (one) => (child = one), onOutput: kill }));
      assert.match(output, moment);
      await eventually(
        'all has ended',
        async () => [...(await processesWith(temp.dir)), ...readdirSync(scratch)].length === 0,
      );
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
      'A.sh': `export WORD=exported\r\ndocker_process_sql <<< "${insert('$POSTGRES_USER')}"\r\n`,
    });
    const restarting = `#!/bin/sh\r\nset -e\r\necho "lock_timeout = 7s" >> "$PGDATA/postgresql.conf"\r\npg_ctl restart\r\nPGDATABASE=$POSTGRES_DB psql -c "${insert('$WORD $(basename "$0")')}"\r\n`;
    write({ 'B.sh': restarting }, 0o755);
    const state = `select string_agg(what, ',' order by n), bool_or(what ilike 'émile'), current_setting('server_encoding'),
      current_setting('timezone'), current_setting('work_mem'), current_setting('lock_timeout'), current_setting('wal_level') from step`;
    const expected = ['Émile,wide ü,gz,xz,zst,owner,exported B.sh', true, 'UTF8', 'Asia/Tokyo', '5MB', '7s'];
    void serve(['--', '-c', 'wal_level=logical', '-c', 'fsync=off'], { PGDATA: '/elsewhere' });
    await says(STARTED);
    assert.deepEqual(await row(state), [...expected, 'logical']);
    assert.deepEqual(await row('table cart'), [1]);
    await assert.rejects(row('select', 'guess'), /password authentication failed/);
    for (const line of [/included is not run/, /PGDATA has no effect/]) assert.match(output, line);
    assert.deepEqual(await processesWith(PASSWORD.slice(2)), []);
    await row(`create database old template template0 encoding 'SQL_ASCII' locale 'C'`);
    await stop();

    void serve(['--pg-version', '17']);
    await says(/these databases have the encoding SQL_ASCII: old\./);
    assert.match(output, /--pg-version is only for a new cluster; this one stays on PostgreSQL 18/);
    assert.match(output, /the cluster exists, so the scripts in .* are not run/);
    assert.deepEqual(await row(state), [...expected, 'replica']);
  });

  it("gives scripts the directory, variables and shell of PostgreSQL's image", async () => {
    rmSync(root, { recursive: true, force: true });
    const select = (value: string): string => `insert into step (what) select ${value};`;
    const cases: [kind: 'sql' | 'sourced' | 'executable', script: string, expected: string][] = [
      ['sql', `\\i ${scripts.slice(1)}/more/a.sql`, 'more'],
      ['sql', select(`to_char('03/04/2026'::date, 'MM-DD')`), '04-03'],
      ['sql', select(`current_setting('timezone') || current_setting('my.word')`), 'America/Lima!'],
      ['sql', select(`current_user || ' ' || current_database()`), 'owner a=b'],
      [
        'sourced',
        'note "$PWD $PGUSER $PGDATABASE $PG_MAJOR ${POSTGRES_USER_FILE-no}"',
        '/ other elsewhere 18 no',
      ],
      ['sourced', 'note "$PGPASSWORD"', PASSWORD],
      [
        'sourced',
        'local own=kept; export GONE=1; umask 027; exec 3>&1 4>&1; false | true || note pipefail',
        'pipefail',
      ],
      ['sourced', 'unset GONE; sleep 600 & job=$!; note $own; return; note never', 'kept'],
      ['sourced', 'kill $job; wait; cat; note alive', 'alive'],
      ['executable', 'false; export LEAK=1; cd /tmp; note "${own-no} ${GONE-no} $(umask)"', 'no no 0027'],
      ['sourced', 'note "${LEAK-no} $PWD"; cd "$(dirname "$BASH_SOURCE")"; export PGHOST=/nowhere', 'no /'],
      ['sql', '\\i more/a.sql', 'more'],
      ['sourced', 'set -u; docker_process_init_files more/*', 'more,packed'],
      ['sourced', 'A_FILE=more/word; file_env A; file_env B usual; note "$A $B"', 'secret usual'],
      ['sourced', 'docker_temp_server_stop; docker_temp_server_start; "${psql[@]}" <more/a.sql', 'more'],
      ['sourced', 'note leaving; exit 0', 'leaving'],
      ['sourced', 'note last', 'last'],
    ];
    mkdirSync(path.join(scripts, 'more'));
    write({
      '00.sql': 'create table step (n serial, what text);',
      '01.sh': `note() { docker_process_sql -c "${insert('$1')}"; }; export -f note docker_process_sql`,
      'more/a.sql': insert('more'),
      'more/b.sql.gz': gzipSync(insert('packed')),
      'more/word': 'secret\n',
    });
    for (const [i, [kind, script]] of cases.entries())
      write(
        { [`${10 + i}.${kind === 'sql' ? 'sql' : 'sh'}`]: script },
        kind === 'executable' ? 0o755 : 0o644,
      );
    void serve([], {
      PGTZ: 'America/Lima',
      PGDATESTYLE: 'ISO,DMY',
      PGOPTIONS: '-c my.word=!',
      PGUSER: 'other',
      PGDATABASE: 'elsewhere',
      PGHOST: '/nowhere',
      PGSERVICE: 'none',
    });
    await says(STARTED);
    assert.deepEqual(await row(`select string_agg(what, ',' order by n) from step`), [
      cases.map((one) => one[2]).join(),
    ]);
    assert.match(output, /warning: it has ended the shell/);

    // The image has these links in front of PostgreSQL's programs.
    const PATH = [scripts, (await testPostgres()).bindir, process.env['PATH']].join(':');
    const client = (name: string, input = ''): string => {
      symlinkSync(path.join(packageRoot(), 'templates/container/client.sh'), path.join(scripts, name));
      return execFileSync(name, {
        env: { ...env, PATH, POSTGRES_USER: 'owner', POSTGRES_DB: 'a=b' },
        input,
        encoding: 'utf8',
      });
    };
    assert.match(client('pg_isready'), /accepting connections/);
    assert.match(client('psql', 'select current_user, current_database()'), /owner +\| a=b/);
  });

  it('lets clients in without a password if POSTGRES_HOST_AUTH_METHOD says so, and warns', async () => {
    rmSync(root, { recursive: true, force: true });
    void serve([], { POSTGRES_HOST_AUTH_METHOD: 'trust', POSTGRES_PASSWORD_FILE: '' });
    await says(STARTED);
    assert.match(output, /warning: with POSTGRES_HOST_AUTH_METHOD=trust/);
    assert.deepEqual(await row('select current_user::text', ''), ['owner']);
  });
});
