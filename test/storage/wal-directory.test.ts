/** A storage node whose WAL is in a directory of its own: moving it there, branches, copies, and a missing device. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { pino } from 'pino';
import { moveWal } from '../../src/cluster/files/move-wal.js';
import { isDbError } from '../../src/base/errors.js';
import { Pace } from '../../src/base/time/pace.js';
import { STORAGE_DEFAULTS } from '../../src/storage/config.js';
import { DiskGuard } from '../../src/storage/node/disk-guard.js';
import { removeWalDirectory, type NodeAt } from '../../src/storage/wal-directory.js';
import { TestVolume } from './volume.js';

const refused = (text: RegExp) => (err: unknown) => isDbError(err, 'USAGE_WAL_DIR') && text.test(err.message);

describe('storage: a WAL directory', function () {
  this.timeout(120_000);
  let volume: TestVolume;
  let node: NodeAt;
  const at = (...names: string[]): string => path.join(volume.root, ...names);
  const nodeAt = (nodeId: string): NodeAt => ({ dir: at(nodeId), nodeId, volumeId: volume.volumeId });
  const walFiles = (dir: string): string[] =>
    (fs.readdirSync(dir, { recursive: true }) as string[]).filter((name) => /log\/\d+\.log$/.test(name));
  const link = (dir: string, target: string): void => {
    fs.rmSync(path.join(dir, 'wal'), { force: true });
    fs.symlinkSync(target, path.join(dir, 'wal'));
  };

  /** Starts node n1 in `dir`, checks that it has lost no WAL in these volumes, and stops it. */
  async function assertServes(dir: string, ...branches: string[]): Promise<void> {
    await volume.start('n1', { dir });
    for (const each of [volume, ...branches.map((name) => volume.branch(name))]) {
      const { voter, scl } = await (await each.client('n1')).status();
      assert.deepEqual({ voter, scl }, { voter: true, scl: volume.recording.importLsn });
    }
    await volume.stop('n1');
  }

  async function makeBranch(volumeId: string): Promise<void> {
    const { recording, configuration } = volume;
    await (await volume.client('n1')).makeBranch({ volumeId, at: recording.importLsn, configuration });
  }

  before(async () => {
    volume = await TestVolume.create(['n1', 'n2', 'n3'], []);
    node = nodeAt('n1');
  });
  afterEach(() => volume.stop('n1'));
  after(() => volume?.destroy());

  it('receives the WAL of all volumes of a stopped node, and that of later branches', async () => {
    await volume.start('n1');
    await makeBranch('early');
    await assert.rejects(moveWal(node, at('first')), (err) => isDbError(err, 'CLUSTER_RUNNING'));
    await volume.stop('n1');
    const files = walFiles(node.dir);
    await moveWal(node, at('first'));
    assert.deepEqual(walFiles(at('first/n1')).sort(), files.sort());
    assert.equal(fs.statSync(at('first/n1')).mode & 0o777, 0o700);

    const daemon = await volume.start('n1');
    await makeBranch('late');
    await makeBranch('dropped');
    await daemon.branches.drop('dropped');
    assert.deepEqual(fs.readdirSync(at('first/n1/branches')).sort(), ['early', 'late']);
    await volume.stop('n1');
    await moveWal(node, at('fast'));
    await moveWal(node, at('fast'));
    for (const gone of ['first/n1', 'n1/log', 'n1/branches/early/log', 'n1/branches/late/log'])
      assert.ok(!fs.existsSync(at(gone)), gone);
    await assertServes(node.dir, 'early', 'late');
  });

  it('must be there at a start: mounted, linked, and of this node', async () => {
    fs.renameSync(at('fast'), at('unmounted'));
    await assert.rejects(volume.start('n1'), refused(/is not in/));
    fs.mkdirSync(at('fast/n1'), { recursive: true });
    await assert.rejects(volume.start('n1'), refused(/is not in/));
    assert.deepEqual(fs.readdirSync(at('fast/n1')), []);
    fs.rmSync(at('fast'), { recursive: true });
    fs.renameSync(at('unmounted'), at('fast'));
    fs.rmSync(at('n1/wal'));
    await assert.rejects(volume.start('n1'), refused(/link .* is missing/));
    await moveWal(nodeAt('n2'), at('fast'));
    link(node.dir, at('fast/n2'));
    await assert.rejects(volume.start('n1'), refused(/holds the WAL of storage node n2/));
    link(node.dir, at('fast/n1'));
    await assertServes(node.dir);
  });

  it('must be empty, and outside the node', async () => {
    fs.mkdirSync(at('used/n3'), { recursive: true });
    fs.writeFileSync(at('used/n3/file'), '');
    await assert.rejects(moveWal(nodeAt('n3'), at('used')), refused(/not empty/));
    await assert.rejects(moveWal(nodeAt('n3'), at('n3/inside')), refused(/inside/));
    assert.deepEqual(fs.readdirSync(at('used/n3')), ['file']);
    assert.ok(walFiles(at('n3')).length > 0 && !fs.existsSync(at('n3/inside')));
  });

  it('is not written, moved or deleted by a copy of the node, which runs with a copy of it', async () => {
    const copy = { ...node, dir: at('copy') };
    const listing = (): string => execFileSync('ls', ['-lR', '--full-time', at('fast/n1')]).toString();
    const before = listing();
    execFileSync('cp', ['-a', node.dir, copy.dir]);
    await assert.rejects(volume.start('n1', { dir: copy.dir }), refused(/is a copy/));
    for (const parent of ['fast', 'other'])
      await assert.rejects(moveWal(copy, at(parent)), refused(/is a copy/));
    removeWalDirectory(copy);
    execFileSync('cp', ['-a', at('fast/n1'), at('copied-wal')]);
    link(copy.dir, at('copied-wal'));
    await assertServes(copy.dir, 'early');
    removeWalDirectory(copy);
    assert.ok(!fs.existsSync(at('copied-wal')));
    assert.equal(listing(), before);
  });

  it('follows a node that is renamed, but not a copy that takes its place', async () => {
    fs.renameSync(node.dir, at('renamed'));
    execFileSync('cp', ['-a', at('renamed'), node.dir]);
    await assert.rejects(volume.start('n1'), refused(/is a copy/));
    await assertServes(at('renamed'));
    await assert.rejects(volume.start('n1'), refused(/is a copy/));
  });

  it('is found again by a node whose directory was wiped, but not by a copy of that node', async () => {
    const wiped = nodeAt('n2');
    const wipe = (): void => {
      fs.rmSync(wiped.dir, { recursive: true });
      fs.mkdirSync(wiped.dir);
    };
    const assertStartsWith = async (walDir: string): Promise<void> => {
      await volume.start('n2');
      assert.equal((await (await volume.client('n2')).status()).voter, false);
      await volume.stop('n2');
      assert.equal(fs.readlinkSync(at('n2/wal')), walDir);
      assert.ok(walFiles(walDir).length > 0 && !fs.existsSync(at('n2/log')));
    };
    for (let round = 0; round < 2; round++) {
      wipe();
      await assertStartsWith(at('fast/n2'));
    }
    // An earlier release left no record, so the option has to name the directory.
    wipe();
    fs.rmSync(at('.n2.wal-dir'));
    await moveWal(wiped, at('fast'));
    wipe();
    await moveWal(wiped, at('faster'));
    assert.ok(!fs.existsSync(at('fast/n2')));
    await assertStartsWith(at('faster/n2'));

    wipe();
    fs.mkdirSync(at('twin/n2'), { recursive: true });
    fs.copyFileSync(at('.n2.wal-dir'), at('twin/.n2.wal-dir'));
    await assert.rejects(volume.start('n2', { dir: at('twin/n2') }), refused(/belongs to another node/));
    removeWalDirectory({ ...wiped, dir: at('twin/n2') });
    assert.ok(walFiles(at('faster/n2')).length > 0);

    fs.rmSync(at('faster'), { recursive: true });
    await assert.rejects(volume.start('n2'), refused(/is missing or empty/));
    await moveWal(wiped, at('faster'));
    await assertStartsWith(at('faster/n2'));
    wipe();
    removeWalDirectory(wiped);
    assert.ok(!fs.existsSync(at('faster/n2')) && !fs.existsSync(at('.n2.wal-dir')));
  });

  it('keeps more free space while history that was given up has yet to be removed', async () => {
    const { bavail, bsize } = fs.statfsSync(volume.root);
    const config = { ...STORAGE_DEFAULTS.disk, reserveBytes: Math.floor((bavail * bsize) / 2) };
    for (const uncollected of [0, config.reserveBytes]) {
      const guard = new DiskGuard(config, [volume.root], new Pace(), pino({ level: 'silent' }));
      guard.uncollectedBytes = () => uncollected;
      await guard.start();
      await guard.stop();
      assert.match(guard.problem ?? 'none', uncollected ? /more until old history is removed/ : /^none$/);
    }
  });

  it('makes the node full if its file system is', async () => {
    // The file system of /proc has no free space.
    const guard = new DiskGuard(
      STORAGE_DEFAULTS.disk,
      [volume.root, '/proc'],
      new Pace(),
      pino({ level: 'silent' }),
    );
    await guard.start();
    await guard.stop();
    assert.match(guard.problem!, /^0 MiB are free in \/proc,/);
  });
});
