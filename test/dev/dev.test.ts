/** `aurora dev` in real Git repositories and work trees, as an ordinary user. Each test continues the one before. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { defaultServer } from '../../src/cluster/default-server.js';
import { branchLayouts } from '../../src/cluster/directory/layout.js';
import type { DevBranch, DevProject, DevStatus } from '../../src/dev/upkeep.js';
import { processOf, signalTo } from '../../src/base/daemon/signals.js';
import { eventually } from '../helpers/cluster.js';
import type { UserCluster } from '../mishaps/user-cluster.js';
import { COMMIT, developer, sql } from './shell.js';
import { thorough } from '../helpers/thorough.js';

const TABLES = sql(
  "select string_agg(tablename, ' ' order by tablename) from pg_tables where schemaname = 'public'",
);

describe('aurora dev', function () {
  this.timeout(180_000);
  let user: UserCluster;
  const must = async (dir: string, line: string): Promise<string> =>
    (await user.must(`cd ${dir} && ${line}`)).trim();
  const projects = async (): Promise<DevProject[]> =>
    (JSON.parse(await must('.', 'aurora dev list --all --json')) as { projects: DevProject[] }).projects;

  before(async () => {
    user = await developer();
    await user.must(`git init -q -b production shop && cd shop && ${COMMIT} first`);
  });
  after(() => user?.destroy());

  it('says what to do outside a repository, and without "--"', async () => {
    assert.match((await user.run('aurora dev -- true')).stderr, /not in a Git repository\n.*git init/);
    assert.match((await user.run('cd shop && aurora dev npm test')).stderr, /hint: Put "--" before/);
  });

  it('creates one cluster for two work trees that start at once', async () => {
    await must('shop', 'git worktree add -q ../early');
    const [main, early] = await Promise.all(['shop', 'early'].map((dir) => must(dir, 'aurora dev')));
    assert.notEqual(main, early);
    assert.equal((await projects()).length, 1);
    const workers = "(select count(*) from pg_stat_activity where backend_type = 'io worker')";
    const query = `AURORA_HOME= aurora psql -Atc "select length('größe'), current_database(), ${workers} <= 1"`;
    assert.equal(await must('shop', `${query} ${main}`), '5|app|t');
    const refused = await user.run(`AURORA_HOME= aurora psql -wc '' ${main!.replace(/:\w+@/, ':wrong@')}`);
    assert.match(refused.stderr, /password authentication failed/);
  });

  it("passes on the input, signals and exit status, and not the shell's server", async () => {
    assert.equal(await must('shop', `echo 'select 7' | PGSERVICE=other aurora dev -- psql -XAt`), '7');
    assert.equal((await user.run('cd shop && aurora dev -- no-such-program --help')).status, 127);
    const trapping = `sh -c 'trap "exit 42" TERM; kill $PPID; for i in $(seq 300); do sleep 0.1; done'`;
    assert.equal((await user.run(`cd shop && aurora dev -- ${trapping}`)).status, 42);
    await must('shop', `echo A=1 > .env && aurora dev --write-env .env`);
    assert.equal(await must('shop', 'cat .env'), `A=1\nDATABASE_URL=${await must('shop', 'aurora dev')}`);
  });

  it('copies the database of the Git branch that a new one comes from', async () => {
    await must(
      'shop',
      `${sql('create table item ()')} && git switch -qc prices && ${sql('create table price ()')}`,
    );
    assert.match(
      await must('shop', 'aurora dev -- aurora branch schema-diff main'),
      /^\+CREATE TABLE public.price/m,
    );
    assert.equal(
      await must('shop', `git switch -qc taxes && mkdir sub && cd sub && ${TABLES}`),
      'item price',
    );
    assert.equal(await must('shop', `git switch -q production && ${TABLES}`), 'item');
  });

  it('keeps a database over a rebase and a renaming, but not for a detached HEAD', async () => {
    const url = await must('shop', `git switch -q taxes && ${COMMIT} second && aurora dev`);
    await must('shop', 'GIT_SEQUENCE_EDITOR="sed -i s/^pick/edit/" git rebase -qi production');
    assert.equal(await must('shop', '! git symbolic-ref -q HEAD && aurora dev && git rebase --abort'), url);
    assert.equal(await must('shop', 'git branch -m vat && aurora dev prune'), 'No branch was deleted.');
    assert.equal(await must('shop', 'aurora dev'), url);
    assert.match(await must('shop', `git switch -q --detach && ${TABLES} 2>&1`), /HEAD is detached.*\nitem$/);
    assert.equal(
      await must(
        'shop',
        `git branch -m production live && git switch -q live && aurora dev --json | grep '"branch"'`,
      ),
      '"branch": "main",',
    );
  });

  it('uses the database of the repository around a submodule', async () => {
    await must('.', `git init -q lib && cd lib && ${COMMIT} first`);
    await must('early', 'git -c protocol.file.allow=always submodule -q add "$HOME/lib"');
    assert.equal(await must('early/lib', 'aurora dev'), await must('early', 'aurora dev'));
  });

  it('resets a parent, and prunes only what no Git branch uses', async () => {
    assert.equal(
      await must('shop', `git switch -q prices && aurora dev reset >/dev/null && ${TABLES}`),
      'item',
    );
    await must('shop', 'git worktree remove -f ../early && git branch -qD early');
    const pruned = await must('shop', 'aurora dev prune');
    assert.equal(pruned, 'branch "git/.detached" deleted\nbranch "git/early" deleted');
    const { branches } = JSON.parse(await must('shop', 'aurora dev list --json')) as {
      branches: DevBranch[];
    };
    assert.deepEqual(
      branches.map(({ gitBranch }) => gitBranch),
      ['live', 'prices', 'vat'],
    );
    assert.ok(branches[0]!.bytes! > 0);
    assert.doesNotMatch(await must('shop', 'aurora dev list'), /deleted/);
    const { bytes } = JSON.parse(await must('shop', 'aurora dev status --json')) as DevStatus;
    const used = 1024 * Number.parseInt(await must('.', 'du -sk .local/share/openaurora/dev'), 10);
    assert.ok(bytes! > used / 2, `${bytes} of ${used}`);
    assert.ok(bytes! > branches.reduce((sum, one) => sum + one.bytes!, 0));
  });

  thorough(
    "takes no sibling for a parent, and no other work tree's .env or database for its own",
    async () => {
      const ahead = 'git update-ref refs/remotes/origin/live $(git commit-tree -p live -m third live^{tree})';
      await must(
        'shop',
        `${ahead} && git worktree add -qb one ../one origin/live && git worktree add -qb two ../two origin/live`,
      );
      await must('one', sql('create table of_one ()'));
      assert.equal(await must('two', TABLES), 'item');
      const linked = await user.run('cd two && ln -s ../shop/.env && aurora dev --write-env .env');
      assert.match(linked.stderr, /a link into the work tree ".*shop"/);
      await must('one', 'git worktree remove -f ../two && git branch -M two && aurora dev prune');
      assert.equal(await must('one', TABLES), 'item of_one');
    },
  );

  it('has the same URL and data after a reboot, a cleaning and a move', async () => {
    const url = await must('shop', 'git switch -q vat && aurora dev');
    await eventually('all processes end', async () => {
      const left = await user.processes();
      for (const line of left) signalTo(processOf(Number.parseInt(line, 10)), 'SIGKILL');
      return left.length === 0;
    });
    await must('shop', 'git clean -qxfd && mv ../shop ../store');
    assert.equal(await must('store', `${TABLES} && aurora dev`), `item price\n${url}`);
  });

  thorough(
    "keeps a copy of the repository apart, which can start from another cluster's branch",
    async () => {
      const [{ cluster }] = (await projects()) as [DevProject];
      assert.match(
        (await user.run('cp -r store copy && cd copy && aurora dev prune')).stderr,
        /has no databases/,
      );
      await must('copy', `aurora dev attach ${cluster} --parent git/vat && git switch -q live`);
      assert.equal(await must('copy', `${sql('drop table item')} && ${TABLES}`), 'price');
      await must('copy', `${sql('create unlogged table job as select 7')} && aurora dev reset --empty`);
      assert.doesNotMatch(await must('copy', 'aurora dev undo'), /other programs/);
      assert.equal(await must('copy', sql('table job')), '7');
      assert.match(
        await must('copy', 'aurora dev destroy --force 2>&1'),
        /^aurora dev: branch "git-\w+\/live" deleted\nall/,
      );
      assert.equal(await must('store', TABLES), 'item price');
    },
  );

  it('deletes the cluster of a deleted repository, but only when that is confirmed', async () => {
    await must('.', 'rm -rf store');
    const [{ id, isGone, cluster }] = (await projects()) as [DevProject];
    const places = branchLayouts({ root: cluster }).map(({ root }) => defaultServer(root)!.host);
    const refused = await user.run(`aurora dev destroy ${id}`);
    assert.deepEqual([isGone, refused.status, existsSync(cluster)], [true, 1, true]);
    await user.followAdvice(refused);
    assert.deepEqual([existsSync(path.dirname(cluster)), await projects()], [false, []]);
    assert.deepEqual(places.filter(existsSync), []);
    await user.untilAllEnded();
  });
});
