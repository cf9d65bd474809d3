/** What containers and shared folders do to a cluster, imitated by namespaces, mounts and preloaded functions. */
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  statfsSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import { computeDirs, type RunDirs } from '../../src/compute/dirs.js';
import type { RunContext } from '../../src/compute/run/context.js';
import { FileWatch } from '../../src/compute/run/file-watch.js';
import { aurora, PROGRAM } from '../commands/cli.js';
import { tempDirectory } from '../helpers/fixture.js';

const ROOT = path.resolve(import.meta.dirname, '../..');

describe('containers and shared folders', function () {
  this.timeout(120_000);
  let dir: string;
  let remove: (() => Promise<void>) | undefined;
  let home: string;
  const at = (name: string): string => path.join(dir, name);
  const made = (name: string): string => {
    mkdirSync(at(name), { recursive: true });
    return at(name);
  };

  /** Runs a command on a Mac's shared folder, in a container that refuses statx. Returns all its output. */
  function onOddHost(...args: string[]): string {
    const odd = { AURORA_HOME: home, SHARE: at('share/'), LD_PRELOAD: at('shared-folder.so') };
    const options = { env: { ...process.env, ...odd }, encoding: 'utf8' } as const;
    const { status, stdout, stderr } = spawnSync(
      at('without-statx'),
      [process.execPath, PROGRAM, ...args],
      options,
    );
    assert.equal(status, 0, stderr);
    return stdout + stderr;
  }

  before(async function () {
    if (spawnSync('unshare', ['--mount', 'true']).status !== 0) this.skip();
    ({ dir, remove } = await tempDirectory());
    const source = (name: string): string => path.join(import.meta.dirname, name);
    execFileSync('cc', ['-shared', '-fPIC', '-o', at('shared-folder.so'), source('shared-folder.c')]);
    execFileSync('cc', ['-o', at('without-statx'), source('without-statx.c')]);
    home = path.join(made('share'), 'c');
    const port = String(await freePort());
    const said = onOddHost(
      'initdb',
      '--storage-nodes',
      '1',
      '-p',
      port,
      '-A',
      'trust',
      '--wal-dir',
      at('wal'),
    );
    assert.match(said, /the sockets are in .*, because the cluster's file system cannot hold them/);
  });
  after(() => remove?.());

  it('a cluster in such a folder starts, sees the true free space, and is not taken for a copy', async () => {
    try {
      assert.doesNotMatch(onOddHost('start'), /copied/);
      const seen = [...onOddHost('status', '--json').matchAll(/"freeBytes": *(\d+)/g)].map(([, n]) =>
        Number(n),
      );
      const { blocks, bsize } = statfsSync(dir);
      assert.ok(seen.length > 0 && seen.every((bytes) => bytes <= blocks * bsize), seen.join());
      onOddHost('stop');
      assert.doesNotMatch(onOddHost('start'), /copied/);
    } finally {
      await aurora(['stop', '-m', 'immediate', '-D', home]);
    }
  });

  for (const [what, namespace, inside] of [
    ['under another path', '--mount', 'data'],
    ['with pids of its own', '--pid', 'share'],
  ] as const)
    it(`commands on the host leave a cluster alone that runs in a container ${what}`, async () => {
      const root = path.join(made(inside), 'c');
      const mount = namespace === '--mount' ? `mount --bind ${at('share')} ${at(inside)};` : '';
      // It has a daemon's command line, and holds the directory open.
      const daemon = `exec 9<${root}; exec sh -c 'echo; read line' /daemon.js storage ${root}/run/storage-1.json`;
      const container = spawn('unshare', [namespace, '--fork', 'sh', '-c', mount + daemon]);
      const exited = once(container, 'exit');
      const secret = readFileSync(path.join(home, 'secret'));
      try {
        await once(container.stdout, 'data');
        for (const command of ['status', 'start', 'restart', 'stop']) {
          const { status, stderr } = await aurora([command, '-D', home]);
          assert.match(stderr, /is running in a container, where storage-1 /, command);
          assert.notEqual(status, 0);
        }
        assert.equal(container.exitCode ?? container.signalCode, null);
        assert.deepEqual(readFileSync(path.join(home, 'secret')), secret);
        assert.equal(existsSync(path.join(home, 'run/storage-1.pid')), false);
      } finally {
        container.stdin.end();
        await exited;
      }
    });

  it('a directory that an overlay has renumbered is not taken for replaced, but a new one is', () => {
    const [lower, upper, work, merged] = ['lower', 'upper', 'work', 'merged'].map(made) as [
      string,
      string,
      string,
      string,
    ];
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', lower]);
    let watch: FileWatch | undefined;
    try {
      const layers = `lowerdir=${lower},upperdir=${upper},workdir=${work},xino=off`;
      execFileSync('mount', ['-t', 'overlay', '-o', layers, 'overlay', merged]);
      const [data, maps] = ['merged/run/data', 'merged/run/maps'].map(made) as [string, string];
      const dirs = { ...computeDirs(merged, merged, 'primary'), data, maps } as RunDirs;
      const context = { config: { socketDir: merged, port: 1, name: 'primary' } } as RunContext;
      watch = new FileWatch(context, dirs, (reason) => assert.fail(reason));
      const { ino } = statSync(data);
      execFileSync('mount', ['-o', 'remount', merged]);
      assert.notEqual(statSync(data).ino, ino);
      assert.equal(watch.loss(), null);
      renameSync(maps, `${maps}.old`);
      mkdirSync(maps);
      assert.match(watch.loss()!.message, /maps" has been replaced/);
    } finally {
      watch?.close();
      spawnSync('umount', ['--lazy', merged, lower]);
    }
  });

  it('a daemon whose descriptors are hidden from its children starts its successor in its directory', () => {
    // A change of the account hides them, as a capability of Node.js does.
    const script = `import { execFileSync } from 'node:child_process';
      import { HeldDirectory } from '${ROOT}/src/base/daemon/held-directory.ts';
      const held = new HeldDirectory('${made('held')}');
      process.setuid(65534);
      execFileSync('/bin/pwd', { ...held.forSuccessor, stdio: 'inherit' });`;
    const args = ['--import', 'tsx', '--input-type=module', '-e', script];
    assert.equal(execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }), `${at('held')}\n`);
  });

  it("the image does not serve outside a volume that is where PostgreSQL's image has its data", () => {
    writeFileSync(path.join(made('bin'), 'aurora'), '#!/bin/sh\necho "$@"\n', { mode: 0o755 });
    const enter = (volume: string, words: string, more = {}): SpawnSyncReturns<string> => {
      const mounts = `mount -t tmpfs none /var/lib && mkdir -p ${volume} && mount -t tmpfs none ${volume}`;
      const script = `${mounts} && exec sh ${ROOT}/templates/container/entrypoint.sh ${words}`;
      const env = { PATH: `${at('bin')}:${process.env['PATH']}`, AURORA_HOME: '/data/cluster', ...more };
      return spawnSync('unshare', ['--mount', 'sh', '-c', script], { env, encoding: 'utf8' });
    };
    const usual = '/var/lib/postgresql';
    for (const [volume, words, more] of [
      [usual, 'postgres'],
      [`${usual}/data`, 'aurora serve'],
      [`${usual}/18/docker`, '-c work_mem=1MB'],
      ['/var/lib/mine', 'aurora serve', { PGDATA: '/var/lib/mine/pgdata' }],
      [usual, 'aurora serve -D /data/other', { AURORA_HOME: `${usual}/cluster` }],
    ] as const) {
      const { status, stdout, stderr } = enter(volume, words, more);
      assert.deepEqual([status, stdout], [1, '']);
      assert.ok(stderr.includes(`the volume at ${volume} would not be used`), stderr);
    }
    for (const [volume, words, more] of [
      [usual, 'aurora serve', { AURORA_HOME: `${usual}/cluster` }],
      [usual, `aurora serve -D ${usual}/cluster`],
      [usual, `aurora import ${usual}`],
      [`${usual}/certificates`, 'aurora serve', { PGDATA: `${usual}/data` }],
    ] as const) {
      const { stdout, stderr } = enter(volume, words, more);
      assert.deepEqual([`aurora ${stdout}`, stderr], [`${words}\n`, '']);
    }
  });
});
