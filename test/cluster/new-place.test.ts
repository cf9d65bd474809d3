/**
 * A copied or moved cluster shares nothing with its original, even before its first daemon starts: no ports,
 * secret or directories. No daemon runs here; stored.test.ts runs two clusters side by side.
 */
import assert from 'node:assert/strict';
import {
  chmodSync,
  cpSync,
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { Manifest } from '../../src/cluster/records/manifest.js';
import { whileStartingHere } from '../../src/cluster/daemons/start-turn.js';
import { openSqlite } from '../../src/base/sqlite.js';
import { loadFileSecret, loadSecret } from '../../src/net/security/secret.js';
import { unpackCluster } from '../helpers/stored-cluster.js';

/** The configuration that daemons would get. */
interface Told {
  ports: number[];
  computePorts: number[];
  directories: string[];
  secret: string;
  fileSecret: string;
}

describe('a copied or moved cluster', function () {
  this.timeout(60_000);
  let dir: string;
  let original: string;
  /** Formats of cluster.db: as it was stored, and after its first start here. */
  const formats: unknown[] = [];
  const at = (name: string): string => path.join(dir, name);
  const formatOf = (root: string): unknown => {
    const db = openSqlite(path.join(root, 'cluster.db'));
    const format = db.prepare('select format from volume').pluck().get();
    db.close();
    return format;
  };

  before(async () => {
    dir = mkdtempSync(path.join(os.tmpdir(), 'oa-place-'));
    chmodSync(dir, 0o711); // PostgreSQL's account passes through
    const unpacked = await unpackCluster('4c8d7a9', dir);
    for (const id of ['1', '2', '3'])
      rmSync(path.join(unpacked, 'storage', id, 'pages'), { recursive: true });
    original = at('original');
    renameSync(unpacked, original);
    formats.push(formatOf(original));
    await start(original);
    formats.push(formatOf(original));
  });
  after(() => rmSync(dir, { recursive: true, force: true }));

  const copy = (from: string, to: string): string => {
    cpSync(from, at(to), { recursive: true, verbatimSymlinks: true });
    return at(to);
  };
  /** Does everything that a start does, except starting the daemons. */
  const start = async (root: string): Promise<string[]> => {
    const said: string[] = [];
    const turn = { timeoutMs: 10_000, progress: (line: string): unknown => said.push(line) };
    await whileStartingHere(clusterLayout(root), turn, () => Promise.resolve());
    return said;
  };
  const told = (root: string): Told => {
    const layout = clusterLayout(root);
    using manifest = Manifest.open(layout);
    const { storageNodes, computes, volume } = manifest;
    return {
      ports: storageNodes.map(({ port }) => port),
      computePorts: computes.map(({ port }) => port),
      directories: [...storageNodes, ...computes].map((each) => each.dir).concat(volume.socketDir),
      secret: loadSecret(layout.secret).toString(),
      fileSecret: loadFileSecret(layout.secret).toString(),
    };
  };
  const assertApart = (one: Told, other: Told): void => {
    for (const port of one.ports) assert.ok(port > 0 && !other.ports.includes(port), `port ${port}`);
    for (const directory of one.directories) assert.ok(!other.directories.includes(directory), directory);
    assert.notEqual(one.secret, other.secret);
    assert.equal(one.fileSecret, other.fileSecret, 'what is in the log stays signed');
  };

  it('has, as a copy, its own nodes, sockets, replicas and secret, from its first start on, and the original is as it was', async () => {
    const before = told(original);
    const root = copy(original, 'copy');
    assert.deepEqual(told(root).ports, [0, 0, 0], 'those that it knows are the original’s');
    assert.match((await start(root)).join('\n'), /copied or moved here from .*original/);
    assert.ok(existsSync(clusterLayout(root).copied), 'its first primary disables subscriptions');
    const now = told(root);
    assertApart(now, before);
    assert.ok(now.directories.every((directory) => directory.startsWith(root)));
    assert.equal(
      now.computePorts[0],
      before.computePorts[0],
      'the port of the primary is for the user to say',
    );
    assert.notEqual(now.computePorts[1], before.computePorts[1]);
    assert.deepEqual(await start(root), []);
    assert.deepEqual(told(root), now, 'the next start changes nothing');
    assert.deepEqual(await start(original), []);
    assert.deepEqual(told(original), before);
  });

  it('gets the present format at its first start', () => {
    assert.deepEqual(formats, [1, 12]);
  });

  it('keeps the ports of its clients when it was moved', async () => {
    const root = copy(original, 'before');
    await start(root);
    const before = told(root);
    renameSync(root, at('moved'));
    await start(at('moved'));
    const now = told(at('moved'));
    assertApart(now, before);
    assert.deepEqual(now.computePorts, before.computePorts);
  });

  it('keeps edited settings files and their copies, but not the pid of the original', async () => {
    const root = copy(original, 'edited');
    const compute = told(original)
      .directories.find((directory) => directory.includes('/compute/'))!
      .replace(original, root);
    const names = ['term-1/data/pg_hba.conf', 'edit-0123abcd/pg_hba.conf', 'term-1/data/postmaster.pid'];
    const files = names.map((name) => path.join(compute, name));
    for (const file of files) {
      mkdirSync(path.dirname(file), { recursive: true });
      writeFileSync(file, '# mine\n');
    }
    symlinkSync('term-1/data', path.join(compute, 'pgdata'));
    await start(root);
    assert.deepEqual(files.map(existsSync), [true, true, false]);
    assert.ok(existsSync(path.join(compute, 'pgdata/pg_hba.conf')));
  });

  it('is settled by the next start when a start dies after any step', async () => {
    const root = copy(original, 'interrupted');
    const compute = path.join(root, 'compute');
    renameSync(compute, `${compute}.away`);
    writeFileSync(compute, 'in the way');
    await assert.rejects(start(root));
    const half = loadSecret(path.join(root, 'secret')).toString();
    assert.notEqual(half, told(original).secret);
    assert.deepEqual(told(root).ports, [0, 0, 0], 'it is not at home yet');
    rmSync(compute);
    await start(root);
    assertApart(told(root), told(original));
  });

  it('does not count as moved when it is reached through a link, even after the link is gone', async () => {
    copy(original, 'real');
    symlinkSync(at('real'), at('link'));
    await start(at('link'));
    const { ports, secret } = told(at('real'));
    assert.deepEqual(await start(at('real')), []);
    rmSync(at('link'));
    assert.deepEqual(await start(at('real')), []);
    const now = told(at('real'));
    assert.deepEqual([now.ports, now.secret], [ports, secret]);
    assert.ok(now.directories.every((directory) => directory.startsWith(at('real'))));
  });

  it('counts as a copy also when it was put back in the same directory', async () => {
    const root = copy(original, 'back');
    await start(root);
    const before = told(root);
    renameSync(root, at('aside'));
    copy(at('aside'), 'back');
    assert.match((await start(root)).join('\n'), /the cluster was copied/);
    const now = told(root);
    assert.notEqual(now.secret, before.secret);
    assert.ok(now.ports.every((port) => !before.ports.includes(port)));
    assert.deepEqual(now.computePorts, before.computePorts);
  });

  it('does not count as a copy when only its secret was exchanged', async () => {
    const root = copy(original, 'exchanged');
    await start(root);
    const before = told(root);
    const secret = 'new'.repeat(10);
    const file = path.join(root, 'secret');
    rmSync(file);
    writeFileSync(file, `${secret}\n${before.fileSecret}\n`, { mode: 0o600 });
    assert.deepEqual(await start(root), []);
    assert.deepEqual(told(root), { ...before, secret });
  });

  it('recreates the directory in which a long path puts its sockets, after that was removed', async () => {
    const root = copy(original, 'long'.repeat(30));
    const outside = (): string => path.dirname(told(root).directories.at(-1)!);
    await start(root);
    const first = outside();
    try {
      assert.ok(!first.startsWith(os.tmpdir()), 'it is not where cleaners delete old files');
      rmSync(first, { recursive: true });
      const { secret } = told(root);
      assert.match(
        (await start(root)).join(),
        /^note: the sockets are in "[^"]+", because the cluster's path is too long for them$/,
      );
      assert.ok(existsSync(path.join(outside(), 'sockets')));
      assert.equal(told(root).secret, secret);
    } finally {
      for (const directory of [first, outside()]) rmSync(directory, { recursive: true, force: true });
    }
  });

  it('is refused when it shares files with the original', async () => {
    const disk = at('other-disk');
    const root = copy(original, 'linked');
    renameSync(path.join(root, 'storage', '2'), disk);
    symlinkSync(disk, path.join(root, 'storage', '2'));
    await start(root);
    const second = copy(root, 'linked-too');
    await assert.rejects(start(second), { code: 'CLUSTER_SHARED' });
    assert.equal(told(second).secret, told(root).secret, 'nothing is changed');
    renameSync(root, at('gone'));
    await start(second);

    const hard = at('hard-links');
    mkdirSync(path.join(hard, 'run'), { recursive: true });
    for (const file of ['cluster.db', 'secret']) linkSync(path.join(original, file), path.join(hard, file));
    const before = readFileSync(path.join(original, 'cluster.db'));
    await assert.rejects(start(hard), { code: 'CLUSTER_SHARED' });
    assert.deepEqual(readFileSync(path.join(original, 'cluster.db')), before);
  });
});
