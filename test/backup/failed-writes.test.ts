/**
 * Fails each write of an import, a backup and a restore in turn. After the retry, all pages, files and WAL are those
 * of an undisturbed run.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { pino } from 'pino';
import { openCatalog } from '../../src/archive/catalog.js';
import { BASES, PACKS, WALS } from '../../src/archive/format/names.js';
import { prepareVolume } from '../../src/archive/format/volume.js';
import { applyRetention } from '../../src/archive/retention.js';
import type { BackupSettings } from '../../src/archive/settings.js';
import { openStore, storePlace } from '../../src/archive/stores/open.js';
import { surveyBackups } from '../../src/archive/survey.js';
import { buildCluster } from '../../src/cluster/create/create.js';
import { restoreCluster } from '../../src/cluster/create/from-backup/restore.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { isDbError } from '../../src/base/errors.js';
import { LogStore } from '../../src/engine/log/index.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../src/engine/pages/effects/files.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { PageStore } from '../../src/engine/pages/store.js';
import { openWalDirectory } from '../../src/engine/wal/segments.js';
import { WalStreamDecoder } from '../../src/engine/wal/stream.js';
import { Pace } from '../../src/base/time/pace.js';
import { LOG_DIRECTORY, PAGES_DIRECTORY } from '../../src/storage/directories.js';
import { Identity } from '../../src/storage/identity.js';
import { createNodes, openSourceCluster, type SourceCluster } from '../../src/storage/import/import.js';
import { restoreNodes } from '../../src/storage/import/restore-node.js';
import { BackupRun, type RunParts } from '../../src/storage/volume/archive/backup-run.js';
import type { Peers } from '../../src/storage/volume/members/peers.js';
import type { IngestLoop } from '../../src/storage/volume/pages/ingest-loop.js';
import { BaseService } from '../../src/storage/volume/pages/page-service.js';
import { difference, stateOf, type VolumeState } from '../engine/pages/volume-state.js';
import { failEachWrite, FailingWrites, type Failure } from '../helpers/failing-writes.js';
import { TEST_MAJOR } from '../helpers/major.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { THOROUGH } from '../helpers/thorough.js';
import { useDirectory } from '../helpers/fixture.js';
import { createNode } from '../helpers/create-node.js';

const run = promisify(execFile);
const OWNER = { volumeId: 'volume', nodeId: '1' };
const FORM = { timeline: 1, segmentSize: 1024 * 1024 };
const SECRET = Buffer.from('the secret of the volume');
const ATTEMPTS_MAX = 12;
const DAY_MS = 86_400_000;

/** A node whose pages and WAL end at some LSN. */
interface Node {
  readonly pages: PageStore;
  readonly log: LogStore;
}

describe('after a failed write', function () {
  this.timeout(THOROUGH ? 3_600_000 : 120_000);
  const scratch = useDirectory();
  let source: SourceCluster;
  /** The WAL from the start of the import's segment on. */
  let wal: Buffer;
  const nodes: Node[] = [];
  let early: Node, late: Node;
  /** Backups of `early`, with the WAL up to `late`. */
  let backups: string;

  /** Records a table's changes over three segments, with settings files among them. Returns an LSN in the first. */
  async function record(): Promise<Lsn> {
    const settings = { wal_keep_size: '1GB', autovacuum: 'off' };
    await using pg = await startPlainPostgres({ initdbArgs: ['--wal-segsize=1'], settings });
    const value = async (query: string): Promise<string> =>
      String(Object.values((await pg.sql(query))[0]!)[0]);
    await pg.sql('create table t as select i, md5(i::text) as v from generate_series(1, 200) i');
    const table = await value("select pg_relation_filepath('t')");
    await pg.stop();
    const base = scratch.path('pgdata');
    await run('cp', ['-a', pg.dataDir, base]);
    // Each trial reads every page, so only the table stays, and pg_subscription, which a restore reads.
    const stay = [table, 'global/6100'].flatMap((file) => ['!', '-path', `${base}/${file}`]);
    await run('find', [
      `${base}/base`,
      `${base}/global`,
      '-type',
      'f',
      '-name',
      '[0-9]*',
      ...stay,
      '-delete',
    ]);
    source = await openSourceCluster(base);
    await pg.start();
    const change = async (file: string): Promise<void> => {
      const message = encodeFileMessage(SECRET, file, Buffer.from(`# newer ${file}\n`)).toString('hex');
      await pg.sql(
        `update t set v = md5(v); select pg_logical_emit_message(false, '${FILE_MESSAGE_PREFIX}', '\\x${message}'::bytea)`,
      );
    };
    await change('pg_ident.conf');
    const middle = lsn(Number(await value("select pg_current_wal_insert_lsn() - '0/0'")));
    for (const file of ['pg_hba.conf', 'postgresql.auto.conf']) {
      await pg.sql('select pg_switch_wal()');
      await change(file);
    }
    await pg.stop();
    const { lsn: end } = await openSourceCluster(pg.dataDir);
    const directory = await openWalDirectory(pg.dataDir);
    wal = Buffer.alloc(0);
    while (source.log.begin + wal.length < end)
      wal = Buffer.concat([wal, await directory.read(lsn(source.log.begin + wal.length), end)]);
    await directory.close();
    return middle;
  }

  const walOf = (begin: number, end: number): Buffer =>
    wal.subarray(begin - source.log.begin, end - source.log.begin);

  async function openNode(dir: string, owner: typeof OWNER): Promise<Node> {
    const pages = await PageStore.open(path.join(dir, PAGES_DIRECTORY));
    return { pages, log: await LogStore.open(path.join(dir, LOG_DIRECTORY), owner) };
  }

  async function nodeUpTo(name: string, end: number): Promise<Node> {
    const dir = scratch.path(name);
    await createNode({ dir, ...OWNER }, source);
    const node = await openNode(dir, OWNER);
    nodes.push(node);
    const decoder = new WalStreamDecoder({ startLsn: source.lsn, segmentSize: FORM.segmentSize });
    decoder.push(walOf(source.lsn, end));
    const records = [];
    for (let rec = decoder.next(); rec; rec = decoder.next()) records.push(rec);
    new Ingester(node.pages, { secret: SECRET }).ingestBatch(records);
    node.log.append(source.lsn, walOf(source.lsn, node.pages.appliedLsn));
    await node.log.sync();
    return node;
  }

  /** Checks the pages, files and WAL of a new node as of `at`. A restored one has begun a timeline after that. */
  async function assertNode(dir: string, owner: typeof OWNER, at: Lsn, expected: VolumeState): Promise<void> {
    const { pages, log } = await openNode(dir, owner);
    try {
      assert.equal(difference(expected, stateOf(pages, at)), null);
      assert.ok((await log.readAsync(log.startLsn, at)).equals(walOf(log.startLsn, at)));
      assert.equal(log.durableEnd, pages.appliedLsn);
      if (pages.appliedLsn > at) assert.ok(pages.newestFile('pg_wal/00000002.history'));
      Identity.open(dir, owner)!.close();
    } finally {
      await pages.close();
      await log.close();
    }
  }

  /** Runs `trial` in a directory of its own, in which writes fail as given. */
  async function disturbed(
    failure: Failure | null,
    trial: (dir: string, disk: FailingWrites) => Promise<void>,
  ): Promise<Pick<FailingWrites, 'writes' | 'failed'>> {
    const dir = await fs.mkdtemp(scratch.path('trial-'));
    await fs.chmod(dir, 0o711);
    const disk = new FailingWrites(dir);
    try {
      disk.fail(failure);
      await trial(dir, disk);
      return { writes: disk.writes, failed: disk.failed };
    } finally {
      disk.close();
      await fs.rm(dir, { recursive: true, force: true });
    }
  }

  /** Repeats `work` as long as its failures are ours. */
  async function retried<T>(disk: Pick<FailingWrites, 'failed'>, work: () => Promise<T>): Promise<T> {
    for (;;) {
      const before = disk.failed.length;
      try {
        return await work();
      } catch (err) {
        if (disk.failed.length === before) throw err;
      }
    }
  }

  /** Creates a cluster as a user would, who empties the directory only if the command could not. */
  async function create(root: string, disk: FailingWrites, command: () => Promise<unknown>): Promise<void> {
    try {
      await retried(disk, command);
    } catch (err) {
      const isLeft = isDbError(err, 'CLUSTER_NOT_EMPTY') || isDbError(err, 'CLUSTER_BUSY');
      if (!isLeft || disk.failed.length < 2) throw err;
      disk.heal();
      await fs.rm(root, { recursive: true });
      await command();
    }
  }

  /** `synced`: what must have been synced, besides the nodes' files. */
  async function assertCluster(
    root: string,
    disk: FailingWrites,
    at: Lsn,
    expected: VolumeState,
    synced: readonly string[],
  ): Promise<void> {
    for (const file of synced) assert.ok(disk.writes.includes(`fsync ${file}`), `${file} was not synced`);
    disk.close();
    const { volume, storageNodes } = Cluster.use(root, ({ manifest: { volume, storageNodes } }) => ({
      volume,
      storageNodes,
    }));
    for (const { id, dir } of storageNodes)
      await assertNode(dir, { volumeId: volume.volumeId, nodeId: id }, at, expected);
  }

  /**
   * Runs a node's backups until the WAL is archived, and a base backup is done if one is due. `isRestarted`: after
   * each failure a new run begins, which knows only what the destination shows.
   */
  async function backUp(
    { pages, log }: Node,
    dir: string,
    { baseAfterMs = 0, isRestarted = false },
    disk: Pick<FailingWrites, 'failed'> = { failed: [] },
  ): Promise<void> {
    const place = storePlace(`file://${dir}`);
    const facts = {
      ...FORM,
      volumeId: OWNER.volumeId,
      systemIdentifier: source.control.systemIdentifier,
      superuser: 'postgres',
    };
    await retried(disk, () => prepareVolume(openStore(place), facts, { encrypt: false, passphrase: null }));
    const parts: RunParts = {
      ...OWNER,
      log,
      pages,
      base: new BaseService(pages, { waitApplied: async () => undefined } as unknown as IngestLoop, 0),
      pace: new Pace(),
      peers: () => ({ connected: [] }) as unknown as Peers,
      copies: () => undefined,
      committedLsn: () => pages.appliedLsn,
      newestLsn: async () => pages.appliedLsn,
      catchUp: () => Promise.resolve(),
      committedAt: async () => 0,
      lease: () => undefined,
      leaseMs: DAY_MS,
      fileSecret: () => SECRET,
      owner: () => ({ id: 'cluster', secretFile: scratch.path('secret') }),
    };
    let backup: BackupRun | null = null;
    for (let version = 1; version <= ATTEMPTS_MAX; version++) {
      const settings: BackupSettings = {
        version,
        place,
        key: null,
        form: FORM,
        schedule: null,
        retentionMs: DAY_MS,
        maxLagBytes: null,
        baseEvery: 'auto',
        baseAfterMs,
      };
      const before = disk.failed.length;
      try {
        backup ??= await BackupRun.begin(parts, settings, pino({ level: 'silent' }));
        backup.adopt(settings); // ends the pause after a failure
        await backup.round();
        await backup['tending'];
        if (backup.problem !== null) throw new Error(backup.problem);
        if (backup.found?.base && backup.archivedLsn === pages.appliedLsn) return await backup.end();
      } catch (err) {
        if (disk.failed.length === before) throw err;
        if (isRestarted) backup = (await backup?.end()) ?? null;
      }
    }
    assert.fail('the backups do not catch up');
  }

  before(async () => {
    early = await nodeUpTo('early', await record());
    late = await nodeUpTo('late', source.log.begin + wal.length);
    backups = await fs.mkdtemp(scratch.path('backups-'));
    for (const node of [early, late]) await backUp(node, backups, {});
  });
  after(async () => {
    for (const { pages, log } of nodes) await Promise.all([pages.close(), log.close()]);
  });

  it('an import is complete and durable', async () => {
    const expected = stateOf(early.pages, source.lsn);
    await failEachWrite({ samples: 8 }, (failure) =>
      disturbed(failure, async (dir, disk) => {
        const root = path.join(dir, 'c');
        await create(root, disk, () =>
          buildCluster({ root, port: 5432, storageNodes: 1, tls: 'own', major: TEST_MAJOR }, async () => ({
            superuser: 'postgres',
            fileSecret: null,
            open: async () => ({
              systemIdentifier: source.control.systemIdentifier,
              slots: [],
              what: 'importing',
              fill: (wanted) => createNodes(wanted, source),
            }),
          })),
        );
        await assertCluster(root, disk, source.lsn, expected, [
          'c/tls/ca.key.new',
          'c/tls',
          'c/secret',
          'c',
          '.',
        ]);
      }),
    );
  });

  const restoreWith = async (failure: Failure | null): ReturnType<typeof disturbed> =>
    disturbed(failure, async (dir, disk) => {
      const root = path.join(dir, 'c');
      const catalog = await openCatalog(`file://${backups}`, null);
      await create(root, disk, () =>
        restoreCluster({
          root,
          port: 5432,
          storageNodes: 2,
          catalog,
          target: { kind: 'latest' },
          isTrial: true,
        }),
      );
      const { appliedLsn } = late.pages;
      await assertCluster(root, disk, appliedLsn, stateOf(late.pages, appliedLsn), []);
    });

  it('a restore has all pages', () => failEachWrite({ samples: 6 }, restoreWith));

  it('a restore has the settings files of a batch that was written again', async () => {
    const only = /^rocksdb-write/;
    const { writes } = await restoreWith({ nth: Infinity, times: 1, code: 'ENOSPC', only });
    // The last batch begins the timeline, and the WAL is in those before it.
    for (let nth = writes.length; nth > writes.length - 3; nth--)
      await restoreWith({ nth, times: 1, code: 'ENOSPC', only });
  });

  /** Archives WAL, takes two base backups, and removes the first. */
  const backUpWith = async (failure: Failure | null): ReturnType<typeof disturbed> =>
    disturbed(failure, async (dir, disk) => {
      const isRestarted = failure?.isApplied === true;
      await backUp(early, dir, { isRestarted }, disk);
      assertDurable(disk.writes, failure);
      await backUp(late, dir, { isRestarted, baseAfterMs: Date.now() }, disk);
      assertDurable(disk.writes, failure);
      const catalog = await openCatalog(`file://${dir}`, null);
      const { store } = catalog;
      const later = { retentionMs: DAY_MS, now: new Date(Date.now() + 3 * DAY_MS) };
      await retried(disk, () => applyRetention(store, FORM, later));
      disk.close();
      const { whole, broken } = await surveyBackups(store, FORM);
      const { appliedLsn } = late.pages;
      assert.deepEqual(
        [whole.map(({ base, end }) => [base.lsn, end]), broken],
        [[[appliedLsn, appliedLsn]], []],
      );
      const { base } = whole[0]!;
      const others = (await store.names(BASES)).filter((name) => !name.includes(base.id));
      assert.deepEqual([others, await store.names(WALS)], [[], []]);
      assert.ok((await store.names(PACKS)).length <= 2);
      const restored = path.join(dir, 'restored');
      const wanted = { volumeId: OWNER.volumeId, nodes: [{ dir: restored, nodeId: OWNER.nodeId }] };
      await restoreNodes(wanted, { catalog, base, target: { kind: 'latest' } });
      await assertNode(restored, OWNER, appliedLsn, stateOf(late.pages, appliedLsn));
    });

  it('the backups are complete and durable', () => failEachWrite({ samples: 10 }, backUpWith));

  it('a segment whose directory was not synced does not count as archived, also after a restart', async () => {
    const only = /^(rename|fsync) volume\/wals\//;
    const { writes } = await backUpWith({ nth: Infinity, times: 1, code: 'EIO', only });
    const nth = writes.findLastIndex((write) => write.startsWith('rename')) + 2;
    for (const isApplied of [false, true]) await backUpWith({ nth, times: 1, code: 'EIO', only, isApplied });
  });

  it('the WAL archive has all WAL, and marks all settings files', () =>
    failEachWrite({ samples: 4 }, (failure) =>
      disturbed(null, async (dir, disk) => {
        await backUp(early, dir, {});
        disk.fail(failure);
        await backUp(late, dir, { isRestarted: failure?.isApplied === true }, disk);
        disk.close();
        const catalog = await openCatalog(`file://${dir}`, null);
        const { base } = (await surveyBackups(catalog.store, FORM)).whole[0]!;
        const restored = path.join(dir, 'restored');
        const wanted = { volumeId: OWNER.volumeId, nodes: [{ dir: restored, nodeId: OWNER.nodeId }] };
        await restoreNodes(wanted, { catalog, base, target: { kind: 'latest' } });
        await assertNode(restored, OWNER, late.pages.appliedLsn, stateOf(late.pages, late.pages.appliedLsn));
      }),
    ));
});

/**
 * Checks that a power failure now loses no object, and that none was deleted while the one that replaces it could be
 * lost. A failed rename may have taken effect; a failed sync has not.
 */
function assertDurable(writes: readonly string[], failure: Failure | null): void {
  const unsynced = new Set<string>();
  const made = new Set<string>();
  for (const [i, write] of writes.entries()) {
    const [call, file] = write.split(' ') as [string, string];
    const hasFailed = failure !== null && i + 1 >= failure.nth && i + 1 < failure.nth + failure.times;
    if (hasFailed && (call === 'fsync' || !failure.isApplied || i + 1 > failure.nth)) continue;
    if (call === 'fsync') unsynced.delete(file);
    else if (call === 'rename') unsynced.add(path.dirname(file));
    else if (call === 'mkdir')
      for (let dir = file; dir !== '.' && !made.has(dir); dir = path.dirname(dir)) {
        made.add(dir);
        unsynced.add(path.dirname(dir));
      }
    else if (call === 'rm' && !file.includes('.unfinished')) assert.deepEqual([...unsynced], [], write);
  }
  assert.deepEqual([...unsynced], []);
}
