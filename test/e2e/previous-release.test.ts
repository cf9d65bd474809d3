/**
 * The previous release beside this one: a rolling update as the manual describes it, and the way back. That release
 * is built from the clone's history, unless PREVIOUS_BUILD is a directory with a build of it. With FROM_OLDEST, the
 * oldest release that may run beside this one takes its place.
 */
import assert from 'node:assert/strict';
import path from 'node:path';
import { buildCommit } from '../../lab/benchmarks/builds.js';
import { freePort } from '../../src/cluster/ports.js';
import { aurora, PROGRAM, tempDirectory } from '../commands/cli.js';
import { OLDEST_RELEASE, PREVIOUS_RELEASE } from '../install/releases.js';
import { eventually } from '../helpers/cluster.js';
import { useColdStarts } from '../helpers/cold-starts.js';

const RELEASE = process.env['FROM_OLDEST'] ? OLDEST_RELEASE : PREVIOUS_RELEASE;
const ROWS = 2000;

interface Daemon {
  readonly release: string | null;
}

describe(`e2e: a cluster of release ${RELEASE.version}`, function () {
  this.timeout(900_000);
  useColdStarts();
  let temporary: Awaited<ReturnType<typeof tempDirectory>> | undefined;
  let root: string;
  let previous: string;
  let rows = ROWS;

  const attempt = (program: string, ...args: string[]): ReturnType<typeof aurora> =>
    aurora(args, { program, env: { AURORA_HOME: root, PGDATABASE: 'postgres' } });
  const run = async (program: string, ...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await attempt(program, ...args);
    assert.equal(status, 0, `${args.join(' ')}: ${stdout}${stderr}`);
    return stdout.trim();
  };
  const write = (program: string): Promise<string> =>
    run(program, 'psql', '-c', `insert into numbers values (${++rows})`);

  /** Restarts each daemon with `to`, while `from` keeps writing. */
  async function roll(from: string, to: string): Promise<void> {
    for (const id of ['1', '2', '3']) {
      await run(to, 'storage', 'stop', id);
      await write(from);
      await run(to, 'storage', 'start', id);
      await eventually(
        `node ${id} to catch up`,
        async () => (await attempt(to, 'status', '--check')).status === 0,
        120_000,
      );
    }
    for (const name of ['reader', 'compute1']) {
      for (const verb of ['stop', 'start']) await run(to, 'compute', verb, name);
      await write(from);
      await run(to, 'promote', name);
      await write(from);
    }
    await run(to, 'stop', '--branch', 'dev');
  }

  /** Returns the versions that the daemons run. */
  async function check(program: string): Promise<string[]> {
    const counts = `select count(*), (select count(distinct n) from numbers where n > 0) from numbers`;
    const read = (...place: string[]): Promise<string> =>
      run(program, 'psql', ...place, '-qAtc', 'set enable_seqscan = off', '-c', counts);
    assert.equal(await read(), `${rows}|${rows}`);
    assert.equal(await read('--branch', 'dev'), `${ROWS}|${ROWS}`);
    const status = JSON.parse(await run(program, 'status', '--json')) as Record<
      'storage' | 'computes',
      Daemon[]
    >;
    return [...status.storage, ...status.computes].map(({ release }) => String(release));
  }
  const isPrevious = (release: string): boolean => release.split('+')[0] === RELEASE.version;

  before(async () => {
    previous = path.join(process.env['PREVIOUS_BUILD'] ?? buildCommit(RELEASE.commit), 'bin/run.js');
    temporary = await tempDirectory();
    root = path.join(temporary.dir, 'c');
    await run(previous, 'initdb', '--storage-nodes', '3', '-p', String(await freePort()), '--locale', 'C');
    await run(previous, 'start');
    await run(
      previous,
      'psql',
      '-c',
      `create table numbers (n int primary key); insert into numbers select generate_series(1, ${ROWS})`,
    );
    await run(previous, 'replica', 'add', 'reader');
    await run(previous, 'branch', 'create', 'dev');
  });
  after(async () => {
    if (temporary) await aurora(['stop', '-m', 'immediate', '-D', root]);
    await temporary?.remove();
  });

  it('is updated one daemon at a time, and keeps every commit', async () => {
    await roll(previous, PROGRAM);
    const releases = await check(PROGRAM);
    assert.deepEqual(releases.map(isPrevious), Array(5).fill(false), releases.join());
  });

  it('goes back in the same way, since it has used nothing that needs a new format', async () => {
    await roll(PROGRAM, previous);
    const releases = await check(previous);
    assert.deepEqual(releases.map(isPrevious), Array(5).fill(true), releases.join());
  });
});
