/**
 * A cluster that release 0.10.2 has made follow a database, and that lacks rows, is stopped, and started with this release.
 * That release is built from the clone's history, unless EARLIER_BUILD is a directory with a build of it.
 */
import assert from 'node:assert/strict';
import path from 'node:path';
import { buildCommit } from '../../bench/builds.js';
import { freePort } from '../../src/cluster/ports.js';
import type { FollowStatus } from '../../src/compute/control/status.js';
import { aurora, PROGRAM } from '../commands/cli.js';
import { eventually } from '../helpers/cluster.js';
import { DATABASE, env, startManagedSource, type ManagedSource } from '../logical/source.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

describe('a cluster that release 0.10.2 has made follow a database', function () {
  this.timeout(900_000);
  const temporary = useDirectory();
  let source: ManagedSource;
  let earlier: string;

  const attempt = (program: string, ...args: string[]): ReturnType<typeof aurora> =>
    aurora(args, {
      program,
      env: { ...env, AURORA_HOME: temporary.path('c'), PGDATABASE: DATABASE },
    });
  const run = async (program: string, ...args: string[]): Promise<string> => {
    const { stdout, stderr } = succeeded(await attempt(program, ...args));
    return stdout + stderr;
  };
  const streaming = (): Promise<unknown> =>
    eventually('it streams', async () => (await attempt(PROGRAM, 'follow', 'status')).status === 0);
  const query = (text: string): Promise<string> => run(PROGRAM, 'psql', '-Atc', text);
  const loseRow = (): Promise<string> =>
    run(
      earlier,
      'psql',
      '-c',
      'set session_replication_role = replica',
      '-c',
      'delete from orders where id = 2',
    );

  before(async () => {
    source = await startManagedSource('rds');
    const build = process.env['EARLIER_BUILD'] ?? buildCommit('ed8e0d01');
    earlier = path.join(build, 'bin/run.js');
    await source.sql(
      'create table orders (id int primary key); insert into orders values (1), (2); create table idle (id int primary key)',
    );
    await run(
      earlier,
      'follow',
      'start',
      '--logical',
      source.url,
      '--storage-nodes=1',
      `--port=${await freePort()}`,
    );
  });

  after(async () => {
    await attempt(PROGRAM, 'stop', '-m', 'immediate');
    await source?.server.destroy();
  });

  it('is not consistent until its tables have been compared, and gets the missing rows', async () => {
    const idle = await run(earlier, 'psql', '-Atc', `select 'idle'::regclass::oid`);
    await loseRow();
    await source.server.stop();
    await run(earlier, 'stop');
    await run(PROGRAM, 'start');
    const status = JSON.parse((await attempt(PROGRAM, 'follow', 'status', '--json')).stdout) as FollowStatus;
    assert.equal(status.logical!.isConsistent, false);
    assert.match(await run(PROGRAM, 'branch', 'create', 'b'), /any table may lack rows/);
    await run(PROGRAM, 'branch', 'delete', 'b');
    await source.server.start();
    await streaming();
    assert.equal(await query(`select count(*), 'idle'::regclass::oid from orders`), `2|${idle}`);
  });
});
