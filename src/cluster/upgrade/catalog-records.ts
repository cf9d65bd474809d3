/**
 * Turns the result of pg_upgrade into WAL records for the volume: they drop the old catalogs, and create the new ones
 * from page images. Replay stamps these pages with the volume's own LSNs.
 */
import { promises as fs, statSync } from 'node:fs';
import path from 'node:path';
import type { NewRecord } from '../../engine/control/append.js';
import { parseOrigins, type ControlFile, type ControlState } from '../../engine/control/index.js';
import { ABORT_DROPS, encodeAbort, postgresNow, XactOp } from '../../engine/control/xact-record.js';
import { XLOG_FPI } from '../../engine/copies/subscriptions.js';
import { DbError } from '../../base/errors.js';
import { RELSEG_SIZE } from '../../engine/page/constants.js';
import {
  SLRU_DIRECTORY,
  SLRU_PAGES_PER_SEGMENT,
  slruPageOf,
  slruSegmentPath,
  XACTS_PER_PAGE,
} from '../../engine/page/slru.js';
import { FIRST_NORMAL_XID, nextXidPast, xidOf } from '../../engine/page/xid.js';
import { databaseDrop } from '../../engine/pages/effects/clusterwide.js';
import { XactStatus } from '../../engine/pages/effects/slru.js';
import { slruImagesRecord, slruRemovalRecord } from '../../engine/pages/effects/slru-images.js';
import type { DatabaseEntry, DataDirManifest } from '../../engine/pages/types.js';
import { BKPIMAGE_APPLY, XLR_SPECIAL_REL_UPDATE } from '../../engine/wal/format.js';
import { relationPath } from '../../engine/wal/relation-path.js';
import { ForkNumber, Rmgr, type RelFileLocator } from '../../engine/wal/types.js';
import { splitPages } from '../../engine/copies/catalog.js';
import {
  exists,
  findDirectories,
  readOptional,
  relationsIn,
  type RelationFiles,
} from '../../storage/import/import-source.js';
import { newDir, oldDir, type Workspace } from './pg-upgrade.js';

const Op = {
  zeroPage: 0x00,
  createFile: 0x10,
  createDatabase: 0x10,
  updateMap: 0x00,
  setOrigin: 0x00,
  dropOrigin: 0x10,
};
/** As many as one record can refer to. */
const IMAGES_PER_RECORD = 32;

/** The volume before the upgrade. */
export interface OldVolume {
  readonly state: ControlState;
  readonly manifest: DataDirManifest;
}

/** `control`: that of the new directory. Throws UPGRADE_FAILED, before the first record, if the result cannot be used. */
export async function* catalogRecords(
  space: Workspace,
  { state, manifest }: OldVolume,
  control: ControlFile,
): AsyncGenerator<NewRecord> {
  const dataDir = newDir(space);
  const isCarriedOver = keptRelations(space, manifest);
  const [before, after] = [state.checkpoint, control.checkpoint];
  // The number 0 is skipped.
  if ((after.nextMulti || 1) !== (before.nextMulti || 1) || after.nextXid < before.nextXid)
    throw unusable('its transaction counters do not continue those of the volume');
  const { directories } = await findDirectories(dataDir, space.to);
  const databases: DatabaseEntry[] = [];
  for (const place of directories)
    if (place.dbOid !== 0 && (await exists(path.join(dataDir, place.dir, 'PG_VERSION'))))
      databases.push(place);

  yield* transactions(dataDir, state, after.nextXid);
  const dropped = new Map(
    manifest.relations.filter((rel) => !isCarriedOver(rel)).map((rel) => [keyOf(rel), rel]),
  );
  const mainData = encodeAbort(postgresNow(), [...dropped.values()]);
  yield { rmid: Rmgr.Transaction, info: XactOp.abort | ABORT_DROPS, xid: usableXid(after.nextXid), mainData };
  // pg_upgrade keeps the OIDs of all databases but template0.
  for (const { dbOid, spcOid } of without(manifest.databases, databases))
    yield { rmid: Rmgr.Database, xid: 0, ...databaseDrop(dbOid, [spcOid]) };
  for (const { dbOid, spcOid } of without(databases, manifest.databases))
    yield record(Rmgr.Database, Op.createDatabase, words(dbOid, spcOid));
  for (const { dir, spcOid, dbOid } of directories) {
    for (const fork of await relationsIn(dataDir, dir)) {
      const rel = { spcOid, dbOid, relNumber: fork.relNumber };
      if (!isCarriedOver(rel)) yield* images(rel, fork);
    }
    const map = await readOptional(path.join(dataDir, dir, 'pg_filenode.map'));
    if (map) yield record(Rmgr.RelMap, Op.updateMap, words(dbOid, spcOid, map.length), map);
  }
  yield* origins(dataDir, manifest);
  if (space.from.hasWideMultiOffsets !== space.to.hasWideMultiOffsets) yield* multixacts(dataDir);
}

/**
 * A relation stays if pg_upgrade has linked its file. That file is empty, so nothing may have been written to it.
 * PostgreSQL 19 also links pg_largeobject_metadata. Its pg_dump reads that, so it was exported, and is stored like any catalog.
 */
function keptRelations(space: Workspace, { relations }: DataDirManifest): (rel: RelFileLocator) => boolean {
  const expected = new Set(space.survey.databases.flatMap(({ dataFiles }) => dataFiles));
  const catalogs = new Set(space.survey.databases.flatMap(({ catalogFiles }) => catalogFiles));
  const kept = new Set<string>();
  for (const rel of relations) {
    const name = relationPath(rel, ForkNumber.main, space.from);
    if (catalogs.has(name)) continue;
    const old = statSync(path.join(oldDir(space), name), { throwIfNoEntry: false });
    const now = statSync(path.join(newDir(space), relationPath(rel, ForkNumber.main, space.to)), {
      throwIfNoEntry: false,
    });
    const isLinked = old !== undefined && old.ino === now?.ino;
    if (isLinked !== expected.has(name))
      throw unusable(`it has ${isLinked ? '' : 'not '}taken over the file ${name}`);
    if (isLinked && old.size > 0) throw unusable(`it has written to the file ${name}`);
    if (isLinked) kept.add(keyOf(rel));
  }
  return (rel) => kept.has(keyOf(rel));
}

/** Commits the transactions that pg_upgrade has committed, and prepares the status pages up to that of `next`. */
async function* transactions(dataDir: string, state: ControlState, next: number): AsyncGenerator<NewRecord> {
  const segments = new Map<string, Buffer>();
  const time = Buffer.alloc(8);
  time.writeBigInt64LE(postgresNow());
  const slrus = [
    ['xact', Rmgr.CLOG],
    ['commit_ts', Rmgr.CommitTs],
  ] as const;
  for (let full = state.checkpoint.nextXid; full <= next; full = nextXidPast(full, usableXid(full))) {
    const xid = usableXid(full);
    for (const [slru, rmid] of slrus.slice(0, state.parameters.trackCommitTimestamp ? 2 : 1)) {
      const pageno = slruPageOf(slru, xid, state);
      if (xid === FIRST_NORMAL_XID || pageno !== slruPageOf(slru, xid - 1, state))
        yield record(rmid, Op.zeroPage, words(pageno, 0));
    }
    if (full === next) return;
    const file = path.join(dataDir, slruSegmentPath('xact', slruPageOf('xact', xid, state), state));
    if (!segments.has(file)) segments.set(file, await fs.readFile(file));
    const entry = xid % (XACTS_PER_PAGE * SLRU_PAGES_PER_SEGMENT);
    const isCommitted =
      ((segments.get(file)![entry >> 2]! >> (2 * (entry & 3))) & 3) === XactStatus.committed;
    yield { rmid: Rmgr.Transaction, info: isCommitted ? XactOp.commit : XactOp.abort, xid, mainData: time };
  }
}

async function* images(rel: RelFileLocator, { fork, files }: RelationFiles): AsyncGenerator<NewRecord> {
  yield record(
    Rmgr.Storage,
    Op.createFile | XLR_SPECIAL_REL_UPDATE,
    words(rel.spcOid, rel.dbOid, rel.relNumber, fork),
  );
  for (const [segment, file] of files.entries()) {
    const pages = splitPages(await fs.readFile(file));
    for (let first = 0; first < pages.length; first += IMAGES_PER_RECORD) {
      const blocks = pages.slice(first, first + IMAGES_PER_RECORD).map((image, id) => {
        const blkno = segment * RELSEG_SIZE + first + id;
        return { ...rel, id, fork, blkno, image, imageInfo: BKPIMAGE_APPLY };
      });
      yield { ...record(Rmgr.XLOG, XLOG_FPI), blocks };
    }
  }
}

/** pg_upgrade has converted both SLRUs, and renumbered the members. The change of the version has their counters. */
async function* multixacts(dataDir: string): AsyncGenerator<NewRecord> {
  for (const slru of ['multixact_offsets', 'multixact_members'] as const) {
    yield slruRemovalRecord(slru);
    const dir = path.join(dataDir, SLRU_DIRECTORY[slru]);
    for (const name of (await fs.readdir(dir)).sort()) {
      const pages = await fs.readFile(path.join(dir, name));
      if (pages.length > 0)
        yield slruImagesRecord(slru, Number.parseInt(name, 16) * SLRU_PAGES_PER_SEGMENT, pages);
    }
  }
}

/** pg_upgrade gives replication origins new IDs. */
async function* origins(dataDir: string, manifest: DataDirManifest): AsyncGenerator<NewRecord> {
  for (const { id } of manifest.origins)
    yield record(Rmgr.ReplicationOrigin, Op.dropOrigin, words(id).subarray(0, 2));
  const file = await readOptional(path.join(dataDir, 'pg_logical', 'replorigin_checkpoint'));
  for (const { id, remoteLsn } of file ? parseOrigins(file) : []) {
    const data = Buffer.alloc(16);
    data.writeBigUInt64LE(BigInt(remoteLsn));
    data.writeUInt16LE(id, 8);
    yield record(Rmgr.ReplicationOrigin, Op.setOrigin, data);
  }
}

function usableXid(full: number): number {
  return Math.max(xidOf(full), FIRST_NORMAL_XID);
}

function without(all: readonly DatabaseEntry[], others: readonly DatabaseEntry[]): DatabaseEntry[] {
  return all.filter(
    ({ dbOid, spcOid }) => dbOid !== 0 && !others.some((one) => one.dbOid === dbOid && one.spcOid === spcOid),
  );
}

function keyOf({ spcOid, dbOid, relNumber }: RelFileLocator): string {
  return `${spcOid}/${dbOid}/${relNumber}`;
}

function record(rmid: number, info: number, ...parts: Buffer[]): NewRecord {
  return { rmid, info, xid: 0, mainData: Buffer.concat(parts) };
}

function words(...values: number[]): Buffer {
  return Buffer.from(Uint32Array.from(values).buffer);
}

function unusable(why: string): DbError {
  return new DbError('UPGRADE_FAILED', `the result of pg_upgrade cannot be used: ${why}`, {
    reaction: 'bug',
    hint: 'Nothing was changed. Move the data by pg_dump or logical replication instead (docs/migrate/MOVING.md).',
  });
}
