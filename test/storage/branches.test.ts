// Storage nodes that serve branches of their volume: each is a volume of its own, made within a moment, written
// without the other noticing, closed when it is idle, and gone without a trace when it is dropped.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDbError } from '../../src/base/errors.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { PageStore } from '../../src/engine/pages/store.js';
import type { ScrubStatus } from '../../src/net/node-status.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import type { BranchRow } from '../../src/storage/branch-row.js';
import { WHOLE } from '../../src/engine/repair/condition.js';
import { Identity } from '../../src/storage/identity.js';
import { Volumes } from '../../src/storage/node/volumes/volumes.js';
import type { Volume } from '../../src/storage/volume/volume.js';
import { MiniWriter, TestVolume } from './volume.js';

const WORKLOAD = [
  `CREATE TABLE account (id int PRIMARY KEY, name text);
   INSERT INTO account SELECT i, md5(i::text) FROM generate_series(1, 3000) i`,
  `UPDATE account SET name = 'x' || name WHERE id < 1000`,
  `DELETE FROM account WHERE id % 3 = 0`,
];
const OPTIONS = { branches: { idleMs: 400 }, scrub: { dutyPercent: 100 } };
/** OIDs of PostgreSQL's: of the database, and the first that it gives to users. */
const POSTGRES = 5;
const FIRST_OF_USERS = 16384;
const code = (expected: string) => (err: unknown) => isDbError(err, expected);

describe('storage: branches', function () {
  this.timeout(240_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  const tools: StorageClient[] = [];

  before(async () => {
    volume = await TestVolume.create(['n1', 'n2', 'n3'], WORKLOAD);
    for (const { id } of volume.nodes) {
      await volume.start(id, OPTIONS);
      tools.push(await volume.client(id));
    }
    writer = new MiniWriter(volume, 1, 'main');
    for (const { id } of volume.nodes) await writer.join(id);
    await writer.lead();
    writer.write(at(0.5));
    await writer.committed(at(0.5));
  });
  after(async () => {
    writer?.close();
    await volume?.destroy();
  });

  function at(fraction: number): Lsn {
    const { recordEnds } = volume.recording;
    return recordEnds[Math.floor((recordEnds.length - 1) * fraction)]!;
  }

  it('are made as of a moment, elected on and written, and neither volume sees the other', async () => {
    const branch = { volumeId: 'dev', at: at(0.3), configuration: volume.configuration };
    await Promise.all(tools.map((tool) => tool.makeBranch(branch)));
    await tools[0]!.makeBranch(branch);
    const dev = volume.branch('dev');
    const mine = new MiniWriter(dev, 1, 'dev', volume.configuration);
    for (const { id } of volume.nodes) await mine.join(id);
    assert.equal(await mine.lead(), at(0.3));
    mine.write(at(0.8));
    await mine.committed(at(0.8));
    const [main, there] = [tools[0]!, await dev.client('n1')];
    await there.waitApplied({ lsn: at(0.8), timeoutMs: 60_000 });
    assert.equal((await main.status()).scl, at(0.5));
    assert.equal((await there.status()).volumeId, 'dev');
    writer.write(at(1));
    await writer.committed(at(1));
    await main.waitApplied({ lsn: at(1), timeoutMs: 60_000 });
    assert.equal((await there.status()).scl, at(0.8));
    mine.close();
    there.close();
  });

  const directories = (id: string): string[] => readdirSync(path.join(volume.node(id).dir, 'branches'));

  /** Asks the home volume: a connection to the branch would open it. */
  async function closed(tool: StorageClient, volumeId: string): Promise<void> {
    for (let tries = 0; ; tries++) {
      const found = (await tool.branches()).find((branch) => branch.volumeId === volumeId);
      if (found?.isOpen === false) return;
      if (tries === 600) throw new Error(`still open: ${JSON.stringify(found)}`);
      await sleep(50);
    }
  }

  it('are closed when they are idle, and open with all that they had', async () => {
    for (const tool of tools) await closed(tool, 'dev');
    const again = await volume.branch('dev').client('n2');
    const { scl, voter, promisedWriter } = await again.status();
    assert.deepEqual([scl, voter, promisedWriter], [at(0.8), true, 'dev']);
    again.close();
  });

  it('have their commit LSN on disk as soon as their writer has ended its lease, or has left', async () => {
    const branch = { volumeId: 'stopped', at: at(0.3), configuration: volume.configuration };
    await Promise.all(tools.map((tool) => tool.makeBranch(branch)));
    const mine = new MiniWriter(volume.branch('stopped'), 1, 'stopped', volume.configuration);
    for (const { id } of volume.nodes) await mine.join(id);
    await mine.lead();
    mine.write(at(0.5));
    await mine.committed(at(0.5));
    await volume.node('n1').daemon!.volumes.with('stopped', async ({ stores, sessions }) => {
      await until('it is committed', () => stores.acceptor.readableLsn === at(0.5));
      const compute = await volume.branch('stopped').client('n1', 'compute');
      await compute.releaseLease('stopped');
      assert.equal(stores.identity.commitLsn, at(0.5));
      compute.close();
      mine.write(at(0.8));
      await mine.committed(at(0.8));
      await until('more is committed', () => stores.acceptor.readableLsn === at(0.8));
      mine.close();
      await until('the writer has left', () => !sessions.haveClients);
      assert.equal(stores.identity.commitLsn, at(0.8));
    });
    for (const tool of tools) await tool.dropBranch('stopped');
  });

  it('are opened for their scrub, and compared with the peers only after a change', async () => {
    for (const tool of tools) await closed(tool, 'dev');
    const daemon = volume.node('n1').daemon!;
    /** Makes the scrub due, and returns its result. */
    const scrubbed = async (): Promise<ScrubStatus> => {
      await closed(tools[0]!, 'dev');
      const opened: Volume[] = [];
      const visit = daemon.volumes.visit.bind(daemon.volumes);
      daemon.volumes.visit = (visitor, id, work) =>
        visit(visitor, id, (one) => (opened.push(one), work(one)));
      try {
        daemon.branches.save({ ...daemon.branches.find('dev')!.row, scrubbedMs: 1 });
        await until('it is scrubbed', () => daemon.branches.find('dev')!.row.scrubbedMs !== 1);
      } finally {
        daemon.volumes.visit = visit;
      }
      return opened[0]!.scrub.status;
    };
    // The peers are asked to open it. Their idle time is so short here that they would close it under load.
    const held: Promise<StorageClient>[] = [];
    const { volumes } = volume.node('n2').daemon!;
    const open = volumes.open.bind(volumes);
    volumes.open = (id) => (held.push(volume.branch(id).client('n2')), open(id));
    const first = await scrubbed().finally(async () => {
      volumes.open = open;
      for (const client of await Promise.all(held)) client.close();
    });
    assert.deepEqual([first.passes, first.lastError], [1, null]);
    assert.ok(first.pagesCompared > 0);
    const second = await scrubbed();
    assert.deepEqual([second.passes, second.pagesCompared], [1, 0]);
    assert.ok(second.bytesVerified > 0);
  });

  it('have branches of their own, are dropped after these, and leave nothing', async () => {
    const dev = volume.branch('dev');
    const tool = await dev.client('n1');
    await tool.makeBranch({ volumeId: 'fix', at: at(0.7), configuration: volume.configuration });
    tool.close();
    const fix = await volume.branch('fix').client('n1');
    assert.equal((await fix.status()).scl, at(0.7));
    fix.close();
    await assert.rejects(tools[0]!.dropBranch('dev'), code('BRANCH_HAS_BRANCHES'));
    for (const node of tools) await node.dropBranch('fix');
    for (const node of tools) await node.dropBranch('dev');
    await tools[0]!.dropBranch('dev');
    for (const [i, { id }] of volume.nodes.entries()) {
      // A node that got the order to drop before it knew the branch learns of both now.
      await until(
        `nothing is left on ${id}`,
        async () => (await tools[i]!.branches()).length === 0 && directories(id).length === 0,
      );
    }
    await assert.rejects(dev.client('n1'), code('NET_WRONG_VOLUME'));
    const branch = { volumeId: 'dev', at: at(0.3), configuration: volume.configuration };
    await assert.rejects(tools[0]!.makeBranch(branch), code('BRANCH_DROPPED'));
  });

  it('stay dropped on a node that is told to drop them before it has learned of them', async () => {
    await tools[1]!.dropBranch('overtaken');
    await tools[0]!.makeBranch({ volumeId: 'overtaken', at: at(0.3), configuration: volume.configuration });
    await until('n1 hears that it is dropped', async () => !(await has(0, 'overtaken')));
    await until('no folder is left', () => volume.nodes.every(({ id }) => directories(id).length === 0));
  });

  it("recover on their own after their parent's pages were unavailable for a while", async () => {
    const branch = { volumeId: 'left', at: at(0.3), configuration: volume.configuration };
    await Promise.all(tools.map((tool) => tool.makeBranch(branch)));
    const left = volume.branch('left');
    const there = await left.client('n2');
    const mine = new MiniWriter(left, 1, 'left', volume.configuration);
    for (const { id } of volume.nodes) await mine.join(id);
    await mine.lead();
    const { pages, rebuild } = volume.node('n2').daemon!.home;
    const aside = path.join(volume.node('n2').dir, 'aside');
    // Otherwise the node copies the parent's pages from a peer, which can take less time than the early wait.
    rebuild.wake = () => undefined;
    await pages.openAgain(aside);
    mine.write(at(0.8));
    await mine.committed(at(0.8));
    const early = there.waitApplied({ lsn: at(0.8), timeoutMs: 500 });
    await early.catch(() => undefined);
    await pages.takeBack(aside);
    Reflect.deleteProperty(rebuild, 'wake');
    await assert.rejects(early, code('NODE_BEHIND'));
    await there.waitApplied({ lsn: at(0.8), timeoutMs: 30_000 });
    mine.close();
    there.close();
    for (const tool of tools) await tool.dropBranch('left');
  });

  it('get the full budget when they become main, as soon as no child holds them open', async () => {
    const { configuration } = volume;
    await tools[0]!.makeBranch({ volumeId: 'second', at: at(0.3), configuration });
    const second = await volume.branch('second').client('n1');
    await second.makeBranch({ volumeId: 'third', at: at(0.3), configuration });
    second.close();
    const third = await volume.branch('third').client('n1');
    const daemon = volume.node('n1').daemon!;
    const { volumes, home } = daemon;
    const cachedPages = (): number => volumes.find('second')?.pages.parts.cache['maxPages'] ?? 0;
    const small = cachedPages();
    // The document that hosts agree on; the agreement itself is not tested here.
    const text = JSON.stringify({
      configuration,
      retired: [],
      replacing: {},
      homes: {},
      hosts: [],
      branches: [{ name: 'main', volumeId: 'second' }],
    });
    Object.defineProperty(home.document, 'text', { value: text, configurable: true });
    try {
      assert.equal(daemon.mainBranch.volumeId, 'second');
      third.close();
      await until('it has more memory', () => cachedPages() > small);
    } finally {
      Reflect.deleteProperty(home.document, 'text');
    }
    for (const volumeId of ['third', 'second']) for (const tool of tools) await tool.dropBranch(volumeId);
  });

  /** Polls: what it waits for happens in the nodes' own time. */
  async function until(what: string, condition: () => Promise<boolean> | boolean): Promise<void> {
    for (let tries = 0; !(await condition()); tries++) {
      if (tries === 600) throw new Error(`${what}: not within a minute`);
      await sleep(100);
    }
  }

  async function restart(id: string, meanwhile: (dir: string) => void | Promise<void>): Promise<void> {
    const index = volume.nodes.findIndex((node) => node.id === id);
    await volume.stop(id);
    await meanwhile(volume.nodes[index]!.dir);
    await volume.start(id, OPTIONS);
    tools[index] = await volume.client(id);
    await votes(writer, tools[index]);
  }

  /** As a compute does: a node that does not start the epoch, or not any more, is asked again. */
  async function votes(on: MiniWriter, tool: StorageClient): Promise<void> {
    await until(`${tool.nodeId} votes for ${on.writerId}`, async () => {
      on.heartbeat();
      for (const { id } of volume.nodes)
        if (!on.clients.has(id) || !on.core.progress(id).started)
          await on.join(id).catch((err: unknown) => {
            if (!isDbError(err) || !['NODE_LOST_LOG', 'NET_CLOSED'].includes(err.code)) throw err;
          });
      return (await tool.status()).voter && on.core.progress(tool.nodeId).started;
    });
  }

  /** All nodes have the same pages of the branch, and vote. */
  async function whole(volumeId: string, lsn: Lsn): Promise<void> {
    const branch = volume.branch(volumeId);
    const sums = volume.nodes.map(async ({ id }) => {
      const client = await branch.client(id);
      await branch.until(
        client,
        `${volumeId} on ${id}`,
        (s) => s.appliedLsn >= lsn && s.rebuild === null && s.voter,
      );
      const sum = await checksum(client, lsn);
      client.close();
      return sum;
    });
    assert.equal(new Set(await Promise.all(sums)).size, 1);
  }

  /** Covers the database that was written to, and the shared catalogs. */
  async function checksum(client: StorageClient, lsn: Lsn): Promise<string> {
    const sum = createHash('sha256');
    const { relations } = await client.manifest({ lsn });
    const compared = relations.filter(
      ({ dbOid, nblocks }) => (dbOid === POSTGRES || dbOid === 0) && nblocks > 0,
    );
    assert.ok(compared.some(({ relNumber, nblocks }) => relNumber >= FIRST_OF_USERS && nblocks > 10));
    for (const rel of compared) {
      const count = Math.min(rel.nblocks, 2000);
      sum.update(JSON.stringify(rel)).update(await client.getPages({ ...rel, blkno: 0, count, lsn }));
    }
    return sum.digest('hex');
  }

  const has = async (node: number, volumeId: string): Promise<boolean> =>
    (await tools[node]!.branches()).some((branch) => branch.volumeId === volumeId);

  it('are made and dropped on a node that was away, when it learns of it', async () => {
    const branch = { volumeId: 'away', at: at(0.6), configuration: volume.configuration };
    await restart('n3', async () => {
      await Promise.all([0, 1].map((i) => tools[i]!.makeBranch(branch)));
    });
    await until('n3 hears of the branch', () => has(2, 'away'));
    await whole('away', at(0.6));
    await restart('n3', async () => {
      for (const i of [0, 1]) await tools[i]!.dropBranch('away');
    });
    await until('n3 hears that it is gone', () => directories('n3').length === 0);
  });

  /** Commits in an epoch of its own, on the nodes that run. */
  async function commitIn(volumeId: string, epoch: number, end: Lsn): Promise<void> {
    const mine = new MiniWriter(volume.branch(volumeId), epoch, `${volumeId} ${epoch}`, volume.configuration);
    const running = volume.nodes.filter(({ daemon }) => daemon);
    for (const { id } of running) await mine.join(id);
    await mine.lead();
    mine.write(end);
    await mine.committed(end);
    await until('all know that it is committed', () => {
      mine.heartbeat();
      return running.every(({ daemon }) => daemon!.volumes.find(volumeId)!.pages.appliedLsn === end);
    });
    mine.close();
  }

  it('catch up on a node that was away although all have closed them, and are reported until then', async () => {
    const branch = { volumeId: 'missed', at: at(0.6), configuration: volume.configuration };
    for (const tool of tools) await tool.makeBranch(branch);
    await restart('n3', async () => {
      await commitIn('missed', 1, at(0.7));
      for (const i of [0, 1]) await closed(tools[i]!, 'missed');
      // A full disk keeps it behind.
      const full = await volume.start('n3', { ...OPTIONS, disk: { reserveBytes: 2 ** 52 } });
      await until('it says so', () => full.status().behindIn?.includes('missed') === true);
      await volume.stop('n3');
    });
    const { branches } = volume.node('n3').daemon!;
    await until('it has the commits', () => branches.find('missed')!.row.ownLsn === at(0.7));
    await closed(tools[2]!, 'missed');
    for (const tool of tools) assert.equal((await tool.status()).behindIn, undefined);
    for (const tool of tools) await tool.dropBranch('missed');
  });

  const row = (volumeId: string, state: BranchRow['state']): BranchRow => ({
    volumeId,
    parentId: volume.volumeId,
    at: at(0.4),
    configuration: volume.configuration,
    state,
    shares: true,
    droppedMs: state === 'dropping' ? Date.now() : 0,
  });

  it('exist fully or not at all after a crash at any step', async () => {
    await restart('n3', (dir) => {
      const identity = Identity.open(dir, { nodeId: 'n3', volumeId: volume.volumeId })!;
      for (const volumeId of ['noted', 'half']) identity.branches.save(row(volumeId, 'making'));
      identity.branches.save(row('going', 'dropping'));
      identity.close();
      for (const name of ['half.partial', 'going']) {
        mkdirSync(path.join(dir, 'branches', name, 'log'), { recursive: true });
        writeFileSync(path.join(dir, 'branches', name, 'log', 'some.log'), 'x');
      }
    });
    await until('it continues', async () => (await has(2, 'noted')) && (await has(2, 'half')));
    for (const volumeId of ['noted', 'half']) {
      await until('the others hear of it', async () => (await has(0, volumeId)) && (await has(1, volumeId)));
      await whole(volumeId, at(0.4));
      for (const tool of tools) await tool.dropBranch(volumeId);
    }
    await until('the folders are gone', () => directories('n3').length === 0);
  });

  it('are rebuilt from other nodes when a part, or all that a node had, is lost', async () => {
    const { configuration } = volume;
    await Promise.all(tools.map((tool) => tool.makeBranch({ volumeId: 'keep', at: at(0.4), configuration })));
    const keep = volume.branch('keep');
    const mine = new MiniWriter(keep, 1, 'keep', configuration);
    for (const { id } of volume.nodes) await mine.join(id);
    await mine.lead();
    mine.write(at(0.6));
    await mine.committed(at(0.6));

    await restart('n3', (dir) => {
      rmSync(path.join(dir, 'branches', 'keep'), { recursive: true });
      const identity = Identity.open(dir, { nodeId: 'n3', volumeId: volume.volumeId })!;
      identity.branches.save({ ...row('keep', 'ready'), condition: { ...WHOLE, pages: 'lacking' } });
      identity.close();
    });
    await until('n3 continues with the repair by itself', () => directories('n3').includes('keep'));
    const lost = await keep.client('n3');
    assert.equal((await lost.status()).learnerReason, 'amnesia');
    await votes(mine, lost);
    lost.close();
    await whole('keep', at(0.6));

    await restart('n3', async (dir) => {
      for (const name of readdirSync(dir)) rmSync(path.join(dir, name), { recursive: true });
      await volume.start('n3', OPTIONS);
      const early = await volume.client('n3');
      const again = { volumeId: 'early', at: at(0.4), configuration };
      await assert.rejects(early.makeBranch(again), code('NODE_FORGOT_BRANCHES'));
      await volume.stop('n3');
    });
    await until('n3 hears of it again', () => has(2, 'keep'));
    const forgotten = await keep.client('n3');
    assert.equal((await forgotten.status()).learnerReason, 'amnesia');
    await votes(mine, forgotten);
    forgotten.close();
    await whole('keep', at(0.6));
    assert.ok(pagesBytes('n3', 'keep') < pagesBytes('n3') / 4, 'a whole copy, where pages can be shared');
    mine.close();
    const next = { volumeId: 'next', at: at(1), configuration };
    await until('n3 makes branches again', () =>
      tools[2]!.makeBranch(next).then(
        () => true,
        (err: unknown) => {
          if (!isDbError(err, 'NODE_FORGOT_BRANCHES') && !isDbError(err, 'NODE_BEHIND')) throw err;
          return false;
        },
      ),
    );
    await until('the others hear of it', async () => (await has(0, 'next')) && (await has(1, 'next')));
    await whole('next', at(1));
  });

  /** The size of the pages of the node's home volume, or of its copy of a branch. */
  function pagesBytes(id: string, volumeId?: string): number {
    const { dir } = volume.node(id);
    const pages = path.join(volumeId ? path.join(dir, 'branches', volumeId) : dir, 'pages');
    const tables = readdirSync(pages).filter((name) => /\.(sst|blob|log)$/.test(name));
    return tables.reduce((sum, name) => sum + statSync(path.join(pages, name)).size, 0);
  }

  it("share pages again after the parent's are rebuilt, even while they are closed", async () => {
    for (const tool of tools) await closed(tool, 'next');
    const pages = path.join(volume.node('n2').dir, 'branches', 'next', 'pages');
    const before = statSync(pages).ino;
    const { openAgain } = PageStore.prototype;
    let rebuilds = 0;
    PageStore.prototype.openAgain = async function (setAside) {
      if (this.dir === pages) {
        rebuilds++;
        // On a slow disk, the node looks for lost pages again before these are set aside.
        await volume.node('n2').daemon!['upkeep']['repair']();
      }
      return openAgain.call(this, setAside);
    };
    try {
      await restart('n2', damagePages);
      await until('its pages are made again', () => rebuilds > 0);
      await whole('next', at(1));
      await closed(tools[1]!, 'next');
    } finally {
      PageStore.prototype.openAgain = openAgain;
    }
    assert.equal(rebuilds, 1);
    assert.notEqual(statSync(pages).ino, before, 'the old pages were only opened again');
    assert.ok(pagesBytes('n2', 'next') < pagesBytes('n2') / 4, 'a whole copy, where pages can be shared');
  });

  it('are reported as lacking pages until closed ones and their children are rebuilt, also over a restart', async () => {
    const { configuration } = volume;
    for (const { id } of volume.nodes) {
      const tool = await volume.branch('next').client(id);
      await tool.makeBranch({ volumeId: 'child', at: at(1), configuration });
      tool.close();
    }
    for (const tool of tools) for (const name of ['child', 'next', 'keep']) await closed(tool, name);
    const toCopy = async (): Promise<number> => (await tools[1]!.status()).branchesToCopy ?? 0;
    const inode = (name: string): number | undefined =>
      statSync(path.join(volume.node('n2').dir, 'branches', name, 'pages'), { throwIfNoEntry: false })?.ino;
    const before = { next: inode('next'), child: inode('child') };
    const { open } = Volumes.prototype;
    let mayOpen = (_volumeId: string): boolean => false;
    Volumes.prototype.open = async function (volumeId) {
      if (mayOpen(volumeId)) await open.call(this, volumeId);
    };
    try {
      await restart('n2', damagePages);
      await until('main is rebuilt', async () => (await tools[1]!.status()).rebuild === null);
      assert.ok((await toCopy()) >= 2, 'the closed children of main are not counted');
      mayOpen = (volumeId) => volumeId !== 'child';
      await until('the parent is rebuilt', () => inode('next') !== before.next);
      await closed(tools[1]!, 'next');
      await restart('n2', () => undefined);
      assert.ok((await toCopy()) >= 1, 'the child of a closed branch is not counted');
    } finally {
      Volumes.prototype.open = open;
    }
    await until('all are rebuilt', async () => (await toCopy()) === 0);
    assert.notEqual(inode('child'), before.child);
    await whole('child', at(1));
  });

  /** Restarts n2 while its branches are closed, and returns those that it opens until it reports nothing missing. */
  async function openedAfter(meanwhile: () => void): Promise<string[]> {
    for (const tool of tools) for (const { volumeId } of await tool.branches()) await closed(tool, volumeId);
    const { visit } = Volumes.prototype;
    const opened = new Set<string>();
    Volumes.prototype.visit = function (this: Volumes, visitor, volumeId, work) {
      if (visitor === 'files') opened.add(volumeId);
      return visit.call(this, visitor, volumeId, work);
    } as typeof visit;
    try {
      await restart('n2', meanwhile);
      await until('nothing is missing', async () => !(await tools[1]!.status()).branchesToCopy);
    } finally {
      Volumes.prototype.visit = visit;
    }
    return [...opened];
  }

  it('stay closed at the start of a node if their files are as they left them, also if they were never used', async () => {
    for (const tool of tools)
      await tool.makeBranch({ volumeId: 'unused', at: at(1), configuration: volume.configuration });
    for (let round = 0; round < 2; round++) assert.deepEqual(await openedAfter(() => undefined), []);
  });

  /** The files with this ending in n2's page store of a branch. */
  function filesOf(volumeId: string, ending: string): string[] {
    const pages = path.join(volume.node('n2').dir, 'branches', volumeId, 'pages');
    const names = readdirSync(pages).filter((name) => name.endsWith(ending));
    assert.ok(names.length > 0, `${volumeId} has no ${ending} file`);
    return names.map((name) => path.join(pages, name));
  }

  it('are rebuilt before a node reports nothing missing, if a closed one has lost files', async () => {
    const opened = await openedAfter(() => {
      for (const file of filesOf('next', '.sst')) rmSync(file);
      for (const file of filesOf('keep', '.blob')) truncateSync(file, 100);
    });
    assert.deepEqual(opened.sort(), ['keep', 'next']);
    for (const file of [...filesOf('next', '.sst'), ...filesOf('keep', '.blob')])
      assert.ok(statSync(file).size > 100, file);
    await whole('next', at(1));
    await whole('child', at(1));
    await whole('keep', at(0.6));
  });

  it('are rebuilt after they are closed, if they have lost a file while they were open', async () => {
    const { branches, volumes } = volume.node('n2').daemon!;
    await volumes.with('keep', () => filesOf('keep', '.blob').forEach((file) => rmSync(file)));
    await until('the loss is noticed', () => branches.find('keep')!.row.condition?.pages === 'lacking');
    await until('nothing is missing', async () => !(await tools[1]!.status()).branchesToCopy);
    assert.ok(filesOf('keep', '.blob').every((file) => statSync(file).size > 100));
    await whole('keep', at(0.6));
  });

  it('are closed although their files or losses cannot be recorded, and are checked at the next start', async () => {
    const { branches, volumes } = volume.node('n2').daemon!;
    const { memory } = branches['parts'];
    const { save } = memory;
    let [writes, refused] = [0, 2];
    await volumes.with('child', (child) => {
      memory.save = (row) => {
        if (row.volumeId !== 'child' || ++writes > refused) return save(row);
        throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
      };
      child.rebuild.pagesDamaged('a test says so');
    });
    await until(
      'the loss is recorded and repaired',
      () => writes > 3 && branches.find('child')!.row.condition?.pages === 'whole',
    );
    // Two rebuilds can leave files of the same names and sizes, but an opening always makes a new MANIFEST.
    await closed(tools[1]!, 'child');
    await volumes.with('child', () => void ([writes, refused] = [0, Infinity]));
    assert.deepEqual(await openedAfter(() => assert.ok(writes > 0)), ['child']);
    await whole('child', at(1));
  });

  it('get lost WAL files back while closed; a loss on all nodes is reported, and does not delay the repair of others', async () => {
    const { configuration } = volume;
    for (const { id } of volume.nodes) {
      const tool = await volume.branch('keep').client(id);
      await tool.makeBranch({ volumeId: 'cut', at: at(0.6), configuration });
      tool.close();
    }
    const mine = new MiniWriter(volume.branch('cut'), 1, 'cut', configuration);
    for (const { id } of volume.nodes) await mine.join(id);
    await mine.lead();
    mine.write(at(0.61));
    await mine.committed(at(0.61));
    const there = await volume.branch('cut').client('n2');
    await there.waitApplied({ lsn: at(0.61), timeoutMs: 60_000 });
    there.close();
    mine.close();
    const logOf = (id: string): string => path.join(volume.node(id).dir, 'branches', 'cut', 'log');
    const keepNewestFileOf = (id: string): void => {
      const names = readdirSync(logOf(id)).filter((name) => name.endsWith('.log'));
      assert.ok(names.length > 1);
      for (const name of names.sort().slice(0, -1)) rmSync(path.join(logOf(id), name));
    };
    // The files are asked, because the branch's own counters end when it is closed for being idle.
    const walBytes = (): number =>
      readdirSync(logOf('n2'))
        .filter((name) => name.endsWith('.log'))
        .reduce((sum, name) => sum + statSync(path.join(logOf('n2'), name)).size, 0);
    let keptBytes = 0;
    const loseWal = (): void => {
      keepNewestFileOf('n2');
      keptBytes = walBytes();
    };
    const healedBytes = (): number => walBytes() - keptBytes;
    assert.deepEqual(await openedAfter(loseWal), ['cut']);
    await until('it has the WAL again', async () => !(await tools[1]!.status()).lacksLogIn);
    assert.ok(healedBytes() > 0);
    await closed(tools[1]!, 'cut');
    loseWal();
    await until('a running node fetches it too', () => healedBytes() > 0);

    // The newest file now has all of it, so the branch gets another.
    await until('it has the WAL again', async () => !(await tools[1]!.status()).lacksLogIn);
    const next = new MiniWriter(volume.branch('cut'), 2, 'cut again', configuration);
    for (const tool of tools) await closed(tool, 'cut');
    for (const { id } of volume.nodes) await next.join(id);
    await next.lead();
    next.close();
    const opened = await openedAfter(() => {
      for (const { id } of volume.nodes) keepNewestFileOf(id);
      for (const file of filesOf('next', '.sst')) rmSync(file);
    });
    // A peer may have n2 open the branch, and so its parent, before n2 has compared the parent's files.
    const exceptParent = (ids: string[]): string[] => ids.filter((id) => id !== 'keep').sort();
    assert.deepEqual(exceptParent(opened), ['cut', 'next']);
    await whole('next', at(1));
    assert.deepEqual(exceptParent(await openedAfter(() => undefined)), ['cut']);
    for (const tool of tools) await closed(tool, 'cut');
    for (const tool of tools) {
      const { lacksLogIn, beyondRepairIn } = await tool.status();
      assert.deepEqual([lacksLogIn, beyondRepairIn], [['cut'], ['cut']]);
    }
  });
});

function damagePages(nodeDir: string): void {
  const pages = path.join(nodeDir, 'pages');
  for (const name of readdirSync(pages)) if (name.endsWith('.sst')) rmSync(path.join(pages, name));
}
