/** A node whose pages have gone back replays its WAL, also on a full disk. If that WAL is lost, it is repaired. */
import assert from 'node:assert/strict';
import {
  appendFileSync,
  cpSync,
  promises,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { FRAME_MAGIC_BYTES } from '../../src/engine/log/format.js';
import type { Lsn } from '../../src/engine/lsn.js';
import type { StorageConfigInput } from '../../src/storage/config.js';
import type { StorageNode } from '../../src/storage/node/node.js';
import { compareWithFiles } from '../engine/redo/support/files.js';
import { eventually } from '../helpers/cluster.js';
import { MiniWriter, TestVolume } from './volume.js';

const IDS = ['n1', 'n2', 'n3'];
const WORKLOAD = [
  'CREATE TABLE account AS SELECT i AS id, md5(i::text) AS name FROM generate_series(1, 3000) i',
  'SELECT pg_switch_wal()',
  `UPDATE account SET name = 'x' WHERE id < 1000`,
];
const LAST_SEGMENT = 0x2000000 as Lsn;
const FILES = { logFileBytes: 50_000 };
/** Removes old WAL as fast as it can. */
const FORGETFUL: Partial<StorageConfigInput> = {
  ...FILES,
  retention: { timeMs: 1, bytes: 1, leaseMs: 5000, peerMs: 1 },
  vacuum: { enabled: true, intervalMs: 50 },
};

describe('storage: a node whose pages have gone back', function () {
  this.timeout(300_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  let end: Lsn;
  /** Copies of the third node's directory: before any WAL, and with all of it. */
  const saved = (name: 'early' | 'late'): string => path.join(volume.root, name);
  const third = (...names: string[]): string => path.join(volume.node('n3').dir, ...names);

  before(async () => {
    volume = await TestVolume.create(IDS, WORKLOAD);
    ({ end } = volume.recording);
    cpSync(third(), saved('early'), { recursive: true });
    for (const id of IDS) await volume.start(id, id === 'n3' ? FILES : FORGETFUL);
    writer = new MiniWriter(volume, 1, 'first');
    for (const id of IDS) await writer.join(id);
    await writer.lead();
    const steps = volume.recording.recordEnds.filter((_, i) => i % 500 === 499);
    for (const at of [...steps, end]) {
      writer.write(at);
      await writer.committed(at);
      await eventually('all nodes have applied it', () => {
        writer.heartbeat();
        return IDS.every((id) => volume.node(id).daemon!.status().appliedLsn >= at);
      });
    }
    await volume.stop('n3');
    cpSync(third(), saved('late'), { recursive: true });
    await eventually('the peers have removed the first segment', () =>
      ['n1', 'n2'].every((id) => volume.node(id).daemon!.status().logStart > steps[3]!),
    );
  });
  after(async () => {
    writer?.close();
    await volume?.destroy();
  });
  beforeEach(async () => {
    await volume.stop('n3');
    rmSync(third(), { recursive: true });
    cpSync(saved('late'), third(), { recursive: true });
  });

  function setPagesBack(): void {
    rmSync(third('pages'), { recursive: true });
    cpSync(path.join(saved('early'), 'pages'), third('pages'), { recursive: true });
  }

  /** Damages a file with records of the first segment. */
  function damageLog(): void {
    const names = readdirSync(third('log')).filter((name) => name.endsWith('.log'));
    const file = third('log', names.sort()[2]!);
    const bytes = readFileSync(file);
    writeFileSync(file, bytes.fill('x', bytes.length >> 1, (bytes.length >> 1) + 4));
  }

  async function assertRightPages(): Promise<void> {
    const client = await volume.client('n3');
    await client.waitApplied({ lsn: end, timeoutMs: 60_000 });
    const { files, relations } = volume.recording;
    const { differences } = compareWithFiles(
      await volume.pagesOf(client, end),
      files,
      relations,
      new Map(),
      [],
    );
    assert.deepEqual(differences, []);
  }

  async function votesAgain(node: StorageNode): Promise<void> {
    await eventually('it has a new WAL', () => node.status().logStart > volume.recording.importLsn);
    await votes(node);
  }

  async function votes(node: StorageNode): Promise<void> {
    await eventually('it votes', async () => {
      if (!writer.clients.has('n3') || !writer.core.progress('n3').started) await writer.join('n3');
      writer.heartbeat();
      const { voter, rebuild, damaged } = node.status();
      return voter && rebuild === null && damaged.length === 0;
    });
  }

  it('builds them again on a full disk, without a flush', async () => {
    setPagesBack();
    const node = await volume.start('n3', { ...FILES, disk: { reserveBytes: 2 ** 52 } });
    await assertRightPages();
    assert.equal(node.status().state, 'disk-full');
    assert.equal(node.home.pages.flushed.appliedLsn, volume.recording.importLsn);
  });

  it('gets the pages of a peer, and keeps its vote, if its WAL begins after them', async () => {
    const before = await volume.start('n3', FORGETFUL);
    await eventually('it has removed old WAL', () => before.status().logStart > volume.recording.importLsn);
    await volume.stop('n3');
    setPagesBack();
    const node = await volume.start('n3', FILES);
    await eventually('the rebuild', () => {
      const { voter, rebuild, appliedLsn } = node.status();
      assert.ok(voter);
      return rebuild === null && appliedLsn === end;
    });
    await assertRightPages();
  });

  it('gets the pages of a peer if that WAL is damaged, and its peers have removed it', async () => {
    setPagesBack();
    damageLog();
    await votesAgain(await volume.start('n3', FILES));
    await assertRightPages();
  });

  /** Removes all WAL files but the newest. `hasRecord`: false for a WAL of an earlier release. */
  function keepNewestFileOf(id: string, hasRecord = true): void {
    const log = path.join(volume.node(id).dir, 'log');
    const names = readdirSync(log).sort();
    const newest = names.findLast((name) => name.endsWith('.log'));
    for (const name of names)
      if (name.endsWith('.log') ? name !== newest : !hasRecord) rmSync(path.join(log, name));
  }

  async function hasLastSegment(node: StorageNode): Promise<void> {
    await eventually('it has its last segment, and votes', () => {
      const { voter, logStart, damaged, lacksLogIn } = node.status();
      return voter && logStart <= LAST_SEGMENT && damaged.length === 0 && !lacksLogIn;
    });
    const { wal, importLsn } = volume.recording;
    assert.ok(node.home.log.read(LAST_SEGMENT, end).equals(wal.subarray(LAST_SEGMENT - importLsn)));
    await assertRightPages();
  }

  for (const hasRecord of [true, false])
    it(`fetches its first WAL files again, ${hasRecord ? 'as far as the peers keep them' : 'also if an earlier release wrote them'}`, async () => {
      keepNewestFileOf('n3', hasRecord);
      const node = await volume.start('n3', FILES);
      await hasLastSegment(node);
      assert.equal(node.status().metrics['rebuildBytes'], 0);
      await volume.stop('n3');
      const { damaged, logStart } = (await volume.start('n3', FILES)).status();
      assert.deepEqual([damaged, logStart], [[], node.home.log.startLsn]);
    });

  it('notices that WAL files are removed while it runs, the newest too', async () => {
    const node = await volume.start('n3', FILES);
    for (let round = 0; round < 2; round++) {
      const { healedBytes } = node.status().catchUp;
      for (const name of readdirSync(third('log'))) rmSync(third('log', name));
      await eventually('it fetches them', () => node.status().catchUp.healedBytes > healedBytes);
      await hasLastSegment(node);
    }
    await volume.stop('n3');
    await hasLastSegment(await volume.start('n3', FILES));
  });

  it('gives up its vote if a WAL file is gone that it began after it last saved its position', async () => {
    const { generation } = (await volume.start('n3', FILES)).status();
    await volume.stop('n3');
    const last = readdirSync(third('log')).find((name) => name.startsWith('last.'))!;
    renameSync(third('log', last), third('log', 'last.0000000000001000'));
    const node = await volume.start('n3', FILES);
    await eventually('it has registered a new disk', () => node.status().generation > generation);
    await votes(node);
  });

  it('keeps its pages if they no longer need the damaged WAL', async () => {
    damageLog();
    const node = await volume.start('n3', FILES);
    await votesAgain(node);
    assert.equal(node.status().metrics['rebuildBytes'], 0);
    await assertRightPages();
  });

  it('votes at once with garbage after its WAL, and after asking its peers if that begins like a frame', async () => {
    const append = (garbage: Buffer): void => {
      const newest = readdirSync(third('log'))
        .sort()
        .findLast((name) => name.endsWith('.log'))!;
      appendFileSync(third('log', newest), garbage);
    };
    append(Buffer.concat([FRAME_MAGIC_BYTES, Buffer.alloc(512, 'x')]));
    const node = await volume.start('n3', FILES);
    assert.equal(node.status().learnerReason, 'damaged-log');
    await eventually('it votes', () => node.status().voter);
    await volume.stop('n3');
    append(Buffer.alloc(512, 'x'));
    assert.ok((await volume.start('n3', FILES)).status().voter);
  });

  // These tests come last, because they leave the peers damaged.
  describe('and whose peers have lost the beginning of the last segment', () => {
    /** Its peers must be down, or have the same loss. */
    async function startWithLoss(id: string): Promise<void> {
      keepNewestFileOf(id, false);
      assert.ok((await volume.start(id, FILES)).status().logStart > LAST_SEGMENT);
      await writer.join(id);
      writer.heartbeat();
    }

    function startWiped(): Promise<StorageNode> {
      for (const name of readdirSync(third())) rmSync(third(name), { recursive: true });
      return volume.start('n3', FILES);
    }

    it('is rebuilt from such a peer, and gets the rest from one that has all of it', async () => {
      for (const id of ['n1', 'n2']) await volume.stop(id);
      await startWithLoss('n1');
      const node = await startWiped();
      await eventually('it has the same loss', () => node.status().lacksLogIn !== undefined);
      await volume.start('n2', FILES);
      await writer.join('n2');
      await votesAgain(node);
      await hasLastSegment(node);
      assert.equal(node.status().logStart, LAST_SEGMENT);
      await eventually('so does that peer', () => !volume.node('n1').daemon!.status().lacksLogIn);
    });

    it('is rebuilt, and reports the same loss, if no peer has it', async () => {
      for (const id of ['n1', 'n2']) await volume.stop(id);
      // The newest file of the first has what it has fetched.
      await volume
        .start('n1', FILES)
        .then(({ home: { log } }) => (log.setHistory(log.endLsn, log.history), log.sync()));
      await volume.stop('n1');
      for (const id of ['n1', 'n2']) await startWithLoss(id);
      const node = await startWiped();
      await votesAgain(node);
      assert.deepEqual(node.status().lacksLogIn, [node.status().volumeId]);
      await eventually('it says that no node has it', () => node.status().beyondRepairIn !== undefined);
      await assertRightPages();
    });
  });
});

describe('storage: nodes that have dropped lost WAL while the only peer with it was away', function () {
  this.timeout(300_000);
  const OPTIONS = { ...FILES, branches: { idleMs: 400 }, vacuum: { enabled: true, intervalMs: 50 } };
  let volume: TestVolume;
  after(() => volume?.destroy());

  it('fetch it when that peer returns, also in a closed branch', async () => {
    volume = await TestVolume.create(IDS, WORKLOAD);
    const { configuration, recording } = volume;
    const { importLsn, recordEnds, end } = recording;
    for (const id of IDS) {
      await volume.start(id, OPTIONS);
      const tool = await volume.client(id);
      await tool.makeBranch({ volumeId: 'dev', at: importLsn, configuration });
      tool.close();
    }
    const node = (id: string): StorageNode => volume.node(id).daemon!;
    const writer = new MiniWriter(volume.branch('dev'), 1, 'first', configuration);
    for (const id of IDS) await writer.join(id);
    await writer.lead();
    for (const at of [recordEnds.find((one) => one > LAST_SEGMENT)!, end]) {
      writer.write(at);
      await writer.committed(at);
    }
    await eventually('all nodes have applied it', () => {
      writer.heartbeat();
      return IDS.every((id) => node(id).volumes.find('dev')!.pages.appliedLsn === end);
    });
    writer.close();
    const start = node('n3').volumes.find('dev')!.log.startLsn;
    for (const id of IDS) await volume.stop(id);
    const losers = ['n1', 'n2'];
    for (const id of losers) {
      rmSync(path.join(volume.node(id).dir, 'branches', 'dev', 'log', '00000001.log'));
      await volume.start(id, OPTIONS);
    }
    await eventually('they have closed the branch without that WAL', () =>
      losers.every((id) => !node(id).volumes.find('dev') && node(id).branches.find('dev')!.row.lacksOldLog),
    );
    // The peer returns while their routine checks list the branch's files, and find them unchanged.
    const { promise: returned, resolve: onReturned } = Promise.withResolvers<void>();
    const { readdir } = promises;
    const unlisted = new Set(losers.map((id) => path.join(volume.node(id).dir, 'branches', 'dev')));
    promises.readdir = (async (...args: Parameters<typeof readdir>) => {
      if (unlisted.delete(String(args[0]))) await returned;
      return readdir(...args);
    }) as typeof readdir;
    try {
      await eventually('they list the files', () => unlisted.size === 0);
      // With the short idle time, it could close the branch before the others have connected.
      await volume.start('n3', { ...OPTIONS, branches: { idleMs: 60_000 } });
      await eventually('they have noticed', () =>
        losers.every((id) => node(id).branches.find('dev')!.files === 'changed'),
      );
    } finally {
      promises.readdir = readdir;
      onReturned();
    }
    for (const id of losers) {
      const { volumes, branches } = node(id);
      await eventually(
        `${id} has it again`,
        () => volumes.find('dev')?.log.startLsn === start || !branches.find('dev')!.row.lacksOldLog,
      );
      assert.equal(await volumes.with('dev', ({ log }) => log.startLsn), start);
    }
  });
});
