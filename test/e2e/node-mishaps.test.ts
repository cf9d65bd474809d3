/**
 * Faults of the table in OPERATIONS, caused as a person or another program would cause them: to storage nodes that
 * keep running, under a writer whose sessions stay open. Other tests stop a node before they touch its files.
 */
import assert from 'node:assert/strict';
import {
  closeSync,
  cpSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { isStorageActive } from '../../src/cluster/directory/running.js';
import type { StorageNodeReport } from '../../src/cluster/status/status.js';
import { aurora, mustRun } from '../commands/cli.js';
import { auditBank, createBank, LONG_IDLE_MS, runBank, type BankResult } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { freeze } from '../helpers/freeze.js';
import { assertSamePages } from '../helpers/same-pages.js';
import { withEnvironment, withStorageSettings } from '../helpers/storage-settings.js';
import { printOnFailure } from '../helpers/fixture.js';

/** Small memtables make files to damage, and the scrub reads them soon. */
const SETTINGS = { pages: { memtableBytes: 1024 * 1024 }, scrub: { pagesIntervalMs: 3000, dutyPercent: 30 } };

describe('e2e: running storage nodes under a writer', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;
  let watcher: pg.Client;
  let stop: AbortController;
  let load: Promise<BankResult>;

  beforeEach(async () => {
    cluster = await withEnvironment({ AURORA_RESTART: 'on' }, () =>
      withStorageSettings(SETTINGS, () => TestCluster.start()),
    );
    watcher = await cluster.client();
    await createBank(watcher);
    stop = new AbortController();
    load = runBank([await cluster.client(), await cluster.client()], 1_000_000, stop.signal, LONG_IDLE_MS);
    await progress();
  });
  afterEach(() => stop?.abort());
  printOnFailure(() => cluster?.logs());
  afterEach(() => cluster?.destroy());

  const dirOf = (id: string): string => cluster.storageNodes.find((node) => node.id === id)!.dir;
  const reportOf = async (id: string): Promise<StorageNodeReport> =>
    (await cluster.status()).storage.find((node) => node.id === id)!;
  const transfers = async (): Promise<number> =>
    (await watcher.query('select count(*)::int as n from journal')).rows[0].n as number;

  async function progress(): Promise<void> {
    const before = await transfers();
    await eventually('more transfers', async () => (await transfers()) >= before + 20);
  }

  const commitsWait = (): Promise<unknown> =>
    eventually('commits wait', async () => (await cluster.status()).computes[0]!.state === 'stalled');

  /** Runs `mishap`, and waits until other processes have taken the place of these nodes, and are healthy. */
  async function replacedAfter(ids: readonly string[], mishap: (id: string) => void): Promise<void> {
    const pids = ids.map((id) => cluster.storagePid(id));
    ids.forEach(mishap);
    for (const [i, id] of ids.entries())
      await eventually(`node ${id} is back`, async () => {
        const { pid, health } = await reportOf(id);
        return pid !== pids[i] && health === 'ok';
      });
  }

  /** No client has seen an error, and a compute without a cache finds every acknowledged transfer. */
  async function nothingIsLost(): Promise<void> {
    await progress();
    stop.abort();
    const { acknowledged, unknown, errors } = await load;
    assert.deepEqual(errors, []);
    await assertSamePages(cluster);
    await cluster.stop();
    await cluster.eraseCompute();
    await cluster.start();
    await auditBank(await cluster.client(), acknowledged, unknown);
  }

  /** A node creates files meanwhile. */
  const remove = (at: string): void => rmSync(at, { recursive: true, force: true, maxRetries: 5 });

  /** Takes the state of one moment, as a volume manager does. */
  function snapshot(id: string): void {
    const pid = cluster.storagePid(id)!;
    freeze(pid);
    try {
      cpSync(dirOf(id), path.join(cluster.root, `snapshot-${id}`), { recursive: true });
    } finally {
      process.kill(pid, 'SIGCONT');
    }
  }

  function setBack(id: string): void {
    renameSync(dirOf(id), path.join(cluster.root, `replaced-${id}`));
    renameSync(path.join(cluster.root, `snapshot-${id}`), dirOf(id));
  }

  /** Flips a bit in each file of a node's pages, since a compaction may delete any one before it is read. */
  function flipBits(id: string): void {
    const pages = path.join(dirOf(id), 'pages');
    for (const name of readdirSync(pages).filter((file) => /\.(sst|blob)$/.test(file))) {
      const file = path.join(pages, name);
      const [fd, byte, at] = [openSync(file, 'r+'), Buffer.alloc(1), statSync(file).size >> 2];
      readSync(fd, byte, 0, 1, at);
      writeSync(fd, Buffer.from([byte[0]! ^ 0x40]), 0, 1, at);
      closeSync(fd);
    }
  }

  it('two frozen: commits wait, and continue afterwards', async () => {
    const pids = ['1', '2'].map((id) => cluster.storagePid(id)!);
    pids.forEach(freeze);
    try {
      await commitsWait();
      assert.ok((await transfers()) >= 20);
    } finally {
      for (const pid of pids) process.kill(pid, 'SIGCONT');
    }
    await nothingIsLost();
  });

  /** A node creates nothing again by itself, because its whole cluster may be being deleted. */
  async function followHint(id: string): Promise<void> {
    await eventually(`node ${id} has exited`, () => !isStorageActive(cluster.layout, id));
    const command = /: aurora (.*)$/.exec((await reportOf(id)).hint!)![1]!;
    await mustRun(command.split(' '));
    await eventually(
      'the check passes',
      async () => (await aurora(['status', '--check', '-D', cluster.layout.root])).status === 0,
    );
  }

  it('one directory removed: the node exits, and is rebuilt by its hint', async () => {
    remove(dirOf('2'));
    await followHint('2');
    await nothingIsLost();
  });

  it('one directory emptied: the node exits, and is rebuilt by its hint', async () => {
    for (const name of readdirSync(dirOf('2'))) remove(path.join(dirOf('2'), name));
    await followHint('2');
    await nothingIsLost();
  });

  it('two directories removed: commits stop, and the status says how to continue', async () => {
    for (const id of ['1', '2']) remove(dirOf(id));
    await commitsWait();
    const { status, stdout } = await aurora(['status', '--check', '-D', cluster.layout.root]);
    assert.equal(status, 1);
    assert.match(stdout, /cannot commit/);
    await eventually('the hint', async () => /aurora export|restore/i.test((await reportOf('1')).hint ?? ''));
  });

  it('one set back to a snapshot, while the others are up: it catches up', async () => {
    snapshot('2');
    await progress();
    await replacedAfter(['2'], setBack);
    await nothingIsLost();
  });

  it('two set back to a snapshot: what the third has is not lost', async () => {
    for (const id of ['1', '2']) snapshot(id);
    await progress();
    await replacedAfter(['1', '2'], setBack);
    await nothingIsLost();
  });

  for (const ids of [['3'], ['2', '3']])
    it(`bits flipped in the pages of ${ids.length}: they are repaired from a peer`, async () => {
      ids.forEach(flipBits);
      for (const id of ids)
        await eventually(`node ${id} has new pages`, async () => {
          const { metrics, rebuild } = await cluster.withNode(id, (client) => client.status());
          return metrics['rebuildBytes']! > 0 && rebuild === null;
        });
      await nothingIsLost();
    });
});
