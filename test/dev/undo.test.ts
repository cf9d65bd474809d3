/** Undo, checkpoints, temporary copies and the command's environment, as an ordinary user. Each test continues the one before. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { isHeld } from '../../src/cluster/directory/lock.js';
import type { DevDatabase } from '../../src/dev/database.js';
import { openSqlite } from '../../src/base/sqlite.js';
import { changesText } from '../../src/dev/summary.js';
import type { DevState } from '../../src/dev/undo.js';
import type { DevStatus } from '../../src/dev/upkeep.js';
import { eventually } from '../helpers/cluster.js';
import type { UserCluster } from '../mishaps/user-cluster.js';
import { Application } from './application.js';
import { COMMIT, developer, sql } from './shell.js';

const COUNT = sql('select count(*) from item');

describe('the earlier states of aurora dev', function () {
  this.timeout(600_000);
  let user: UserCluster;
  let cluster: string;
  const must = async (...lines: string[]): Promise<string> =>
    (await user.must(['cd shop', ...lines].join(' && '))).trim();
  const last = async (...lines: string[]): Promise<string> => (await must(...lines)).split('\n').at(-1)!;
  const failure = async (line: string): Promise<string> => {
    const { status, stderr } = await user.run(`cd shop && ${line}`);
    assert.notEqual(status, 0, line);
    return stderr;
  };
  const history = async (): Promise<DevState[]> =>
    (JSON.parse(await must('aurora dev history -n 30 --json')) as { states: DevState[] }).states;
  const databases = async (): Promise<string[]> => {
    const { stdout } = await user.run('cd shop && aurora dev status --json');
    return (JSON.parse(stdout) as DevStatus).databases.map(({ branch, state }) => `${branch} ${state}`);
  };
  const ancestors = (name: string): number => {
    const registry = readRegistry(cluster);
    const above = (id: string): number => (id ? 1 + above(registry.entry(id)!.parentId) : 0);
    return above((registry.find(name) ?? registry.main).parentId);
  };

  before(async () => {
    user = await developer();
    await user.must(`git init -q -b main shop && cd shop && ${COMMIT} first`);
    await must(sql('create table item as select generate_series(1, 100) id'));
    cluster = (JSON.parse(await must('aurora dev --json')) as DevDatabase).directory;
  });
  after(() => user?.destroy());

  it('undoes commands on main one by one, without what changed nothing, and takes an undo back', async () => {
    const url = await must(
      'aurora dev',
      'git worktree add -qb other ../other',
      'cd ../other',
      sql('delete from item where id > 7'),
    );
    await must(
      sql('delete from item where id > 50'),
      'aurora dev -- sh -c "psql -qc \'drop table item\' # hunter2"',
    );
    const harmless = [
      'vacuum analyze',
      'begin; create table t (); rollback',
      'select from pg_class for share',
    ];
    await must(...harmless.map((text) => sql(text)));
    const node = (): string => readFileSync(path.join(cluster, 'run/storage-1.pid'), 'utf8');
    const pid = node();
    const said = await must('aurora dev undo');
    assert.equal(node(), pid, 'the node of the other Git branches is not restarted');
    assert.match(said, /before "sh \.\.\."/);
    assert.equal(await must(COUNT), '50');
    assert.equal(await last('aurora dev undo', COUNT), '100');
    assert.deepEqual([await must('aurora dev'), await must('cd ../other', COUNT)], [url, '7']);
    await must(/aurora dev rollback \w+/.exec(said)![0]);
    assert.match(await failure(COUNT), /"item" does not exist/);
    assert.equal(await last('aurora dev undo', COUNT), '100');
    assert.equal(await must(`grep -rc hunter2 ${path.dirname(cluster)}/steps | grep -vc ':0$' || true`), '0');
  });

  it("takes autovacuum's work for no change, but a change of settings for one", async () => {
    const table = 'create table busy with (autovacuum_enabled = off) as select generate_series(1, 300000) n';
    await must(
      'git switch -qc auto',
      sql(table),
      sql('delete from busy'),
      sql('alter system set autovacuum_naptime = 1'),
    );
    const done =
      "select 1 from pg_stat_user_tables where relname = 'busy' and autoanalyze_count > 0 and pg_relation_size(relid) = 0";
    const enable = 'psql -qc "alter table busy reset (autovacuum_enabled)"';
    await must(`aurora dev -- ${enable}`);
    await must(
      `aurora dev -- sh -c "psql -qc 'select pg_reload_conf()'; until psql -Atc \\"${done}\\" | grep -q 1; do sleep 0.2; done"`,
    );
    assert.deepEqual(
      (await history()).map(({ hasChanged }) => hasChanged),
      [true, true, true, true, false],
    );
    assert.equal(await last('aurora dev undo', 'aurora dev undo', sql('show autovacuum_naptime')), '1min');
  });

  it('passes over no command beside a running application, and says what it takes back', async () => {
    await must('git switch -qc busy main', sql('create table beat (at timestamptz)'));
    const application = new Application(await must('aurora dev'), 'update item set id = id where id = 1');
    try {
      await application.untilWritten();
      await must(sql('update item set id = -id where id between 2 and 3; insert into beat values (now())'));
      await application.untilWritten();
    } finally {
      await application.stop();
    }
    const planned = await must('aurora dev undo --dry-run');
    assert.match(planned, /while it ran: item: \d+ updated; beat: 1 inserted\n.*since: item: \d+ updated$/);
    assert.equal(await must(sql('select min(id) from item')), '-3');
    const counts = (said: string): string[] => said.match(/(ran|since): .*/g)!;
    assert.deepEqual(counts(await must('aurora dev undo')), counts(planned));
    assert.equal(await must(sql('select min(id), (select count(*) from beat) from item')), '1|0');
  });

  it('counts the committed rows of each table', async () => {
    await must('git switch -qc counts main');
    const long = "(select string_agg(md5(g::text), '') from generate_series(1, 900) g)";
    const cases = [
      [
        'create table t (n int primary key, s text); insert into t select generate_series(1, 1200)',
        'schema; t: created, 1,200 inserted',
      ],
      [`update t set s = ${long} where n <= 10`, 't: 10 updated'],
      [
        'begin; savepoint a; delete from t; rollback to a; savepoint b; delete from t where n > 1190; commit',
        't: 10 deleted',
      ],
      ['insert into t values (1), (2000) on conflict (n) do update set s = null', 't: 1 inserted, 1 updated'],
      ["copy t (n) from program 'seq 3001 3500'", 't: 500 inserted'],
      ['begin; delete from t; rollback', 'nothing'],
      ['truncate t; insert into t values (1)', 't: truncated, 1 inserted'],
      ['alter table t alter n type bigint', 'schema; t: truncated or rewritten; perhaps more'],
      [
        'update t set n = 2; alter table t alter n type int; update t set n = 3',
        'schema; t: truncated or rewritten, at least 2 updated; perhaps more',
      ],
      [
        'truncate t; commit; insert into t values (2); commit; truncate t; insert into t values (1)',
        't: truncated, at least 1 inserted; perhaps more',
      ],
      ['create temp table r (n serial primary key, s text); insert into r (s) select s from t', 'nothing'],
      ['create temp table r (); alter table t rename s to z', 'schema'],
      [
        'create schema s; alter table t set schema s; update s.t set n = 2',
        'schema; s.t: renamed from t, 1 updated',
      ],
      ['alter table s.t enable row level security', 'schema'],
      ['drop table s.t; create sequence q', 'schema; s.t: dropped'],
      ["create temp table r (); select setval('q', 5)", 'sequences'],
      ["select setval('q', 7)", 'sequences'],
      [
        'create table p (n int) partition by list (n); create table p1 partition of p default; insert into p values (1)',
        'schema; p1: created, 1 inserted',
      ],
      ['create role reporter', 'roles'],
      ['create unlogged table job (n int)', 'schema; job: created'],
      ['insert into job values (1); analyze job', 'perhaps unlogged tables'],
    ] as const;
    const load = "create table big as select repeat('x', 1000) from generate_series(1, 40000)";
    await must(...cases.map(([text]) => sql(text)), sql(load));
    const texts = (await history()).map(({ changes }) => changesText(changes!));
    assert.match(texts.pop()!, /^schema; big: created, at least [23]\d,\d{3} inserted; perhaps more$/);
    assert.deepEqual(
      texts,
      cases.map(([, text]) => text),
    );
  });

  it('counts a commit that follows the failure of its command', async () => {
    const url = await must('aurora dev');
    await failure('aurora dev -- false');
    await must(`psql -X '${url}' -c 'delete from p'`);
    assert.match(await must('aurora dev undo --dry-run'), /before "false".*while it ran: p1: 1 deleted/s);
  });

  it('keeps the rows of unlogged tables, or refuses before it changes anything', async () => {
    const jobs = sql("select string_agg(id || ':' || owner, ' ' order by id) from job");
    const tables =
      'create table owner (id int primary key); create unlogged table job (id serial, owner int references owner)';
    await must(
      'git switch -qc jobs main',
      sql(`${tables}; insert into owner values (1); insert into job (owner) values (1)`),
    );
    await must('aurora dev checkpoint one', sql('insert into job (owner) values (1)'));
    await must(
      sql(
        'alter table job rename owner to boss; alter table job add owner int; alter table job rename to task; create unlogged table job ()',
      ),
      'aurora dev undo',
    );
    assert.equal(await last(sql('insert into job (owner) values (1)'), jobs), '1:1 2:1 3:1');
    assert.equal(await must(jobs.replace(' -- ', ' --temporary -- ')), '1:1 2:1 3:1');
    assert.equal(await must(jobs.replace(' -- ', ' --temporary --state one -- ')), '1:1');
    assert.equal(await must('git switch -qc more-jobs', jobs, 'git switch -q jobs'), '1:1 2:1 3:1');
    assert.equal(await last('aurora dev reset --empty', 'aurora dev undo', jobs), '1:1 2:1 3:1');
    assert.equal(await last('aurora dev rollback one', jobs), '1:1');
    await must(sql('insert into owner values (2); insert into job (owner) values (2)'));
    for (const undo of ['aurora dev undo --dry-run', 'aurora dev undo'])
      assert.match(await failure(undo), /rows of public.job.*foreign key.*add --empty-unlogged/s);
    // A copy lacks only the rows that cannot be in it.
    const state = (await history()).at(-1)!.name;
    assert.match(
      await must(`${jobs.replace(' -- ', ` --temporary --state ${state} -- `)} 2>&1`),
      /lacks the rows of unlogged table public.job .*: 1\n1:1$/,
    );
    assert.equal(await must(jobs), '1:1 2:2');
    assert.match(
      await must('aurora dev undo --empty-unlogged 2>&1'),
      /lacks the unlogged rows of app.public.job/,
    );
    assert.equal(await must(sql('select count(*) from owner'), jobs), '1');
  });

  it('fires no trigger for the unlogged rows that it keeps, and says that it converts them', async () => {
    const trigger = (mode: string): string =>
      `create trigger on_${mode} before insert on kept for each row execute function zero(); alter table kept enable ${mode} trigger on_${mode}`;
    await must(
      'git switch -qc triggers main',
      sql(`create unlogged table kept (n numeric(6,1)); insert into kept values (7);
        create function zero() returns trigger language plpgsql as 'begin new.n = 0; return new; end';
        ${trigger('always')}; ${trigger('replica')}`),
      sql('alter table kept alter n type numeric(9,4)'),
    );
    assert.match(await must('aurora dev undo 2>&1'), /converted from numeric\(9,4\) to numeric\(6,1\)/);
    const modes = `select string_agg(tgenabled::text, '' order by tgname) from pg_trigger where tgrelid = 'kept'::regclass`;
    assert.equal(await must(sql(`select n, (${modes}) from kept`)), '7.0|AR');
  });

  it('runs a command while another work tree holds the lock of the project', async () => {
    const project = path.dirname(cluster);
    const lock = openSqlite(path.join(project, `../run/${path.basename(project)}.lock`), {
      fileMustExist: true,
    });
    try {
      lock.exec('begin exclusive');
      assert.equal(await last('cd ../other', 'aurora dev history', COUNT), '7');
    } finally {
      lock.close();
    }
  });

  it('keeps a checkpoint beyond the history window, and gets no more ancestors by going back', async () => {
    await must(
      'git switch -qc prices main',
      sql('delete from item where id > 20'),
      'aurora dev checkpoint seeded',
    );
    assert.match(await failure('aurora dev checkpoint seeded'), /already exists/);
    await must(sql('delete from item'), 'aurora dev rollback seeded');
    const depth = ancestors('git/prices');
    for (const back of ['undo', 'rollback seeded', 'undo'])
      await must(sql('delete from item'), `aurora dev ${back}`);
    assert.ok(ancestors('git/prices') <= depth);
    await must(
      sql('delete from item'),
      'aurora dev checkpoint none',
      'aurora dev -- aurora storage configure --history-bytes 64MB',
    );
    await must(sql('insert into item values (1)'));
    const [insert] = (await history()).slice(-1) as [DevState];
    await eventually(
      'the history is gone',
      async () => {
        await must(sql('insert into item values (2); select pg_switch_wal()'), sql('checkpoint'));
        return !(await history()).some(({ name }) => name === insert.name);
      },
      120_000,
    );
    assert.match(await failure(`aurora dev rollback ${insert.name}`), /no longer kept/);
    assert.equal(await last('aurora dev rollback none', 'aurora dev checkpoint --delete none', COUNT), '0');
    assert.equal(await last('aurora dev rollback seeded', COUNT), '20');
  });

  it('resets from another Git branch or to nothing, and prunes all that a database has kept', async () => {
    await must('git switch -qc taxes', sql('create unlogged table cache as select 1 n'));
    assert.equal(await last('aurora dev reset --from other', COUNT), '7');
    assert.equal(await last('aurora dev undo', sql('table cache')), '1');
    assert.equal(await last('aurora dev reset', COUNT), '20');
    const migration = sql('create role reader; create table item (); grant select on item to reader');
    const elsewhere =
      "aurora dev -- psql -qd postgres -c 'create table left_over ()' -c 'create database extra'";
    await must(
      'aurora dev reset --empty',
      migration,
      elsewhere,
      'aurora dev reset --empty',
      migration,
      elsewhere,
    );
    await must(...Array<string>(5).fill('aurora dev undo'));
    assert.equal(
      await last(
        'aurora dev undo',
        'git branch -qD prices auto busy counts jobs more-jobs triggers',
        'aurora dev prune',
        COUNT,
      ),
      '20',
    );
    await must('git switch -q main', 'git branch -qD taxes', 'aurora dev prune');
    const left = readRegistry(cluster).stored.map(({ branch, volumeId }) => branch?.name ?? volumeId);
    assert.deepEqual(
      left.filter((name) => !name.startsWith('git/.state-main/')),
      ['git/other', 'main'],
    );
  });

  it('gives several commands temporary copies at once, and leaves none after a kill', async () => {
    const script = `psql -qc 'delete from item'; ${COUNT}; psql -Atc 'show synchronous_commit'; exit 3`;
    writeFileSync(path.join(user.home, 'suite'), script);
    const runs = await Promise.all(
      [1, 2].map(() => user.run('cd shop && aurora dev --temporary -- sh ../suite')),
    );
    assert.deepEqual(
      runs.map(({ status, stdout }) => [status, stdout]),
      [
        [3, '0\noff\n'],
        [3, '0\noff\n'],
      ],
    );
    assert.match(
      await failure('aurora dev --temporary -- aurora dev undo'),
      /temporary database has no earlier.*\n.*adding --empty or --state/,
    );
    const isEmpty = sql("select to_regclass('item') is null");
    writeFileSync(path.join(user.home, 'emptying'), `aurora dev reset --empty && ${isEmpty}`);
    assert.equal(await last('aurora dev --temporary -- sh ../emptying'), 't');
    assert.equal(await must(`aurora dev --temporary --empty --keep-failed -- ${isEmpty}`), 't');
    const said = await failure(
      `aurora dev --temporary --keep-failed -- sh -c "psql -c 'delete from item where id > 4'; false"`,
    );
    const connect = /kept until [^]*with: (aurora psql .*)/.exec(said)![1];
    assert.equal(await must(COUNT, `AURORA_HOME= ${connect} -Atc 'select count(*) from item'`), '100\n4');
    assert.match(await must('aurora dev prune'), /-kept" deleted$/);
    await failure(`aurora dev --temporary -- sh -c 'kill -9 $PPID'`);
    assert.equal((await databases()).length, 3);
    assert.equal(await must(COUNT), '100');
    assert.deepEqual(await databases(), ['main running', 'git/other running']);
  });

  it('lets the commands under it mean its database, also after an undo', async () => {
    const script = `psql -qc 'delete from item where id > 3'; ${sql('delete from item')}; aurora dev undo; aurora branch create mine`;
    writeFileSync(path.join(user.home, 'script'), script);
    await must('cd ../other', 'aurora dev -- sh -e ../script');
    assert.equal(
      await must(`aurora dev -- aurora psql --branch mine -Atc 'select count(*) from item' app`),
      '3',
    );
  });

  it('keeps its password through a dump of roles, its sessions through idle time, and TLS for other servers', async () => {
    const dump =
      "alter role postgres with createdb password 'other' valid until '2000-01-01';\\n\\\\connect app\\nselect 1";
    assert.match(
      await must(`printf "${dump}" | aurora dev -- psql -XAtq -v ON_ERROR_STOP=1 2>&1`),
      /not changed.*\n1$/,
    );
    await must('aurora dev -- aurora compute set primary --suspend-after 2s');
    assert.equal(
      await must(`(echo 'select 1;'; sleep 8; echo 'select 2;') | aurora dev -- psql -XAt`),
      '1\n2',
    );
    await must('aurora dev -- aurora compute set primary --suspend-after never');
    const both = `sh -c 'echo $PGSSLMODE; psql -Atc "select 1"; psql -Atc "select 2" "$DATABASE_URL"'`;
    assert.equal(await must(`PGSSLMODE=require aurora dev -- ${both}`), 'require\n1\n2');
  });

  it("follows a team's file, and refuses an unknown key", async () => {
    const choose = (choices: object): void =>
      writeFileSync(path.join(user.home, 'other/aurora-dev.json'), JSON.stringify(choices));
    choose({ allow: ['db.example.org:5432'], extensions: ['pg_trgm'], variables: { DB_NAME: 'PGDATABASE' } });
    assert.equal(
      await must('mkdir ../other/sub', 'cd ../other/sub', 'aurora dev -- printenv DB_NAME'),
      'app',
    );
    assert.deepEqual(readRegistry(cluster).get('git/other').allowedDestinations, ['db.example.org:5432']);
    const SHADOW_URL = 'postgres://${PGUSER}:${PGPASSWORD}@${PGHOST}:${PGPORT}/shadow';
    const settings = { work_mem: '7MB', max_connections: 77 };
    choose({ settings, databases: ['shadow'], variables: { SHADOW_URL } });
    const show = `aurora dev -- sh -c 'psql -Atc "select current_database()" -c "show work_mem" -c "show max_connections" $SHADOW_URL'`;
    assert.equal(await must('cd ../other', show), 'shadow\n7MB\n77');
    assert.equal(readRegistry(cluster).get('git/other').allowedDestinations, undefined);
    assert.equal(
      await must('cd ../other', show.replace(' -- ', ' --temporary --empty -- ')),
      'shadow\n7MB\n77',
    );
    assert.match(await must('cd ../other', 'aurora dev undo', show), /shadow\n7MB\n77/);
    await must('cd ../other', sql('drop database shadow'));
    assert.equal(await must('cd ../other', show), 'shadow\n7MB\n77');
    await must(
      'cd ../other',
      `aurora dev -- psql -c 'alter system reset work_mem' -c 'select pg_reload_conf()'`,
    );
    assert.equal(await must('cd ../other', show), 'shadow\n7MB\n77');
    for (const wrong of [
      { work_men: '1MB' },
      { shared_preload_libraries: 'no_such' },
      { shared_buffers: '8000GB' },
    ]) {
      choose({ settings: wrong });
      assert.match(await failure('cd ../other && aurora dev -- true'), /Correct "settings"/);
    }
    choose({ variables: { A: '${PGHOTS}' } });
    assert.match(await failure('cd ../other && aurora dev -- true'), /entry "A": "variables" must be/);
    choose({});
    assert.equal(await must('cd ../other', sql('show work_mem'), sql('show max_connections')), '4MB\n100');
    choose({ extensions: ['no_such'] });
    assert.match(await failure('cd ../other && aurora dev'), /lacks extension "no_such"/);
    choose({ extension: [] });
    assert.match(await failure('cd ../other && aurora dev -- true'), /unrecognized key "extension"/);
    choose({});
  });

  it('stops a project, and then starts only the database that is asked for', async () => {
    await must('aurora dev stop');
    assert.deepEqual(await databases(), ['main stopped', 'git/other stopped']);
    await must('cd ../other', COUNT);
    assert.deepEqual(await databases(), ['main stopped', 'git/other running']);
  });

  for (const [held, free] of [
    ['.', '../other'],
    ['../other', '.'],
  ])
    it(`lets other work trees continue while an undo in "${held}" copies unlogged rows, and loses no row`, async () => {
      // The constraint holds up the copy of the row, in the server that has no TCP port.
      const gate = `${path.dirname(cluster)}/gate`;
      const wait = `copy (select) to program 'touch ${gate}.reached; while test -e ${gate}; do sleep 0.1; done'`;
      const url = await must(`cd ${held}`, 'aurora dev');
      await must(
        `cd ${held}`,
        sql(
          `create function pass() returns bool language plpgsql as \\$\\$ begin if current_setting('listen_addresses') = '' then ${wait}; end if; return true; end \\$\\$;
          create unlogged table queue (n int check (pass())); insert into queue values (1)`,
        ),
        sql('delete from item'),
        `rm -f ${gate}.reached; touch ${gate}`,
      );
      const undoing = must(`cd ${held}`, 'aurora dev undo');
      let stopping: Promise<string> | undefined;
      try {
        await Promise.race([
          undoing,
          eventually('the undo copies', async () => existsSync(`${gate}.reached`), 120_000),
        ]);
        assert.match(
          await failure(`psql -X '${url}' -c 'set lock_timeout = 100' -c 'insert into queue values (2)'`),
          /lock timeout/,
        );
        const work = [sql('create table mistake ()'), 'aurora dev undo', 'aurora dev --temporary -- true'];
        assert.doesNotMatch(await must(`cd ${free}`, ...work, 'aurora dev list'), /gone/);
        stopping = must('aurora dev stop');
        const lock = path.join(cluster, `../../run/${path.basename(path.dirname(cluster))}.lock`);
        await eventually('the stop waits', async () => isHeld(lock), 120_000);
      } finally {
        await must(`rm ${gate}`);
      }
      await Promise.all([undoing, stopping]);
      assert.deepEqual(new Set((await databases()).map((one) => one.split(' ')[1])), new Set(['stopped']));
      assert.equal(await must(`cd ${held}`, sql('table queue; drop table queue; drop function pass')), '1');
      assert.notEqual(await must(`cd ${held}`, COUNT), '0');
    });

  it('keeps the databases and URLs of a project of 0.13.0, also in a shell with another data directory', async () => {
    const both = ['aurora dev', 'cd ../other', 'aurora dev', COUNT];
    const before = await must(...both);
    const file = path.join(cluster, '../project.json');
    const { id, commonDir, password } = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string>;
    writeFileSync(file, JSON.stringify({ format: 1, id, commonDir, defaultBranch: 'main', password }));
    await must(
      'git config --remove-section branch.main',
      'git config --remove-section branch.other',
      'rm .git/aurora-dev-path',
      'git branch -m other unnoticed',
    );
    assert.equal(await must(...both), before);
    assert.equal(
      await must('git branch -m unnoticed renamed', 'export XDG_DATA_HOME=$HOME/snap', ...both),
      before,
    );
  });
});
