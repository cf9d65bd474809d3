/**
 * Creates a new storage node from backups: the pages of a base backup, then the archived WAL up to the
 * target. The result is like a node that has lost all later writes and begun a timeline, and a compute starts
 * on it as after a crash.
 */
import { randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { ArchivedLog, FileMarkers } from '../../archive/log/log-archive.js';
import { BaseReader } from '../../archive/base/base-reader.js';
import { logBegin, type BaseManifest } from '../../archive/base/page-index.js';
import type { Catalog, RestoreTarget } from '../../archive/catalog.js';
import { endTimeOf } from '../../engine/control/xact-record.js';
import { appendRecord, passRecords } from '../../engine/control/append.js';
import type { CatalogSource } from '../../engine/copies/catalog.js';
import { fileMessageRecord, inheritedNotice } from '../../engine/copies/inherited.js';
import { appendSwitch, historyFile, nextTimeline, timelineOf } from '../../engine/copies/timeline.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { DbError } from '../../engine/errors.js';
import { LogClock, newestTime } from '../../engine/log-clock.js';
import { LogStore } from '../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import { copiesDatabase } from '../../engine/pages/effects/clusterwide.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { Ingester } from '../../engine/pages/ingest.js';
import { PageStore } from '../../engine/pages/store.js';
import { PageRebuild } from '../../engine/pages/upkeep/rebuild.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { ForkNumber, Rmgr, type WalRecord } from '../../engine/wal/types.js';
import { encodeLogicalMessage } from '../../engine/wal/writer.js';
import { LOG_DIRECTORY, PAGES_DIRECTORY } from '../directories.js';
import { Identity } from '../identity.js';
import { buildDirectory, type ImportProgress } from './import.js';

export interface Restored {
  readonly dir: string;
  /** The LSN of the restored state: the end of a record. */
  readonly lsn: Lsn;
  /** The latest time of a replayed commit, in microseconds since 1970; 0 if there was none. */
  readonly committedAt: number;
  /** False: the WAL ended before the target's time. */
  readonly reached: boolean;
  readonly pages: number;
  /** The end of the archived WAL when it was replayed. */
  readonly logEnd: Lsn;
  /** The timeline that the new volume is on. */
  readonly timeline: number;
  /** Its first WAL, from `lsn` on, which begins that timeline. */
  readonly newWal: Buffer;
  /** The start of the last record before `lsn`. */
  readonly lastRecordLsn: Lsn;
  /** Messages about what its first start disables. */
  readonly notice: readonly string[];
}

export interface NodeBirth {
  readonly dir: string;
  readonly nodeId: string;
  readonly volumeId: string;
}

const PAGES_AT_ONCE = 128;
const RECORDS_AT_ONCE = 500;
const COPY_SLICE_MS = 20;
const COPY_WAIT_MS = 20;

/**
 * Leaves a complete directory or none. Throws the same errors as the catalog's store, PAGE_*, WAL_*,
 * IMPORT_TARGET_EXISTS.
 */
export function restoreNode(
  birth: NodeBirth,
  { catalog, base, target }: { catalog: Catalog; base: BaseManifest; target: RestoreTarget },
  onProgress: (progress: ImportProgress) => void = () => undefined,
): Promise<Restored> {
  return buildDirectory(birth.dir, async (partial) => {
    const store = await PageStore.open(path.join(partial, PAGES_DIRECTORY));
    try {
      const pages = await copyPages(store, await BaseReader.open(catalog.store, base), base, onProgress);
      const log = await ArchivedLog.open(catalog.store, catalog.volume, logBegin(base));
      const files = base.fileSecret === null ? new MarkedFiles(await FileMarkers.open(catalog.store)) : null;
      const replay = new Replay(store, base, target, files);
      await replay.run(log);
      const { appliedLsn: at, lastRecordLsn } = store;
      const restored = {
        dir: birth.dir,
        lsn: at,
        lastRecordLsn,
        committedAt: replay.committedAt,
        reached: replay.reached,
        pages,
        logEnd: log.end,
        ...(await replay.beginTimeline()),
      };
      await finish(partial, birth, log, restored, catalog.volume.segmentSize);
      return restored;
    } finally {
      await store.close();
    }
  });
}

/** Makes another node of the same volume by copying a restored node that has never run. */
export function copyRestored(
  birth: NodeBirth,
  from: Restored,
  { volume, store }: Catalog,
  base: BaseManifest,
): Promise<void> {
  return buildDirectory(birth.dir, async (partial) => {
    const pages = path.join(partial, PAGES_DIRECTORY);
    await fs.cp(path.join(from.dir, PAGES_DIRECTORY), pages, {
      recursive: true,
      mode: fs.constants.COPYFILE_FICLONE,
    });
    for (const name of await fs.readdir(pages)) await syncFile(path.join(pages, name));
    const log = await ArchivedLog.open(store, volume, logBegin(base));
    await finish(partial, birth, log, from, volume.segmentSize);
  });
}

async function copyPages(
  store: PageStore,
  reader: BaseReader,
  base: BaseManifest,
  onProgress: (progress: ImportProgress) => void,
): Promise<number> {
  const rebuild = PageRebuild.begin(store, base.lsn, await reader.rows(), base.control);
  for (const step of rebuild.steps(PAGES_AT_ONCE)) {
    rebuild.put(step, await reader.pages(step));
    onProgress({ pagesDone: rebuild.pagesDone, pagesTotal: rebuild.pagesTotal });
  }
  rebuild.finish();
  return rebuild.pagesTotal;
}

/** The WAL begins with the segment of the last record, because a compute continues in the middle of it. */
async function finish(
  dir: string,
  { nodeId, volumeId }: NodeBirth,
  archived: ArchivedLog,
  { lsn: end, lastRecordLsn, newWal }: Restored,
  segmentSize: number,
): Promise<void> {
  const last = Math.min(lastRecordLsn || end, end);
  const begin = lsn(last - (last % segmentSize));
  const log = await LogStore.create(path.join(dir, LOG_DIRECTORY), { volumeId, nodeId }, begin, [
    { epoch: 0, startLsn: begin },
  ]);
  try {
    for (let at = begin; at < end;) {
      const bytes = (await archived.read(at)).subarray(0, end - at);
      log.append(at, bytes);
      at = lsn(at + bytes.length);
      await log.sync();
    }
    log.append(end, newWal);
    await log.sync();
  } finally {
    await log.close();
  }
  Identity.create(dir, { nodeId, volumeId, importLsn: lsn(end + newWal.length) }, false);
}

/** Replays WAL onto the pages of a base backup, up to the target. */
class Replay {
  reached = false;
  private readonly clock: LogClock;
  private readonly ingester: Ingester;
  private readonly decoder: WalStreamDecoder;
  private readonly secret: Buffer;

  constructor(
    private readonly store: PageStore,
    base: BaseManifest,
    private readonly target: RestoreTarget,
    /** Null: the base backup has the secret that files are signed with. */
    private readonly files: MarkedFiles | null,
  ) {
    this.clock = new LogClock(base.committedAt);
    this.secret = files ? files.secret : Buffer.from(base.fileSecret!, 'hex');
    this.ingester = new Ingester(store, { secret: this.secret });
    const { segmentSize, systemIdentifier, lastRecordLsn } = base.control;
    const systemId = BigInt(systemIdentifier);
    this.decoder = new WalStreamDecoder({ startLsn: base.lsn, segmentSize, systemId, lastRecordLsn });
  }

  get committedAt(): number {
    return newestTime(this.clock.steps, this.clock.latest, Date.now() * 1000);
  }

  async run(log: ArchivedLog): Promise<void> {
    const { target, decoder } = this;
    if (target.kind === 'lsn' && target.lsn <= this.store.appliedLsn) this.reached = true;
    // WAL beyond the target is not read: it may be damaged.
    const end = target.kind === 'lsn' ? Math.min(target.lsn, log.end) : log.end;
    while (!this.reached && decoder.pushedLsn < end) {
      decoder.push(await log.read(decoder.pushedLsn));
      await this.records();
    }
    this.ingester.write();
    if (target.kind === 'lsn' && target.lsn > log.end)
      throw new DbError('BACKUP_TOO_NEW', `the archived WAL ends at ${formatLsn(log.end)}`, {
        reaction: 'usage',
      });
    if (target.kind !== 'time') this.reached = true;
  }

  /** Ends the replay as PostgreSQL ends a recovery: a timeline begins after the last record. */
  async beginTimeline(): Promise<Pick<Restored, 'timeline' | 'newWal' | 'notice'>> {
    const { store, ingester } = this;
    const at = store.appliedLsn;
    const before = ingester.controlState;
    const { files, relmaps } = store.manifest(at);
    const own = timelineOf(before, files);
    const timeline = nextTimeline(own, own, at);
    const state = structuredClone(before);
    const history = appendRecord(state, at, fileMessageRecord(this.secret, historyFile(timeline)));
    const checkpoint = appendSwitch(state, history.endLsn, timeline.id, Math.floor(Date.now() / 1000));
    const newWal = Buffer.concat([history.bytes, checkpoint.bytes]);
    const notice = await inheritedNotice({ catalogs: catalogsIn(store, relmaps, at), files, state });
    ingester.ingestBatch(passRecords(structuredClone(before), at, newWal));
    ingester.write();
    return { timeline: timeline.id, newWal, notice };
  }

  private async records(): Promise<void> {
    let batch: WalRecord[] = [];
    for (let rec = this.decoder.next(); rec; rec = this.decoder.next()) {
      if (this.isBeyond(rec)) {
        this.reached = true;
        break;
      }
      if (copiesDatabase(rec)) {
        this.ingester.ingestBatch(batch);
        batch = [];
        await this.copyDatabase(rec);
      } else batch.push(this.files?.resign(rec) ?? rec);
      if (batch.length < RECORDS_AT_ONCE) continue;
      this.ingester.ingestBatch(batch);
      batch = [];
      await turn();
    }
    this.ingester.ingestBatch(batch);
  }

  /**
   * Follows recovery_target_time and recovery_target_lsn: a record that ends exactly at the target is
   * included.
   */
  private isBeyond(rec: WalRecord): boolean {
    if (this.target.kind === 'lsn' && rec.endLsn > this.target.lsn) return true;
    const time = endTimeOf(rec);
    if (time === null) return false;
    if (this.target.kind === 'time' && BigInt(time) > this.target.micros) return true;
    this.clock.observe(time, rec.startLsn);
    return false;
  }

  private async copyDatabase(rec: WalRecord): Promise<void> {
    const copy = this.ingester.copyAhead(rec);
    while (copy && !copy.done) {
      const begun = performance.now();
      copy.step(() => performance.now() - begun >= COPY_SLICE_MS);
      await (copy.mustWait ? sleep(COPY_WAIT_MS) : turn());
    }
    this.ingester.put([rec]);
    this.ingester.write();
  }
}

function catalogsIn(store: PageStore, relmaps: CatalogSource['relmaps'], at: Lsn): CatalogSource {
  const fork = ForkNumber.main;
  return {
    relmaps,
    pages: async (rel) =>
      Array.from({ length: store.relationSize(rel, fork, at) ?? 0 }, (_, blkno) =>
        Buffer.from(store.getPage({ ...rel, fork, blkno }, at)),
      ),
    xactPage: async (pageno) => store.getSlruPage('xact', pageno, at) ?? Buffer.alloc(BLCKSZ),
  };
}

async function syncFile(file: string): Promise<void> {
  const handle = await fs.open(file, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

// Backups without the cluster's secret cannot verify the files in their WAL. Replay accepts those that a
// storage node has marked as genuine.

/** Offsets in a LogicalMessage's own header: the sizes of its prefix and of its content. */
const PREFIX_SIZE_AT = 8;
const CONTENT_SIZE_AT = 16;
const HEADER = 24;

class MarkedFiles {
  /** A secret for this replay only: ingest accepts just the files that resign() has signed. */
  readonly secret = randomBytes(32);

  constructor(private readonly markers: FileMarkers) {}

  /** Signs the record of a marked file with this secret. Any other record is returned unchanged. */
  resign(rec: WalRecord): WalRecord {
    if (rec.rmid !== Rmgr.LogicalMessage || !this.markers.has(rec.endLsn)) return rec;
    const { mainData } = rec;
    const contentAt = HEADER + Number(mainData.readBigUInt64LE(PREFIX_SIZE_AT));
    if (mainData.toString('latin1', HEADER, contentAt) !== `${FILE_MESSAGE_PREFIX}\0`) return rec;
    const payload = mainData.subarray(
      contentAt,
      contentAt + Number(mainData.readBigUInt64LE(CONTENT_SIZE_AT)),
    );
    const headEnd = payload.indexOf('\n');
    const { name } = JSON.parse(payload.toString('utf8', 0, headEnd)) as { name: string };
    const content = encodeFileMessage(this.secret, name, payload.subarray(headEnd + 1));
    return { ...rec, mainData: encodeLogicalMessage({ prefix: FILE_MESSAGE_PREFIX, content }) };
  }
}
