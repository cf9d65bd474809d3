/** Branches that release 0.14 has reset, restored, upgraded, masked and deleted answer as they did: stored/replaced/make.sh. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { openSqlite } from '../../src/base/sqlite.js';
import type { ListedBranch } from '../../src/cluster/branches/list/list.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort } from '../../src/cluster/ports.js';
import { entriesIn, migrateRecord } from '../../src/cluster/records/branch-tables.js';
import { migrateCluster, needsMigration } from '../../src/migrations/cluster-db.js';
import { aurora } from '../commands/cli.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { tempDirectory } from '../helpers/fixture.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { thorough } from '../helpers/thorough.js';

const ROWS = `select string_agg(v, ' ' order by id) from item`;

describe('branches whose volumes 2430d8e2 has replaced', function () {
  this.timeout(PATIENCE_MS * 4);
  let remove: () => Promise<void>;
  let dir: string;

  const inside = (...names: string[]): string => path.join(dir, ...names);
  const run = async (...args: string[]): Promise<string> => {
    const env: Record<string, string> =
      args[0] === 'dev' ? { XDG_DATA_HOME: inside('data') } : { AURORA_HOME: inside('cluster') };
    const { status, stdout, stderr } = await aurora(args, { env, cwd: inside('repository') });
    assert.equal(status, 0, `aurora ${args.join(' ')}: ${stderr}`);
    return stdout.trim();
  };
  const expected = (name: string): string => readFileSync(inside('expected', name), 'utf8').trim();
  const rows = (branch: string): Promise<string> =>
    run('psql', 'postgres', '--branch', branch, '-XAtc', ROWS);
  const lasting = ({ directory: _, pid: __, port: ___, bytes: ____, hosts: _____, ...rest }: ListedBranch) =>
    rest;
  const listed = (json: string) => (JSON.parse(json) as { branches: ListedBranch[] }).branches.map(lasting);
  const parents = async (): Promise<object> => {
    const entries = await new ClusterManager(inside('cluster')).branches.entries();
    return Object.fromEntries(entries.map(({ name, parent }) => [name, parent?.name ?? null]));
  };

  before(async () => {
    const temp = await tempDirectory();
    remove = temp.remove;
    dir = await unpackCluster('replaced/2430d8e2', temp.dir);
  });
  after(async () => {
    const projects = inside('data', 'openaurora', 'dev');
    for (const home of [dir, ...readdirSync(projects).map((id) => path.join(projects, id))])
      await aurora(['stop', '-m', 'immediate', '-D', path.join(home, 'cluster')]);
    await remove();
  });

  it('are the same before, during and after the migration, which may fail', () => {
    copyFileSync(inside('cluster', 'cluster.db'), inside('copy.db'));
    const db = openSqlite(inside('copy.db'));
    try {
      const byVolume = () => new Map(entriesIn(db).map((one) => [one.volumeId, one]));
      const before = byVolume();
      assert.throws(() => migrateCluster(db, () => assert.fail('the disk is full')), /full/);
      assert.deepEqual([needsMigration(db), byVolume()], [true, before]);
      migrateRecord(db);
      assert.deepEqual([needsMigration(db), byVolume()], [false, before]);
    } finally {
      db.close();
    }
  });

  it("are listed as they were, before and after a change rewrites the members' document", async () => {
    await run('start', '-p', String(await freePort()));
    for (const isChanged of [false, true]) {
      if (isChanged) await run('branch', 'create', 'new', '--no-compute');
      if (isChanged) await run('branch', 'delete', 'new');
      assert.deepEqual(listed(await run('branch', 'list', '--json')), listed(expected('branches.json')));
      const [main, before] = [await run('branch', 'get', 'main', '--json'), expected('main.json')].map(
        (json) => ({
          ...lasting(JSON.parse(json) as ListedBranch),
          ...{ url: '', jdbcUrl: '', connection: '' },
        }),
      );
      assert.deepEqual(main, before);
      assert.deepEqual(JSON.parse(await run('restore', '--json')), JSON.parse(expected('restore.json')));
      assert.deepEqual(await parents(), JSON.parse(expected('parents.json')));
    }
  });

  it('have their rows, also as of times in their former states', async () => {
    assert.equal(await rows('orphan'), 'first upgraded mistake');
    assert.equal(await rows('staging'), 'first upgraded restored again');
    assert.equal(await rows('of_masked'), 'masked masked masked');
    for (const [name, time, wanted] of [
      ['main', 'mistake', 'first upgraded mistake'],
      ['staging', 'wrong', 'first upgraded restored again wrong'],
    ] as const) {
      await run('branch', 'create', time, '--parent', `${name}@${expected(`${time}.time`)}`);
      assert.equal(await rows(time), wanted);
    }
  });

  thorough('are reset from their parents, with their settings and their init SQL', async () => {
    await run('branch', 'reset', 'child');
    assert.equal(await rows('child'), 'first upgraded restored again');
    await run('branch', 'reset', 'staging', '--preserve-under-name', 'staging_again');
    assert.equal(await run('psql', 'postgres', '--branch', 'staging', '-XAtc', 'show work_mem'), '7MB');
    await run('branch', 'reset', 'masked', '--preserve-under-name', 'masked_before');
    assert.equal(await rows('masked'), 'masked masked masked');
  });

  it('of aurora dev keep their history and checkpoints', async () => {
    const devRows = (): Promise<string> => run('dev', '--', 'psql', '-XAtc', ROWS);
    assert.deepEqual(
      JSON.parse(await run('dev', 'history', '--json')).states.map(({ name }: { name: string }) => name),
      JSON.parse(expected('history.json')).states.map(({ name }: { name: string }) => name),
    );
    assert.equal(await devRows(), 'first feature kept');
    await run('dev', 'undo');
    assert.equal(await devRows(), 'first feature');
    await run('dev', 'reset');
    assert.equal(await devRows(), 'first');
    await run('dev', 'rollback', 'good');
    assert.equal(await devRows(), 'first feature');
    execFileSync('git', ['switch', '-q', 'main'], { cwd: inside('repository') });
    assert.equal(await devRows(), 'first');
  });
});
