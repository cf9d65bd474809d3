/** The errors of a ClusterManager and their kinds, on a directory that has a manifest and no daemons. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { updateRegistry } from '../../src/cluster/branches/registry/registry.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { Interrupt } from '../../src/cluster/operation/interrupt.js';
import { Manifest } from '../../src/cluster/records/manifest.js';
import { ERROR_CODES, errorKind, type ErrorKind } from '../../src/base/error-codes.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort } from '../../src/cluster/ports.js';
import { isDbError } from '../../src/base/errors.js';

describe('the errors of a cluster manager', function () {
  this.timeout(60_000);
  let root: string;
  let cluster: ClusterManager;

  before(async () => {
    root = mkdtempSync(path.join(os.tmpdir(), 'oa-manager-'));
    const layout = clusterLayout(root);
    mkdirSync(layout.run, { recursive: true });
    writeFileSync(layout.secret, 'a'.repeat(64), { mode: 0o600 });
    const createdAt = new Date().toISOString();
    const quorum = { copies: 1, writeQuorum: 1, readQuorum: 1 };
    const socketDir = path.join(root, 'sockets');
    Manifest.create(
      layout,
      {
        volumeId: 'vol',
        systemId: '1',
        superuser: 'me',
        ...quorum,
        pgBindir: null,
        runAs: null,
        socketDir,
        createdAt,
      },
      [{ id: '1', host: '127.0.0.1', port: await freePort('127.0.0.1'), dir: path.join(root, 'node') }],
      {
        name: 'compute1',
        role: 'primary',
        port: await freePort('127.0.0.1'),
        dir: path.join(root, 'compute'),
      },
    );
    const origin = { parentId: 'vol', lsn: '0/1000000', committedAt: null, createdAt };
    updateRegistry(root, (registry) =>
      registry.add({ ...origin, volumeId: 'dev-volume', state: 'ready' }, { name: 'dev', isProtected: true }),
    );
    cluster = new ClusterManager(root);
  });
  after(() => rmSync(root, { recursive: true, force: true }));

  const cases: [string, ErrorKind, string, () => Promise<unknown>][] = [
    [
      'a missing cluster',
      'not-found',
      'CLUSTER_MISSING',
      () => new ClusterManager(path.join(root, 'none')).status(),
    ],
    ['an unknown branch', 'not-found', 'BRANCH_UNKNOWN', () => cluster.forBranch('none')],
    [
      'an unknown parent',
      'not-found',
      'BRANCH_UNKNOWN',
      () => cluster.branches.create('new', { parent: 'none' }),
    ],
    ['an unknown compute', 'not-found', 'CLUSTER_NO_COMPUTE', () => cluster.computes.stop('none')],
    ['an unknown storage node', 'not-found', 'USAGE_NO_NODE', () => cluster.storage.status('9')],
    ['starting an unknown branch', 'not-found', 'BRANCH_UNKNOWN', () => cluster.forRunningBranch('none')],
    ['certificates without TLS', 'conflict', 'CLUSTER_NO_TLS', () => cluster.certificates.list()],
    ['a token on loopback', 'conflict', 'CLUSTER_NO_NETWORK', () => cluster.hosts.createToken()],
    [
      'joining in a cluster directory',
      'conflict',
      'CLUSTER_NOT_EMPTY',
      () => cluster.hosts.join('x', { port: 5432 }),
    ],
    ['an unknown log', 'invalid', 'USAGE_LOG', () => cluster.logs.list(['none'])],
    ['a branch name that is taken', 'conflict', 'BRANCH_EXISTS', () => cluster.branches.create('dev')],
    ['deleting a protected branch', 'conflict', 'BRANCH_PROTECTED', () => cluster.branches.delete('dev')],
    ['removing the primary', 'conflict', 'CLUSTER_PRIMARY', () => cluster.computes.removeReplica('compute1')],
    ['stopping a stopped cluster', 'conflict', 'CLUSTER_NOT_RUNNING', () => cluster.stop()],
    ['a malformed branch name', 'invalid', 'USAGE_BRANCH_NAME', () => cluster.branches.create('')],
    ['a malformed time', 'invalid', 'USAGE_MOMENT', () => cluster.branches.restore('dev', 'main@never')],
    ['storage nodes that are down', 'unavailable', 'INSPECT_NO_NODE', () => cluster.branches.create('new')],
    [
      'a signal that has fired',
      'cancelled',
      'INTERRUPTED',
      () => cluster.start({ signal: AbortSignal.abort() }),
    ],
  ];
  for (const [what, kind, code, operation] of cases)
    it(`are of the kind "${kind}" for ${what}`, () =>
      assert.rejects(operation(), (err) => {
        assert.ok(isDbError(err), String(err));
        assert.deepEqual([err.code, errorKind(err)], [code, kind]);
        return true;
      }));

  it('are internal when nothing is known about them', () => {
    for (const code of ['WAL_BAD_CRC', 'OF_A_LATER_RELEASE', 'toString'])
      assert.equal(errorKind({ code }), 'internal');
  });

  it('are listed once, and only with codes that the sources use', () => {
    const sources = ['src', 'commands', 'lab']
      .map((name) => path.resolve(import.meta.dirname, '../..', name))
      .flatMap((top) =>
        readdirSync(top, { recursive: true, encoding: 'utf8' }).map((name) => path.join(top, name)),
      )
      .filter((file) => file.endsWith('.ts') && !file.endsWith('/error-codes.ts'))
      .map((file) => readFileSync(file, 'utf8'))
      .join('\n');
    const codes = Object.values(ERROR_CODES).flatMap((meanings) => Object.keys(meanings));
    assert.equal(new Set(codes).size, codes.length);
    assert.deepEqual(
      codes.filter((code) => !sources.includes(`'${code}'`)),
      [],
    );
  });

  it('come from an AbortSignal without any signal handler in the process', () => {
    const handlers = process.listenerCount('SIGINT');
    const controller = new AbortController();
    const interrupt = new Interrupt(undefined, controller.signal);
    assert.equal(process.listenerCount('SIGINT'), handlers);
    interrupt.check();
    controller.abort();
    assert.equal(errorKind(interrupt.signal.reason), 'cancelled');
    assert.throws(() => interrupt.check(), { code: 'INTERRUPTED' });
    interrupt.release();
  });
});
