/** Replays archived WAL onto the pages of a base backup, in the page stores of one or more new nodes. */
import { randomBytes } from 'node:crypto';
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import type { BaseManifest } from '../../archive/base/page-index.js';
import type { RestoreTarget } from '../../archive/catalog.js';
import type { ArchivedLog, FileMarkers } from '../../archive/log/log-archive.js';
import { appendRecord, passRecords } from '../../engine/control/append.js';
import { endTimeOf } from '../../engine/control/xact-record.js';
import type { CatalogSource } from '../../engine/copies/catalog.js';
import { fileMessageRecord, inheritedNotice } from '../../engine/copies/inherited.js';
import { appendSwitch, historyFile, nextTimeline, timelineOf } from '../../engine/copies/timeline.js';
import { DbError, isDbError } from '../../base/errors.js';
import { LogClock, newestTime } from '../../engine/log-clock.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../engine/lsn.js';
import { majorOf } from '../../engine/majors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { copiesDatabase, isBareDatabaseDrop } from '../../engine/pages/effects/clusterwide.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { Ingester } from '../../engine/pages/ingest.js';
import { fetching } from '../../engine/pages/rows/unfetched.js';
import type { PageStore } from '../../engine/pages/store.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { ForkNumber, Rmgr, type WalRecord } from '../../engine/wal/types.js';
import { emptiedNames } from '../../engine/copies/unlogged.js';

const XLOG_CHECKPOINT_SHUTDOWN = 0x00;
const RECORDS_AT_ONCE = 500;
const COPY_SLICE_MS = 20;
const COPY_WAIT_MS = 20;

/** Returns an unused timeline, `lowest` or a later one. */
export type ChooseTimeline = (lowest: number) => Promise<number>;

export class Replay {
  reached = false;
  /** The end of the last record that `isMarked` has accepted. */
  lastMarkedLsn = INVALID_LSN;
  /** The replay has ended where the volume was emptied. */
  private isEmptied = false;
  private isAfterShutdown: boolean;
  /** Stands for all stores where only the common part matters. */
  private readonly store: PageStore;
  private readonly ingesters: readonly Ingester[];
  private readonly clock: LogClock;
  private readonly decoder: WalStreamDecoder;
  private readonly secret: Buffer;

  /**
   * A base backup without the cluster's secret cannot verify the files in its WAL. The replay then has a secret of
   * its own, and signs with it the records that a storage node has marked as genuine (`isMarked`).
   */
  constructor(
    private readonly stores: readonly PageStore[],
    base: BaseManifest,
    private readonly target: RestoreTarget,
    private readonly isMarked: FileMarkers['has'] | null,
  ) {
    this.store = stores[0]!;
    const { lastCheckpoint } = base.control;
    this.isAfterShutdown =
      lastCheckpoint?.online === false && lastCheckpoint.lsn === base.control.lastRecordLsn;
    this.clock = new LogClock(base.committedAt);
    this.secret = isMarked ? randomBytes(32) : Buffer.from(base.fileSecret!, 'hex');
    this.ingesters = stores.map((store) => new Ingester(store, { secret: this.secret }));
    const { segmentSize, systemIdentifier, lastRecordLsn } = base.control;
    const { postgresMajor } = majorOf(base.control);
    const systemId = BigInt(systemIdentifier);
    this.decoder = new WalStreamDecoder({
      startLsn: base.lsn,
      segmentSize,
      systemId,
      lastRecordLsn,
      postgresMajor,
    });
  }

  get committedAt(): number {
    return newestTime(this.clock.steps, this.clock.latest, Date.now() * 1000);
  }

  async run(log: ArchivedLog): Promise<void> {
    const { target, decoder } = this;
    if (target.kind === 'lsn' && target.lsn <= this.store.appliedLsn) this.reached = true;
    // WAL beyond the target is not read: it may be damaged.
    const end = target.kind === 'lsn' ? Math.min(target.lsn, log.end) : log.end;
    for await (const bytes of log.replay(decoder.pushedLsn, end)) {
      decoder.push(bytes);
      await this.records();
      if (this.reached || this.isEmptied) break;
    }
    if (target.kind === 'lsn' && target.lsn > log.end)
      throw new DbError('BACKUP_TOO_NEW', `the archived WAL ends at ${formatLsn(log.end)}`);
    if (target.kind === 'latest' || (target.kind === 'lsn' && !this.isEmptied)) this.reached = true;
  }

  /** Makes the WAL that begins a timeline after the last record, as at the end of PostgreSQL's recovery. */
  async nextTimeline(choose: ChooseTimeline): Promise<{ timeline: number; newWal: Buffer }> {
    const at = this.store.appliedLsn;
    const state = structuredClone(this.ingesters[0]!.controlState);
    const own = timelineOf(state, this.store.manifest(at).files);
    const next = nextTimeline(own, own, at);
    const timeline = { ...next, id: await choose(next.id) };
    const history = appendRecord(state, at, fileMessageRecord(this.secret, historyFile(timeline)));
    const checkpoint = appendSwitch(state, history.endLsn, timeline.id, Math.floor(Date.now() / 1000));
    return { timeline: timeline.id, newWal: Buffer.concat([history.bytes, checkpoint.bytes]) };
  }

  /** Ends the replay with WAL from nextTimeline(), which another replay may have signed. */
  beginTimeline(newWal: Buffer): void {
    const state = structuredClone(this.ingesters[0]!.controlState);
    this.ingest(passRecords(state, this.store.appliedLsn, newWal).map((rec) => signed(rec, this.secret)));
    for (const store of this.stores) store.sync();
  }

  /** The lines about what the first start disables; null if these stores lack pages of the catalogs. */
  async notice(): Promise<string[] | null> {
    const at = this.store.appliedLsn;
    const { files, relmaps, relations } = this.store.manifest(at);
    const state = this.ingesters[0]!.controlState;
    try {
      const catalogs = this.catalogs(relmaps, at);
      const emptied = (): Promise<string[]> => emptiedNames(catalogs, relations, null, state);
      return await inheritedNotice({ catalogs, files, state, emptied });
    } catch (err) {
      if (isDbError(err, 'PAGE_NOT_HERE')) return null;
      throw err;
    }
  }

  private catalogs(relmaps: CatalogSource['relmaps'], at: Lsn): CatalogSource {
    const { store, stores } = this;
    const fork = ForkNumber.main;
    return {
      relmaps,
      pages: (rel) =>
        fetching(() =>
          Array.from({ length: store.relationSize(rel, fork, at) ?? 0 }, (_, blkno) => {
            const holder = stores.find(({ holdings }) => holdings.holds(rel.relNumber, fork, blkno)) ?? store;
            return holder.getPage({ ...rel, fork, blkno }, at);
          }),
        ),
      xactPage: async (pageno) => store.getSlruPage('xact', pageno, at) ?? Buffer.alloc(BLCKSZ),
    };
  }

  private async records(): Promise<void> {
    let batch: WalRecord[] = [];
    for (let rec = this.decoder.next(); rec; rec = this.decoder.next()) {
      if (this.isBeyond(rec)) {
        this.reached = true;
        break;
      }
      // Up to release 0.5, a kept state was emptied while its WAL was still archived. PostgreSQL writes such a record
      // too, when it moves a database, but only after a commit.
      this.isEmptied = this.isAfterShutdown && isBareDatabaseDrop(rec);
      if (this.isEmptied) break;
      this.isAfterShutdown = rec.rmid === Rmgr.XLOG && (rec.info & 0xf0) === XLOG_CHECKPOINT_SHUTDOWN;
      if (copiesDatabase(rec)) {
        this.ingest(batch);
        batch = [];
        for (const ingester of this.ingesters) await copyDatabase(ingester, rec);
      } else batch.push(this.signedIfMarked(rec));
      if (batch.length < RECORDS_AT_ONCE) continue;
      this.ingest(batch);
      batch = [];
      await turn();
    }
    this.ingest(batch);
  }

  private ingest(records: readonly WalRecord[]): void {
    for (const ingester of this.ingesters) ingester.ingestBatch(records);
  }

  private signedIfMarked(rec: WalRecord): WalRecord {
    if (rec.rmid !== Rmgr.LogicalMessage || !this.isMarked?.(rec.endLsn)) return rec;
    this.lastMarkedLsn = rec.endLsn;
    return signed(rec, this.secret);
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
}

async function copyDatabase(ingester: Ingester, rec: WalRecord): Promise<void> {
  const copy = ingester.copyAhead(rec);
  while (copy && !copy.done) {
    const begun = performance.now();
    copy.step(() => performance.now() - begun >= COPY_SLICE_MS);
    await copy.lacks?.fetch();
    await (copy.mustWait ? sleep(COPY_WAIT_MS) : turn());
  }
  ingester.put([rec]);
  ingester.write();
}

/** Offsets in a LogicalMessage's own header: the sizes of its prefix and of its content. */
const PREFIX_SIZE_AT = 8;
const CONTENT_SIZE_AT = 16;
const HEADER = 24;

/**
 * Signs the record of a file with `secret`. Any other record is returned unchanged. The signature is in the record's
 * bytes too, because ingest decodes those again after a failed write.
 */
function signed(rec: WalRecord, secret: Buffer): WalRecord {
  if (rec.rmid !== Rmgr.LogicalMessage) return rec;
  const { mainData } = rec;
  const contentAt = HEADER + Number(mainData.readBigUInt64LE(PREFIX_SIZE_AT));
  if (mainData.toString('latin1', HEADER, contentAt) !== `${FILE_MESSAGE_PREFIX}\0`) return rec;
  const payload = mainData.subarray(contentAt, contentAt + Number(mainData.readBigUInt64LE(CONTENT_SIZE_AT)));
  const headEnd = payload.indexOf('\n');
  const { name } = JSON.parse(payload.toString('utf8', 0, headEnd)) as { name: string };
  const content = encodeFileMessage(secret, name, payload.subarray(headEnd + 1));
  // The record keeps its length: a header that was written with more characters begins with spaces instead.
  const raw = Buffer.from(rec.raw);
  const mainAt = raw.length - mainData.length;
  const payloadEnd = mainAt + contentAt + payload.length;
  raw.fill(' ', mainAt + contentAt, payloadEnd);
  content.copy(raw, payloadEnd - content.length);
  return { ...rec, raw, mainData: raw.subarray(mainAt) };
}
