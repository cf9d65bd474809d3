/**
 * Database directories, which are created when PostgreSQL first uses them, so that a start lists only the
 * databases and not their relations. The page-in library requests a directory that it finds on the list
 * (preload/files/databases.c), and the page agent forwards the request here.
 *
 * Nothing in a directory can have changed before that, because every change goes through its files. So it is
 * always created as of the data directory's LSN.
 */
import { closeSync, openSync, renameSync, rmSync, writeSync } from 'node:fs';
import path from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { cached } from '../../base/cached.js';
import { sealRelmap } from '../../engine/control/index.js';
import { hasContents, type StoredUnlogged } from '../../engine/copies/unlogged-file.js';
import { DbError } from '../../base/errors.js';
import { majorOf, type OfMajorVersion } from '../../engine/majors.js';
import { RELSEG_SIZE } from '../../engine/page/constants.js';
import type { DatabaseEntry, RelationFork, RelmapEntry } from '../../engine/pages/types.js';
import { databaseDir, relationPath, segmentPath } from '../../engine/wal/relation-path.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { firstFiles } from './first-reads.js';
import { createRelation, LateFiles, LocalFiles, RemoteFiles, type FileOwner } from './files.js';

/**
 * See databases.c: magic, number of directories, tablespace and database of each (u32, little-endian), and a
 * byte for the state of each.
 */
const MAGIC = 0x4450414f;
const HEAD_BYTES = 8;
const PLACE_BYTES = 8;
const DONE = 1;
const LIST = 'databases';
/** The staging area for an incomplete directory, in the maps directory. */
const UNFINISHED = 'new';
/** The longest time without yielding to the event loop, which must send this compute's heartbeats. */
const TURN_MS = 5;

/** The directory that all databases share. */
export const SHARED_DIRECTORY = 'global';

/** The files that an earlier run has left (warm/adoption.ts). Both methods throw the file system's error. */
export interface KeptFiles {
  /** Moves a file of a main fork below `dataDir` with this length, if it has one that can be used. */
  adopt(file: string, nblocks: number, dataDir: string): boolean;
  /** Does that for a file on the list of a directory that exists. */
  adoptListed(file: string): void;
}

export interface DatabaseDirectoriesOptions extends OfMajorVersion {
  readonly kept?: KeptFiles | null | undefined;
  readonly dataDir: string;
  readonly mapsDir: string;
  readonly owner: FileOwner | null;
  readonly databases: readonly DatabaseEntry[];
  readonly relmaps: readonly RelmapEntry[];
  /** Packed forks of one database in one tablespace. */
  readonly relations: (place: DatabaseEntry) => Promise<Buffer>;
  /** Absent or null: unlogged relations begin empty. */
  readonly unlogged?: StoredUnlogged | null | undefined;
  /** Reads whole init forks of unlogged relations (a page or none each). */
  readonly readFork: (fork: RelationFork) => Promise<Buffer>;
}

export class DatabaseDirectories {
  private readonly places: readonly DatabaseEntry[];
  /** By the directory's path below the data directory: its number on the list. */
  private readonly numbers: ReadonlyMap<string, number>;
  private readonly made = new Map<string, Promise<void>>();

  /** Writes the list, and creates no directory yet. */
  constructor(private readonly options: DatabaseDirectoriesOptions) {
    const order = (a: DatabaseEntry, b: DatabaseEntry): number => a.spcOid - b.spcOid || a.dbOid - b.dbOid;
    this.places = [...options.databases].sort(order);
    this.numbers = new Map(
      this.places.map(({ spcOid, dbOid }, i) => [databaseDir(spcOid, dbOid, options), i]),
    );
    const list = Buffer.alloc(HEAD_BYTES + (PLACE_BYTES + 1) * this.places.length);
    list.writeUInt32LE(MAGIC, 0);
    list.writeUInt32LE(this.places.length, 4);
    this.places.forEach(({ spcOid, dbOid }, i) => {
      list.writeUInt32LE(spcOid, HEAD_BYTES + PLACE_BYTES * i);
      list.writeUInt32LE(dbOid, HEAD_BYTES + PLACE_BYTES * i + 4);
    });
    new LocalFiles(options.mapsDir, options.owner).write(LIST, list);
  }

  get count(): number {
    return this.places.length;
  }

  /** The paths of all directories on the list. */
  get names(): Iterable<string> {
    return this.numbers.keys();
  }

  /**
   * Returns once the directory exists, even if an earlier request is creating it. The library may also name a
   * file in one, which is then adopted if possible. Throws
   * COMPUTE_AGENT_REQUEST, NODE_NONE_READABLE, and file system errors.
   */
  make(directory: string): Promise<void> {
    const number = this.numbers.get(directory);
    const parent = path.dirname(directory);
    if (number === undefined && this.numbers.has(parent) && /\/\d+$/.test(directory))
      return this.make(parent).then(() => this.options.kept?.adoptListed(directory));
    if (number === undefined)
      return Promise.reject(new DbError('COMPUTE_AGENT_REQUEST', `not a database directory: "${directory}"`));
    return cached(this.made, directory, () =>
      this.makeNow(directory, this.places[number]!, number).catch((err: unknown) => {
        this.made.delete(directory);
        throw err;
      }),
    );
  }

  /**
   * Creates the directories of these files while PostgreSQL is still starting. One that fails now is
   * requested again when it is needed.
   */
  makeAhead(files: readonly string[]): void {
    for (const directory of new Set(files.map((file) => path.dirname(file))))
      if (this.numbers.has(directory)) this.make(directory).catch(() => undefined);
  }

  private async makeNow(directory: string, place: DatabaseEntry, number: number): Promise<void> {
    const { dataDir, mapsDir, owner, relmaps } = this.options;
    const hasUnlogged = hasContents(this.options.unlogged ?? null, place);
    const { late, atOnce } = await firstFiles(await this.options.relations(place), hasUnlogged);
    const unfinished = path.join(mapsDir, UNFINISHED);
    // Removes the leftovers of an attempt that a disk error ended.
    for (const left of [UNFINISHED, '', 'late'])
      rmSync(path.join(mapsDir, left, directory), { recursive: true, force: true });
    const local = new LocalFiles(unfinished, owner);
    local.mkdir(directory);
    if (this.options.kept) new LocalFiles(mapsDir, owner).mkdir(directory);
    // Only the main directory of a database has one, and not those in other tablespaces.
    const map = relmaps.find(({ spcOid, dbOid }) => spcOid === place.spcOid && dbOid === place.dbOid);
    if (map) {
      const file = `${directory}/pg_filenode.map`;
      local.write(file, sealRelmap(map.data, file));
      if (directory !== SHARED_DIRECTORY)
        local.write(`${directory}/PG_VERSION`, `${majorOf(this.options).postgresMajor}\n`);
    }
    const made = await this.makeFiles(atOnce, new RemoteFiles(unfinished, mapsDir, owner));
    LateFiles.create(new LocalFiles(mapsDir, owner), directory, late, made);
    renameSync(path.join(unfinished, directory), path.join(dataDir, directory));
    this.markDone(number);
  }

  /**
   * Returns the forks that it has made. An unlogged relation without a main fork starts empty, with a copy of its init
   * fork. One that has a main fork is read from storage: the WAL does not show whether an earlier run's file is current.
   */
  private async makeFiles(forks: readonly RelationFork[], remote: RemoteFiles): Promise<RelationFork[]> {
    const numbersWith = (wanted: number): Set<number> =>
      new Set(forks.filter(({ fork }) => fork === wanted).map(({ relNumber }) => relNumber));
    const [unlogged, withMain] = [numbersWith(ForkNumber.init), numbersWith(ForkNumber.main)];
    const made = [...forks];
    let since = performance.now();
    for (const fork of forks) {
      if (fork.fork === ForkNumber.main && !unlogged.has(fork.relNumber))
        await this.makeSegments(fork, remote);
      else createRelation(remote, fork, this.options);
      if (fork.fork === ForkNumber.init && !withMain.has(fork.relNumber)) {
        remote.createChanged(
          relationPath(fork, ForkNumber.main, this.options),
          fork.nblocks === 0 ? Buffer.alloc(0) : await this.options.readFork(fork),
        );
        made.push({ ...fork, fork: ForkNumber.main });
      }
      if (performance.now() - since < TURN_MS) continue;
      await turn();
      since = performance.now();
    }
    return made;
  }

  /** Adopts or creates each segment of a main fork. */
  private async makeSegments(fork: RelationFork, remote: RemoteFiles): Promise<void> {
    const { kept, mapsDir } = this.options;
    for (let first = 0; first < fork.nblocks; first += RELSEG_SIZE) {
      const file = segmentPath(relationPath(fork, ForkNumber.main, this.options), first / RELSEG_SIZE);
      const nblocks = Math.min(fork.nblocks - first, RELSEG_SIZE);
      if (!kept?.adopt(file, nblocks, path.join(mapsDir, UNFINISHED)))
        remote.create(file, nblocks, { hasStamps: true });
      else await turn(); // it has read 2 MiB of stamps
    }
  }

  /** Marks the directory as done in the list. From now on it exists like any other, or has been removed. */
  private markDone(number: number): void {
    const fd = openSync(path.join(this.options.mapsDir, LIST), 'r+');
    try {
      writeSync(fd, Buffer.of(DONE), 0, 1, HEAD_BYTES + PLACE_BYTES * this.places.length + number);
    } finally {
      closeSync(fd);
    }
  }
}
