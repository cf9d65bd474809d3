/**
 * Trials in which writes of one of three storage nodes fail. All run in this process, on a volume of a few dozen
 * forks, and begin each trial from saved directories. Only the node's own services retry; the trial merely starts it
 * again when it gives up, as its supervisor would.
 */
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import path from 'node:path';
import timers from 'node:timers/promises';
import { isDbError } from '../../src/base/errors.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { DataDirManifest, RelationFork } from '../../src/engine/pages/types.js';
import { WalStreamDecoder } from '../../src/engine/wal/stream.js';
import type { WalRecord } from '../../src/engine/wal/types.js';
import type { StorageConfigInput } from '../../src/storage/config.js';
import { openSourceCluster } from '../../src/storage/import/import.js';
import type { StorageNode } from '../../src/storage/node/node.js';
import { FailingWrites, type Failure } from '../helpers/failing-writes.js';
import { MiniWriter, TestVolume } from './volume.js';
import { createNode } from '../helpers/create-node.js';

export const IDS = ['n1', 'n2', 'n3'];
/** The node whose writes fail. */
export const VICTIM = 'n3';
/** The relation file of the table that lasts. */
export const ACCOUNT = 16384;

/** Blocks that are read at a time, and the length of a stripe. */
export const RUN = 8;

const WORKLOAD = [
  `CREATE TABLE account (id int, name char(200));
   INSERT INTO account SELECT i, md5(i::text) FROM generate_series(1, 600) i`,
  `CREATE TABLE wide WITH (fillfactor = 10) AS SELECT 'x'::char(900) FROM generate_series(1, 70)`,
  'CREATE DATABASE other TEMPLATE postgres STRATEGY file_copy',
  `UPDATE account SET name = 'x' WHERE id % 2 = 0`,
  'DROP DATABASE other',
  'DROP TABLE wide',
  'DELETE FROM account WHERE id % 3 = 0',
];
const SETTINGS: Partial<StorageConfigInput> = {
  peers: [],
  settled: 1,
  gossip: { intervalMs: 100 },
  disk: { checkMs: 50 },
  branches: { idleMs: 400 },
  ingest: { readBytes: 100_000, batchBytes: 100_000, lingerMs: 5 },
  pages: { memtableBytes: 8 << 20 },
  logFileBytes: 100_000,
  logLevel: process.env['FAILURE'] ? 'info' : 'silent',
};
/** The errors with which a node may refuse a read. */
const REFUSALS = [
  'PAGE_NOT_APPLIED',
  'PAGE_GONE_BY_GC',
  'PAGE_NOT_HERE',
  'PAGE_PARENT_GONE',
  'NODE_STORE_BUSY',
];
/** The nodes' pauses between attempts are this many times shorter. */
const HASTE = 25;
const PATIENCE_MS = 60_000;
const sleep = timers.setTimeout;

/** Saved directories: with the WAL up to `early`, or with all of it. */
type Saved = 'early' | 'late';

export interface Operation {
  /** The victim's directory. The others have all WAL. */
  readonly from: Saved;
  readonly settings?: Partial<StorageConfigInput>;
  /** The writes of the victim's start may fail too. */
  readonly includesStart?: boolean;
  /** Changes the directories before the nodes start. */
  prepare?(): Promise<void> | void;
  /** Runs before any write fails, when the nodes have started. */
  setUp?(): Promise<void> | void;
  begin?(): Promise<void> | void;
  /** Whether it has ended, beyond the node being whole and up to date. May assert what must always hold. */
  isDone?(node: StorageNode, failure: Failure | null): boolean;
  /** Checks more than the pages of the home volume, at the end and after a restart. */
  check?(node: StorageNode): Promise<void> | void;
  /** A page that the operation is to repair. */
  readonly wrongBlock?: number;
}

interface State {
  readonly manifest: DataDirManifest;
  readonly forks: readonly { readonly rel: RelationFork; readonly pages: Buffer }[];
  readonly slruPages: readonly (Buffer | null)[];
}

export class FailingNode {
  /** LSNs in the first INSERT, after it, and at the end. */
  readonly early: Lsn;
  readonly middle: Lsn;
  readonly end: Lsn;
  /** The state of an undisturbed store. */
  private readonly expected = new Map<Lsn, State>();

  private constructor(readonly volume: TestVolume) {
    const { recordEnds, end } = volume.recording;
    this.early = recordEnds[200]!;
    this.middle = recordEnds[Math.floor(recordEnds.length / 2)]!;
    this.end = end;
  }

  static async create(): Promise<FailingNode> {
    const rig = new FailingNode(await TestVolume.create(IDS, WORKLOAD));
    try {
      await rig.importChangedRelations();
      await rig.save('early', rig.early, 1);
      await rig.save('late', rig.end, 2);
      return rig;
    } catch (err) {
      await rig.volume.destroy();
      throw err;
    }
  }

  node(id = VICTIM): StorageNode {
    return this.volume.node(id).daemon!;
  }

  dir(id = VICTIM): string {
    return this.volume.node(id).dir;
  }

  /** Runs the operation to its end, and compares the pages: meanwhile, afterwards, and after a restart. */
  async trial(
    operation: Operation,
    failure: Failure | null,
  ): Promise<Pick<FailingWrites, 'writes' | 'failed'>> {
    for (const id of IDS) {
      rmSync(this.dir(id), { recursive: true, force: true });
      cpSync(this.savedDir(id === VICTIM ? operation.from : 'late', id), this.dir(id), { recursive: true });
    }
    await operation.prepare?.();
    mkdirSync(this.dir(), { recursive: true });
    const writes = new FailingWrites(this.dir());
    const undoHaste = hasten();
    try {
      for (const id of IDS) if (id !== VICTIM) await this.start(id);
      if (!operation.includesStart) await this.start(VICTIM, operation.settings);
      await operation.setUp?.();
      writes.fail(failure);
      await operation.begin?.();
      await this.supervise(operation, failure, writes);
      writes.heal();
      await this.supervise(operation, failure, writes);
      const result = { writes: [...writes.writes], failed: writes.failed };
      await this.check(operation);
      await this.volume.stop(VICTIM);
      await this.start(VICTIM);
      await this.check(operation);
      return result;
    } catch (cause) {
      throw new Error(`${(cause as Error).message}\nfailed: ${writes.failed.join(', ')}`, { cause });
    } finally {
      writes.heal();
      await Promise.all(IDS.map((id) => this.volume.stop(id)));
      undoHaste();
      writes.close();
    }
  }

  /** Compares everything that the store has as of `at` with an undisturbed store. */
  assertSame(pages: PageStore, at: Lsn): void {
    const { manifest, forks, slruPages } = this.expected.get(at)!;
    assert.deepEqual(pages.manifest(at), manifest);
    assert.deepEqual(slruPagesOf(pages, at), slruPages);
    for (const { rel, pages: right } of forks)
      for (const [first, count] of pages.holdings.heldRanges(rel.relNumber, rel.fork, rel.nblocks))
        assert.ok(
          pages.getPages(rel, rel.fork, first, count, at).equals(pagesIn(right, first, count)),
          `relation ${rel.relNumber} fork ${rel.fork} differs in blocks ${first} to ${first + count - 1}`,
        );
  }

  /** All records of the WAL. */
  records(): WalRecord[] {
    const { importLsn: startLsn, systemId, wal } = this.volume.recording;
    const decoder = new WalStreamDecoder({ startLsn, segmentSize: 16 << 20, systemId });
    decoder.push(wal);
    const records: WalRecord[] = [];
    for (let rec = decoder.next(); rec; rec = decoder.next()) records.push(rec);
    return records;
  }

  async until(what: string, condition: () => Promise<boolean> | boolean): Promise<void> {
    for (const deadline = Date.now() + PATIENCE_MS; !(await condition()); await sleep(10))
      if (Date.now() > deadline) {
        const { state, appliedLsn, rebuild, ingestError, storeError, writeError, moves } =
          this.volume.node(VICTIM).daemon?.status() ?? {};
        const status = { state, appliedLsn, rebuild, ingestError, storeError, writeError, moves };
        throw new Error(`not within ${PATIENCE_MS} ms: ${what}: ${JSON.stringify(status)}`);
      }
  }

  private async supervise(
    operation: Operation,
    failure: Failure | null,
    writes: FailingWrites,
  ): Promise<void> {
    let startErrors = 0;
    let readAt = '';
    await this.until('the operation ends', async () => {
      const node = this.volume.node(VICTIM).daemon;
      if (node === null) {
        await this.start(VICTIM, operation.settings).catch((err: unknown) => {
          if (++startErrors > (failure?.times ?? 0)) throw err;
        });
        return false;
      }
      if (await Promise.race([node.failure.catch(() => true), timers.setImmediate(false)])) {
        // A stop that fails ends the process too.
        await this.volume.stop(VICTIM).catch(() => (this.volume.node(VICTIM).daemon = null));
        return false;
      }
      const { pages } = node.home;
      // Answers change only with the store.
      const version = `${writes.writes.length} ${pages.replacements} ${pages.appliedLsn}`;
      if (version !== readAt) this.assertRightOrRefused(pages, operation.wrongBlock);
      readAt = version;
      const isDone = operation.isDone?.(node, failure) ?? true;
      return isDone && this.isWhole(node);
    });
  }

  private isWhole({ home, disk }: StorageNode): boolean {
    if (home.pages.appliedLsn !== this.end || home.needsPeers || disk.full) return false;
    if (home.log.durableEnd !== this.end || home.trouble.refusal !== null) return false;
    // It must have recovered by itself. A write would be counted, and reported to its services.
    return Reflect.get(home.pages, 'isWritable') !== false;
  }

  private async check(operation: Operation): Promise<void> {
    const { pages } = this.node().home;
    this.assertSame(pages, this.end);
    this.assertRightOrRefused(pages);
    pages.sync();
    await operation.check?.(this.node());
  }

  private assertRightOrRefused(pages: PageStore, except?: number): void {
    for (const [at, { forks }] of this.expected) {
      const { rel, pages: right } = forks.find(({ rel: { relNumber } }) => relNumber === ACCOUNT)!;
      for (let first = 0; first < rel.nblocks && at <= pages.appliedLsn; first += RUN)
        try {
          const count = Math.min(RUN, rel.nblocks - first);
          const read = pages.unnoticed(() => pages.getPages(rel, rel.fork, first, count, at));
          const isExcepted = except !== undefined && except >= first && except < first + count;
          assert.ok(
            isExcepted || read.equals(pagesIn(right, first, count)),
            `blocks from ${first} on are wrong at ${at}`,
          );
        } catch (err) {
          if (!isDbError(err) || !REFUSALS.includes(err.code)) throw err;
        }
    }
  }

  private async start(id: string, settings: Partial<StorageConfigInput> = {}): Promise<void> {
    const { configuration } = this.volume;
    const node = await this.volume.start(id, { ...SETTINGS, configuration, ...settings });
    // The pause after a refused write is measured by the clock, which hasten() leaves alone.
    const { disk } = node;
    const refused = disk.refused.bind(disk);
    disk.refused = (err) => {
      refused(err);
      disk['refusedAtMs'] -= 3000 - 3000 / HASTE;
    };
    await node.balancer.stop(); // the tests name the holders
  }

  /** Imports the nodes again, without the catalogs that the WAL does not touch: each would add a write to a rebuild. */
  private async importChangedRelations(): Promise<void> {
    const { root, source, volumeId } = this.volume;
    const changed = new Set(this.records().flatMap(({ blocks }) => blocks.map(({ relNumber }) => relNumber)));
    const data = path.join(root, 'data');
    const isWanted = (file: string): boolean => {
      const relNumber = /\/(?:base\/\d+|global)\/(\d+)(?:_\w+)?$/.exec(file)?.[1];
      return relNumber === undefined || changed.has(Number(relNumber));
    };
    cpSync(source, data, { recursive: true, filter: isWanted });
    for (const nodeId of IDS) {
      rmSync(this.dir(nodeId), { recursive: true });
      await createNode({ dir: this.dir(nodeId), nodeId, volumeId }, await openSourceCluster(data));
    }
  }

  private async save(name: Saved, upTo: Lsn, epoch: number): Promise<void> {
    for (const id of IDS) await this.start(id);
    const writer = new MiniWriter(this.volume, epoch, name, this.volume.configuration);
    for (const id of IDS) await writer.join(id);
    await writer.lead();
    writer.write(upTo);
    await writer.committed(upTo);
    for (const client of writer.clients.values()) await client.waitApplied({ lsn: upTo, timeoutMs: 60_000 });
    writer.close();
    const { pages } = this.node().home;
    for (const at of [this.early, this.middle, this.end])
      if (at <= upTo) this.expected.set(at, stateOf(pages, at));
    await Promise.all(IDS.map((id) => this.volume.stop(id)));
    for (const id of IDS) cpSync(this.dir(id), this.savedDir(name, id), { recursive: true });
  }

  savedDir(name: Saved, id: string): string {
    return path.join(this.volume.root, name, id);
  }
}

/** Removes entries of a directory; all, if none is named. */
export function lose(dir: string, ...names: string[]): void {
  for (const name of names.length > 0 ? names : readdirSync(dir))
    rmSync(path.join(dir, name), { recursive: true });
}

/** Shortens the pauses of node:timers/promises. Returns the function that undoes it. */
function hasten(): () => void {
  timers.setTimeout = (ms = 1, value, options) => sleep(ms / HASTE, value, options);
  syncBuiltinESMExports();
  return () => {
    timers.setTimeout = sleep;
    syncBuiltinESMExports();
  };
}

const pagesIn = (pages: Buffer, first: number, count: number): Buffer =>
  pages.subarray(first * BLCKSZ, (first + count) * BLCKSZ);

function stateOf(store: PageStore, at: Lsn): State {
  const manifest = store.manifest(at);
  const forks = manifest.relations.map((rel) => ({
    rel,
    pages: store.getPages(rel, rel.fork, 0, rel.nblocks, at),
  }));
  return { manifest, forks, slruPages: slruPagesOf(store, at) };
}

function slruPagesOf(store: PageStore, at: Lsn): (Buffer | null)[] {
  return store.parts.facts
    .allSlruPages(at)
    .flatMap(({ slru, ranges }) =>
      ranges.flatMap(([first, last]) =>
        Array.from({ length: last - first + 1 }, (_, i) => store.getSlruPage(slru, first + i, at)),
      ),
    );
}
