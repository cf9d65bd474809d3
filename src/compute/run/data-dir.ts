/** Builds a data directory from storage: a few real files, and a list of databases. */
import { appendFileSync, truncateSync } from 'node:fs';
import path from 'node:path';
import {
  absentSlruPages,
  encodeOrigins,
  encodeTwoPhaseFile,
  sealRelmap,
  twoPhaseFileName,
  withFakeLsn,
  type ControlState,
} from '../../engine/control/index.js';
import { isLaterHistory } from '../../engine/copies/timeline.js';
import { DbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { majorOf, type OfMajorVersion } from '../../engine/majors.js';
import { SLRU_PAGES_PER_SEGMENT, slruSegmentPath, type SlruName } from '../../engine/page/slru.js';
import { ForkCursor, PACKED_FORK } from '../../engine/pages/rows/packed-forks.js';
import type { DatabaseEntry, DataDirFrame, PackedManifest, RelationFork } from '../../engine/pages/types.js';
import { databaseDir, GLOBAL_TABLESPACE, tablespaceVersionDir } from '../../engine/wal/relation-path.js';
import { historyFileName } from '../../engine/wal/segments.js';
import { SUBDIRS, type RunDirs } from '../dirs.js';
import { STATISTICS_FILE } from '../files/volume-files.js';
import {
  DatabaseDirectories,
  SHARED_DIRECTORY,
  type DatabaseDirectoriesOptions,
} from '../pagein/database-directories.js';
import { LocalFiles, RemoteFiles } from '../pagein/files.js';
import type { PgInstall } from '../../postgres/install.js';
import { readUnchanged, type Position } from '../nodes/unchanged.js';
import type { RunContext } from './context.js';

/** Bytes of a WAL segment file, from its start; the rest of the file is zeros. */
export interface WalSegment {
  readonly name: string;
  readonly parts: readonly Buffer[];
}

/** Everything in a data directory except its relations, its pages and pg_control. */
export interface FrameInput {
  manifest: DataDirFrame;
  state: ControlState;
  /** The WAL segments up to the start checkpoint's end. */
  walSegments: readonly WalSegment[];
  /** Cumulative statistics are valid only at the LSN of the clean stop that wrote them. */
  keepStatistics: boolean;
}

export interface SynthesisInput extends FrameInput {
  dirs: Pick<RunDirs, 'data' | 'maps'>;
  install: PgInstall;
  /** The 8192 bytes of global/pg_control. */
  controlFile: Buffer;
  relations: DatabaseDirectoriesOptions['relations'];
  readFork: DatabaseDirectoriesOptions['readFork'];
  kept?: DatabaseDirectoriesOptions['kept'];
  unlogged?: DatabaseDirectoriesOptions['unlogged'];
}

/**
 * Writes a PostgreSQL data directory as of the manifest's LSN, as if after a clean shutdown. Databases are
 * only listed: the returned object creates their directories on first use. Likewise the page-in library
 * creates a relation's file on first use, as a sparse file with a map that says its blocks are in storage.
 * Nothing is synced, because it is all a cache. Throws CLUSTER_WRONG_POSTGRES.
 */
export async function synthesizeDataDir(input: SynthesisInput): Promise<DatabaseDirectories> {
  const { dirs, install, manifest, relations, readFork, kept, unlogged } = input;
  const { postgresMajor } = majorOf(input.state);
  if (Number.parseInt(install.version, 10) !== postgresMajor)
    throw new DbError(
      'CLUSTER_WRONG_POSTGRES',
      `the volume belongs to PostgreSQL ${postgresMajor}, but this compute runs ${install.version}`,
      {
        hint: `Restart the compute. If it has a configuration file of its own, set "postgresMajor" there to ${postgresMajor}.`,
      },
    );
  const owner = install.runAs;
  const writer = new DataDirFiles(dirs.data, owner);
  writeFrame(writer, input);
  const remote = new RemoteFiles(dirs.data, dirs.maps, owner);
  for (const { path: file, pages } of slruFiles(input)) remote.create(file, pages, { hasStamps: true });
  const { databases, relmaps } = manifest;
  const directories = new DatabaseDirectories({
    postgresMajor,
    dataDir: dirs.data,
    mapsDir: dirs.maps,
    owner,
    databases,
    relmaps,
    relations,
    readFork,
    kept,
    unlogged,
  });
  await directories.make(SHARED_DIRECTORY);
  const { controlFile } = input;
  writer.write('global/pg_control', unlogged ? withFakeLsn(controlFile, unlogged.fakeLsn) : controlFile);
  return directories;
}

/** Writes everything except the databases: prepared transactions, the volume's files, and the initial WAL. */
export function writeFrame(writer: DataDirFiles, input: FrameInput): void {
  const { manifest } = input;
  writer.mkdir('.');
  for (const dir of SUBDIRS) writer.mkdir(dir);
  writer.write('PG_VERSION', versionFile(input.state));
  for (const oid of manifest.tablespaces) {
    writer.mkdir(`pg_tblspc/${oid}`);
    writer.mkdir(`pg_tblspc/${oid}/${tablespaceVersionDir(input.state)}`);
  }
  for (const { fullXid, data } of manifest.twoPhase)
    writer.write(`pg_twophase/${twoPhaseFileName(fullXid)}`, encodeTwoPhaseFile(data));
  writer.write('pg_logical/replorigin_checkpoint', encodeOrigins(manifest.origins));
  for (const { name, content } of manifest.files) {
    if (isLaterHistory(name, input.state.checkpoint.thisTimeLineId)) continue;
    if (name !== STATISTICS_FILE || input.keepStatistics) writer.write(name, content);
  }
  writeHistory(writer, input);
  for (const segment of input.walSegments) writer.wal(segment, input.state.segmentSize);
}

/**
 * Like pg_basebackup, a walreceiver asks for the history of any timeline but the first, unless it has the
 * file. So a history file that was not imported with the cluster is created without entries, which tells
 * PostgreSQL, correctly, that there is no WAL of earlier timelines.
 */
function writeHistory(writer: DataDirFiles, { manifest, state }: FrameInput): void {
  const timeline = state.checkpoint.thisTimeLineId;
  const name = `pg_wal/${historyFileName(timeline)}`;
  if (timeline > 1 && !manifest.files.some((file) => file.name === name))
    writer.write(name, '# The log of earlier timelines is not kept.\n');
}

/** A segment file of an SLRU, of which the first `pages` pages exist. */
export interface SlruFile {
  readonly path: string;
  readonly slru: SlruName;
  readonly firstPage: number;
  readonly pages: number;
}

/**
 * SLRU segment files, each as long as its last page. Pages that PostgreSQL reads at a clean start must exist
 * even if nothing was ever logged for them: storage serves those as zeros.
 */
export function slruFiles({ manifest, state }: Pick<FrameInput, 'manifest' | 'state'>): SlruFile[] {
  const exists = (slru: SlruName, pageno: number): boolean =>
    manifest.slrus.some(
      (s) => s.slru === slru && s.ranges.some(([first, last]) => first <= pageno && pageno <= last),
    );
  const ends = new Map<string, { slru: SlruName; last: number }>();
  const cover = (slru: SlruName, pageno: number): void => {
    const path = slruSegmentPath(slru, pageno, state);
    const known = ends.get(path);
    if (!known || known.last < pageno) ends.set(path, { slru, last: pageno });
  };
  for (const { slru, ranges } of manifest.slrus) {
    for (const [first, last] of ranges) {
      for (let page = first; page <= last; page += SLRU_PAGES_PER_SEGMENT - (page % SLRU_PAGES_PER_SEGMENT)) {
        cover(slru, Math.min(last, page - (page % SLRU_PAGES_PER_SEGMENT) + SLRU_PAGES_PER_SEGMENT - 1));
      }
    }
  }
  for (const { slru, pageno } of absentSlruPages(state, exists)) cover(slru, pageno);
  return [...ends].map(([path, { slru, last }]) => {
    const pages = (last % SLRU_PAGES_PER_SEGMENT) + 1;
    return { path, slru, firstPage: last + 1 - pages, pages };
  });
}

/** Returns a test for the forks of unlogged relations, which are those with one of these init forks. */
export function unloggedAmong(inits: readonly RelationFork[]): (fork: RelationFork) => boolean {
  const name = (r: RelationFork): string => `${r.spcOid}/${r.dbOid}/${r.relNumber}`;
  const unlogged = new Set(inits.map(name));
  const numbers = new Set(inits.map((r) => r.relNumber));
  return (fork) => numbers.has(fork.relNumber) && unlogged.has(name(fork));
}

/** Writes the directories of all databases, for a data directory that does not create them on demand. */
export function writeDatabases(
  writer: DataDirFiles,
  { databases, relmaps }: Pick<DataDirFrame, 'databases' | 'relmaps'>,
  of: OfMajorVersion,
): void {
  for (const { spcOid, dbOid } of databases) {
    const dir = databaseDir(spcOid, dbOid, of);
    if (dir !== SHARED_DIRECTORY) writer.write(`${dir}/PG_VERSION`, versionFile(of));
  }
  for (const map of relmaps) {
    const file = `${databaseDir(map.spcOid, map.dbOid, of)}/pg_filenode.map`;
    writer.write(file, sealRelmap(map.data, file));
  }
}

function versionFile(of: OfMajorVersion): string {
  return `${majorOf(of).postgresMajor}\n`;
}

export class DataDirFiles extends LocalFiles {
  files = 0;

  override write(relPath: string, content: Buffer | string): void {
    super.write(relPath, content);
    this.files++;
  }

  wal({ name, parts }: WalSegment, segmentSize: number): void {
    const file = path.join(this.root, 'pg_wal', name);
    this.write(`pg_wal/${name}`, '');
    for (const part of parts) appendFileSync(file, part);
    truncateSync(file, segmentSize);
  }
}

/** Everything in a data directory except the relations, which are listed per database on its first use. */
export interface VolumeContents {
  /** `databases` lists each database's directory in every tablespace, and the shared one. */
  readonly frame: DataDirFrame;
  /** Packed forks of one database in one tablespace. */
  relations(place: DatabaseEntry): Promise<Buffer>;
}

type Context = Pick<RunContext, 'reader'>;

const SHARED: DatabaseEntry = { spcOid: GLOBAL_TABLESPACE, dbOid: 0 };

/** Throws NODE_NONE_READABLE. */
export async function readContents(
  context: Context,
  lsn: Lsn,
  position: Position | null = null,
): Promise<VolumeContents> {
  const { reader } = context;
  const frame = await reader.read('the list of databases', (node) => node.dataDirFrame({ lsn }));
  // Only the full list of relations shows which tablespaces a database has files in. Tablespaces are rare.
  if (frame.tablespaces.length > 0) return contentsOf(await readAll(context, lsn));
  return {
    frame: { ...frame, databases: distinct([SHARED, ...frame.databases]) },
    relations: (place) =>
      readUnchanged(lsn, position, (at) =>
        reader.read('the relations of a database', (node) => node.relations({ ...place, lsn: at })),
      ),
  };
}

/** Reads the manifest with all relations, of which there may be 100,000s. Throws NODE_NONE_READABLE. */
export function readAll({ reader }: Context, lsn: Lsn): Promise<PackedManifest> {
  return reader.read('the list of relations', (node) => node.packedManifest({ lsn }));
}

/** Builds the contents from a manifest that has already been read. */
export function contentsOf(manifest: PackedManifest): VolumeContents {
  const { relations, databases } = manifest;
  const places: DatabaseEntry[] = [];
  for (const fork = new ForkCursor(relations); fork.next();) {
    const { spcOid, dbOid } = fork;
    const last = places.at(-1);
    if (last?.spcOid !== spcOid || last.dbOid !== dbOid) places.push({ spcOid, dbOid });
  }
  return {
    frame: { ...manifest, databases: distinct([SHARED, ...databases, ...places]) },
    relations: (place) => Promise.resolve(among(relations, place)),
  };
}

function distinct(places: readonly DatabaseEntry[]): DatabaseEntry[] {
  return [...new Map(places.map(({ spcOid, dbOid }) => [`${spcOid}/${dbOid}`, { spcOid, dbOid }])).values()];
}

/** Finds the forks of one database and tablespace. They are adjacent, because the list is sorted by those. */
function among(packed: Buffer, { spcOid, dbOid }: DatabaseEntry): Buffer {
  const from = (spc: number, db: number): number => {
    let [low, high] = [0, packed.length / PACKED_FORK];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const at = middle * PACKED_FORK;
      const order = packed.readUInt32LE(at) - spc || packed.readUInt32LE(at + 4) - db;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return low * PACKED_FORK;
  };
  return packed.subarray(from(spcOid, dbOid), from(spcOid, dbOid + 1));
}
