/**
 * A whole cluster on one small disk: three storage nodes, the computes, cluster.db and the logs. History gives way to
 * commits, and the commands that free space work when neither a byte nor an inode is left. It needs the right to mount.
 */
import assert from 'node:assert/strict';
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import {
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  rmSync,
  statfsSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { freePort } from '../../src/cluster/ports.js';
import { clusterStatus } from '../../src/cluster/status/status.js';
import { hasErrno } from '../../src/base/errors.js';
import { aurora, mustRun, PROGRAM } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { printOnFailure } from '../helpers/fixture.js';

const MIB = 1024 * 1024;
const DISK_MIB = 900;
/** Computes renew their leases sooner, and branches are closed sooner. */
const SETTINGS = { retention: { leaseMs: 4000 }, branches: { idleMs: 4000 } };

describe('e2e: a cluster on one small disk', function () {
  this.timeout(PATIENCE_MS * 5);
  let disk: string, home: string, others: string, backups: string;
  let port: number;
  let isMounted = false;
  let rounds = 0;

  function run(...args: string[]): Promise<string> {
    const env = { AURORA_HOME: home, AURORA_STORAGE_SETTINGS: JSON.stringify(SETTINGS) };
    return mustRun(args, { env });
  }

  before(async function () {
    disk = mkdtempSync(path.join(os.tmpdir(), 'oa-disk-'));
    backups = mkdtempSync(path.join(os.tmpdir(), 'oa-backups-'));
    const options = `size=${DISK_MIB}m,nr_inodes=20000,mode=711`;
    isMounted = spawnSync('mount', ['-t', 'tmpfs', '-o', options, 'tmpfs', disk]).status === 0;
    if (!isMounted) this.skip();
    [home, others, port] = [path.join(disk, 'c'), path.join(disk, 'others'), await freePort()];
    await run('initdb', '-p', String(port), '-U', 'postgres', '-A', 'trust');
    await run('start', '-o', '-c max_wal_size=64MB -c min_wal_size=32MB');
    await sql(`create table item (id int primary key, round int, pad text);
      alter table item alter pad set storage plain; insert into item select generate_series(1, 2000), 0`);
  });
  after(async () => {
    if (isMounted) {
      await aurora(['stop', '-m', 'immediate', '-D', home]);
      execFileSync('umount', ['-l', disk]);
    }
    for (const dir of [disk, backups]) rmSync(dir, { recursive: true, force: true });
  });
  printOnFailure(
    async () => (await aurora(['status', '-D', home])).stdout,
    async () => (await aurora(['logs', '-n', '60', '-D', home])).stdout,
  );
  afterEach(() => rmSync(others, { recursive: true, force: true }));

  async function sql(text: string): Promise<Record<string, unknown>[]> {
    const client = new pg.Client({ host: '127.0.0.1', port, user: 'postgres', query_timeout: PATIENCE_MS });
    client.on('error', () => undefined); // the query fails too
    await client.connect();
    return (await client.query(text).finally(() => client.end())).rows;
  }

  /** Writes about 4 MB of WAL that cannot be compressed. */
  const REWRITE = `update item set round = round + 1,
    pad = (select string_agg(md5(random()::text || id || g), '') from generate_series(1, 50) g)`;

  async function rewrite(times: number): Promise<void> {
    for (let i = 0; i < times; i++, rounds++) {
      await sql(REWRITE);
      await sql('vacuum item');
    }
  }

  const freeBytes = (): number => statfsSync(disk).bavail * statfsSync(disk).bsize;

  /** Takes what is left, as another program would. */
  function fill(what: 'bytes' | 'inodes', file = path.join(others, 'large')): void {
    mkdirSync(others, { recursive: true });
    const fd = openSync(file, 'a');
    try {
      for (const chunk = Buffer.alloc(MIB); ;)
        if (what === 'bytes') writeSync(fd, chunk);
        else writeFileSync(path.join(others, String(process.hrtime.bigint())), '');
    } catch (err) {
      if (!hasErrno(err, 'ENOSPC')) throw err;
    } finally {
      closeSync(fd);
    }
  }

  for (const what of ['bytes', 'inodes'] as const)
    it(`frees space by command when it is out of ${what}, and says what takes it`, async () => {
      await run('backup', 'configure', '--to', `file://${backups}`, '--schedule', 'never');
      await run('branch', 'create', 'running');
      await run('branch', 'create', 'stopped', '--no-compute');
      await run('replica', 'add', 'reader');
      fill(what);
      const [full] = (await clusterStatus(home)).fullDisks!;
      assert.equal(full!.lacksInodes, what === 'inodes');
      assert.ok(
        full!.bytes.pages > 0 && full!.bytes.wal > 0 && full!.bytes.computes > 0 && full!.bytes.branches > 0,
      );
      const command = /: (du .*)$/.exec(full!.hint)![1]!;
      assert.ok(execFileSync('sh', ['-c', command], { encoding: 'utf8' }).includes(others));
      assert.match(
        (await aurora(['status', '-D', home])).stdout,
        /is full: .*\n(.*\n)* +[\d.]+ \w+ {2}WAL \(kept for/,
      );
      if (what !== 'inodes') {
        await eventually('the nodes refuse WAL', async () =>
          (await clusterStatus(home)).storage.every(({ state }) => state === 'disk-full'),
        );
        assert.match((await aurora(['restart', '-D', home])).stderr, /is full\n.*was not stopped\. .*du /);
      }
      for (const line of [
        'storage configure --history-window 2h',
        'backup configure --retention 2d',
        'backup configure --off',
        'branch delete stopped',
        'branch delete running',
        'replica remove reader',
        'stop',
      ]) {
        fill(what);
        await run(...line.split(' '));
      }
      rmSync(others, { recursive: true });
      await run('start', '-o', '-c max_wal_size=64MB -c min_wal_size=32MB');
      await rewrite(1);
      const report = await clusterStatus(home);
      assert.deepEqual([report.fullDisks, report.backup, report.computes.length], [undefined, null, 1]);
      assert.equal(report.storage[0]!.retention!.timeMs, 2 * 3_600_000);
      assert.doesNotMatch(await run('branch', 'list'), /^(running|stopped) /m);
    });

  it('keeps its history when another program fills the disk for a moment', async () => {
    await rewrite(5);
    const before = await eventually('its history', async () => (await clusterStatus(home)).history);
    fill('bytes');
    await eventually('all nodes are full', async () =>
      (await clusterStatus(home)).storage.every(({ state }) => state === 'disk-full'),
    );
    rmSync(others, { recursive: true });
    await eventually('commits are possible', async () => (await clusterStatus(home)).cannotCommit === null);
    await rewrite(1);
    const { history } = await clusterStatus(home);
    assert.deepEqual([history!.lsn, history!.shortenedAt], [before.lsn, undefined]);
  });

  it('trims history when another program keeps the space, and continues', async () => {
    await rewrite(15);
    fill('bytes');
    const large = path.join(others, 'large');
    truncateSync(large, statSync(large).size - 30 * MIB);
    await eventually('all nodes are full', async () =>
      (await clusterStatus(home)).storage.every(({ state }) => state === 'disk-full'),
    );
    await rewrite(1);
    assert.ok((await clusterStatus(home)).storage.some(({ history }) => history?.shortenedAt));
  });

  it('trims the oldest history, that of a closed branch too, and keeps committing', async () => {
    const [{ at }] = (await sql('select pg_current_wal_lsn() as at')) as [{ at: string }];
    await run('branch', 'create', 'old');
    const branched = rounds;
    for (let i = 0; i < 10; i++) await run('psql', '--branch', 'old', '-c', REWRITE, '-c', 'vacuum item');
    await run('stop', '--branch', 'old');
    // More WAL than fits on the disk three times.
    await rewrite(100);
    assert.deepEqual(await sql('select distinct round from item'), [{ round: rounds }]);
    const { history } = await clusterStatus(home);
    assert.ok(history!.since && history!.shortenedAt && history!.bytes > 0);
    assert.match(
      await run('status'),
      /history was shortened for lack of disk space on storage nodes 1, 2, 3/,
    );
    const refused = await aurora(['branch', 'create', 'gone', '--parent', `main@${at}`, '-D', home]);
    assert.match(refused.stderr, /trimmed for lack of disk space/);
    const read = await run('psql', '--branch', 'old', '-Atc', 'select distinct round from item');
    assert.equal(read.trim(), String(branched + 10));
    assert.match(await run('status', '--branch', 'old'), /history was shortened/);
    await eventually('the space has come back', () => freeBytes() > 100 * MIB);
  });

  it('follows the hints for its own files', async () => {
    const cases = [
      { file: path.join(home, 'log', 'storage-1.log.1'), hint: /^Empty the logs: (.*)$/ },
      {
        file: path.join(home, 'compute', 'compute1', 'pgdata', 'large'),
        hint: /^Empty the compute's cache: (.*)$/,
      },
    ];
    await run('branch', 'delete', 'old');
    for (const { file, hint } of cases) {
      fill('bytes', file);
      const [, command] = hint.exec((await clusterStatus(home)).fullDisks![0]!.hint)!;
      const program = `aurora() { '${process.execPath}' '${PROGRAM}' "$@"; }`;
      await promisify(execFile)('sh', ['-c', `${program}; ${command}`]);
      await eventually('commits are possible', async () => {
        const { fullDisks, cannotCommit } = await clusterStatus(home);
        return !fullDisks && cannotCommit === null;
      });
      await rewrite(1);
    }
  });

  it("keeps the computes' own WAL small, whatever max_wal_size allows", async () => {
    await run('restart', '-o', '-c max_wal_size=4GB -c min_wal_size=32MB');
    await rewrite(50);
    const [{ bytes }] = (await sql('select sum(size)::float8 as bytes from pg_ls_waldir()')) as [
      { bytes: number },
    ];
    assert.ok(bytes <= 128 * MIB, `${bytes} bytes`);
    await run('restart', '-o', '-c max_wal_size=64MB -c min_wal_size=32MB');
  });

  it('keeps more history again once there is space', async () => {
    execFileSync('mount', ['-o', `remount,size=${2 * DISK_MIB}m`, disk]);
    await rewrite(3);
    const before = (await clusterStatus(home)).history!;
    await rewrite(10);
    const after = (await clusterStatus(home)).history!;
    assert.equal(after.shortenedAt, before.shortenedAt);
    assert.ok(after.bytes > before.bytes);
  });

  it('deletes the state that a restore has kept, when no byte is left', async () => {
    const [{ at }] = (await sql('select pg_current_wal_lsn() as at')) as [{ at: string }];
    const restored = rounds;
    await rewrite(20);
    await run('restore', '--to', at);
    const { name } = Cluster.use(home, ({ manifest }) => manifest.cluster.branches[0]!);
    fill('bytes');
    await run('restore', '--give-up', name);
    await eventually('commits are possible', async () => (await clusterStatus(home)).cannotCommit === null);
    assert.deepEqual(await sql('select distinct round from item'), [{ round: restored }]);
  });
});
