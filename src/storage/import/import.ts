/**
 * Import of a cleanly stopped PostgreSQL data directory into a storage node: initdb's result, or an
 * existing cluster.
 *
 * All its files are the state at one LSN, the end of the shutdown checkpoint record. They become the initial
 * contents of the page store; the WAL of the node begins with the bytes of the WAL segment that holds the
 * record, up to that LSN, so that the first compute can continue in the middle of the segment.
 *
 * A base backup is imported in the same way, and then brought to its end: see base-backup.ts.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import {
  initialControlState,
  parseOrigins,
  parseRelmap,
  parseTwoPhaseFile,
  parseTwoPhaseFileName,
  type ControlFile,
  type ControlState,
} from '../../engine/control/index.js';
import type { Lsn } from '../../engine/lsn.js';
import { wrongChecksum } from '../../engine/page/checksum.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import {
  SLRU_DIRECTORY,
  SLRU_PAGES_PER_SEGMENT,
  SLRU_SEGMENT_NAME,
  slruMaxPage,
  slruPageOf,
  type SlruName,
} from '../../engine/page/slru.js';
import type { BaseImport } from '../../engine/pages/types.js';
import { shareOf } from '../../engine/placement/placement.js';
import { parseHistoryFileName } from '../../engine/wal/segments.js';
import { unloggedFile } from '../../engine/copies/unlogged-file.js';
import { ForkNumber, type RelFileLocator } from '../../engine/wal/types.js';
import { Identity } from '../identity.js';
import { replayBackup } from './base-backup.js';
import {
  exists,
  list,
  readLog,
  readOptional,
  refusal,
  relationsIn,
  type DatabaseDirectory,
  type RelationFiles,
  type SourceCluster,
} from './import-source.js';
import { buildNodes, withNewLogs, type NewNodes } from './new-nodes.js';

export { openSourceCluster, type SourceCluster } from './import-source.js';

/** Files outside WAL that belong to the volume. */
const VOLUME_FILES = [
  'postgresql.conf',
  'postgresql.auto.conf',
  'pg_hba.conf',
  'pg_ident.conf',
  'pg_stat/pgstat.stat',
] as const;
const READ_BLOCKS = 128;
const ZERO_BLOCK = Buffer.alloc(BLCKSZ);

/** The receiver of the imported state. */
export interface ImportTarget {
  readonly pages: BaseImport;
  /** Without it, unlogged relations begin empty. */
  readonly volumeId?: string;
  /**
   * Contiguous pieces of the initial WAL, from a WAL segment's start up to the import LSN; each buffer may be
   * kept by the target.
   */
  appendLog(begin: Lsn, bytes: Buffer): void | Promise<void>;
}

export interface ImportProgress {
  readonly pagesDone: number;
  readonly pagesTotal: number;
}

export interface ImportResult {
  /** All pages are the state at this LSN; the WAL ends here. */
  readonly lsn: Lsn;
  readonly control: ControlState;
  /** Forks of relations. */
  readonly forks: number;
  /** Pages of relations and SLRUs. */
  readonly pages: number;
  /** Replication slots that were left behind. */
  readonly slots: readonly string[];
}

/**
 * Feeds `cluster` to `target`, reading each file once in pieces of 1 MiB, and finishes the page store's
 * import. Throws IMPORT_BAD_FILE, IMPORT_BAD_CHECKSUM, RELMAP_BAD, TWOPHASE_BAD, ORIGIN_BAD for damaged
 * files, and whatever the target throws; the target must then be discarded.
 */
export async function importCluster(
  cluster: SourceCluster,
  target: ImportTarget,
  onProgress?: (progress: ImportProgress) => void,
): Promise<ImportResult> {
  const { dataDir, control: controlFile, lsn } = cluster;
  const run = new ImportRun(cluster, target.pages, onProgress);
  await run.relations();
  await run.slrus();
  await run.smallFiles();
  await readLog(cluster, (begin, bytes) => target.appendLog(begin, bytes));
  if (await exists(path.join(dataDir, 'postmaster.pid')))
    throw refusal(
      'IMPORT_RUNNING',
      `a server was started in ${dataDir} during the import`,
      'Stop it and start over.',
    );
  const control = cluster.backup
    ? backupControlState(controlFile, lsn, cluster.log.end)
    : initialControlState(controlFile, lsn, run.lastOffsetsPage(controlFile));
  const { volumeId } = target;
  if (volumeId !== undefined && !cluster.backup && run.unlogged.length > 0) {
    const { checkpoint, fakeLsn } = controlFile;
    const { name, content } = unloggedFile({
      volumeId,
      nextXid: checkpoint.nextXid,
      fakeLsn,
      places: run.unlogged,
    });
    target.pages.file(name, content);
  }
  target.pages.finish(control, control.lastRecordLsn);
  return { lsn, control, forks: run.forks, pages: run.pagesDone, slots: cluster.slots };
}

/**
 * The state at a backup's first record, which ends at `at`. The counters of its checkpoint are slightly later ones,
 * as when PostgreSQL recovers the backup.
 */
function backupControlState(file: ControlFile, at: Lsn, end: Lsn): ControlState {
  const state = initialControlState(file, at);
  return {
    ...state,
    lastRecordLsn: file.checkpoint.redo,
    lastCheckpoint: { ...state.lastCheckpoint!, online: true },
    consistentFrom: end,
  };
}

class ImportRun {
  forks = 0;
  pagesDone = 0;
  /** The directories with unlogged relations. */
  readonly unlogged: DatabaseDirectory[] = [];
  private pagesTotal = 0;
  private readonly offsetsPages = new Set<number>();
  private readonly buffer = Buffer.allocUnsafe(READ_BLOCKS * BLCKSZ);

  constructor(
    private readonly cluster: SourceCluster,
    private readonly pages: BaseImport,
    private readonly onProgress: ((progress: ImportProgress) => void) | undefined,
  ) {}

  async relations(): Promise<void> {
    const { dataDir, directories, tablespaces } = this.cluster;
    for (const oid of tablespaces) this.pages.tablespace(oid);
    const found: [DatabaseDirectory, RelationFiles[]][] = [];
    for (const directory of directories) {
      const relations = await relationsIn(dataDir, directory.dir, this.cluster.backup !== undefined);
      for (const relation of relations) this.pagesTotal += relation.nblocks;
      found.push([directory, relations]);
      if (relations.some(({ fork }) => fork === ForkNumber.init)) this.unlogged.push(directory);
    }
    for (const [directory, relations] of found) {
      await this.directory(directory);
      for (const relation of relations) await this.relation(directory, relation);
    }
  }

  /**
   * Only a database's own directory has PG_VERSION; elsewhere it would keep its tablespace from being
   * dropped.
   */
  private async directory({ dir, spcOid, dbOid }: DatabaseDirectory): Promise<void> {
    const at = path.join(this.cluster.dataDir, dir);
    if (dbOid !== 0 && (await exists(path.join(at, 'PG_VERSION')))) this.pages.database(dbOid, spcOid);
    const map = await readOptional(path.join(at, 'pg_filenode.map'));
    if (map === null) return;
    parseRelmap(map, `${dir}/pg_filenode.map`);
    this.pages.relmap(spcOid, dbOid, map);
  }

  private async relation({ spcOid, dbOid }: DatabaseDirectory, files: RelationFiles): Promise<void> {
    const rel: RelFileLocator = { spcOid, dbOid, relNumber: files.relNumber };
    this.pages.relation(rel, files.fork, files.nblocks);
    this.forks++;
    let blkno = 0;
    for (const file of files.files)
      blkno += await this.eachBlock(file, (page, n) => {
        if (page.equals(ZERO_BLOCK)) return;
        if (this.cluster.checksums) verify(page, blkno + n, file, n);
        this.pages.page({ ...rel, fork: files.fork, blkno: blkno + n }, page);
      });
    if (blkno !== files.nblocks)
      throw refusal(
        'IMPORT_RUNNING',
        `${files.files[0]} changed during the import`,
        'Stop the server and start over.',
      );
  }

  async slrus(): Promise<void> {
    for (const [slru, dir] of Object.entries(SLRU_DIRECTORY) as [SlruName, string][]) {
      for (const entry of await list(path.join(this.cluster.dataDir, dir))) {
        if (!SLRU_SEGMENT_NAME.test(entry.name)) continue;
        const first = parseInt(entry.name, 16) * SLRU_PAGES_PER_SEGMENT;
        await this.eachBlock(path.join(this.cluster.dataDir, dir, entry.name), (page, n) => {
          this.pages.slruPage(slru, first + n, page);
          if (slru === 'multixact_offsets') this.offsetsPages.add(first + n);
        });
      }
    }
  }

  async smallFiles(): Promise<void> {
    const { dataDir } = this.cluster;
    for (const { name } of await list(path.join(dataDir, 'pg_twophase'))) {
      const fullXid = parseTwoPhaseFileName(name);
      if (fullXid === null) continue;
      const file = await fs.readFile(path.join(dataDir, 'pg_twophase', name));
      // A later checkpoint was creating the file, so the transaction was prepared in the backup's WAL.
      if (this.cluster.backup && file.length === 0) continue;
      this.pages.twoPhase(fullXid, parseTwoPhaseFile(file, `pg_twophase/${name}`, this.cluster.control));
    }
    const origins = await readOptional(path.join(dataDir, 'pg_logical', 'replorigin_checkpoint'));
    if (origins !== null)
      for (const { id, remoteLsn } of parseOrigins(origins)) this.pages.origin(id, remoteLsn);
    // The timeline's history file: standbys and base backups ask for it.
    const { thisTimeLineId } = this.cluster.control.checkpoint;
    const histories = (await list(path.join(dataDir, 'pg_wal')))
      .filter(({ name }) => (parseHistoryFileName(name) ?? Infinity) <= thisTimeLineId)
      .map(({ name }) => `pg_wal/${name}`);
    const { files = [] } = this.cluster;
    for (const name of [...VOLUME_FILES, ...histories]) {
      if (files.some((file) => file.name === name)) continue;
      const content = await readOptional(path.join(dataDir, name));
      if (content !== null) this.pages.file(name, content);
    }
    for (const { name, content } of files) this.pages.file(name, content);
  }

  /**
   * The newest page of pg_multixact/offsets: that of the next multixact, or the one after it where it exists
   * already.
   */
  lastOffsetsPage(control: ControlFile): number {
    const page = slruPageOf('multixact_offsets', control.checkpoint.nextMulti, control);
    const following = page === slruMaxPage('multixact_offsets', control) ? 0 : page + 1;
    return this.offsetsPages.has(following) ? following : page;
  }

  /**
   * Calls `use` with each 8192-byte block (valid during the call) and its number in the file; returns how
   * many there were.
   */
  private async eachBlock(file: string, use: (page: Buffer, blkno: number) => void): Promise<number> {
    const handle = await fs.open(file, 'r');
    let blkno = 0;
    try {
      for (;;) {
        const read = await fill(handle, this.buffer, blkno * BLCKSZ);
        const bytes = read - (read % BLCKSZ);
        if (bytes !== read && !this.cluster.backup)
          throw refusal('IMPORT_BAD_FILE', `${file} ends in the middle of a page`, 'The source is damaged.');
        for (let at = 0; at < bytes; at += BLCKSZ) use(this.buffer.subarray(at, at + BLCKSZ), blkno++);
        this.pagesDone += bytes / BLCKSZ;
        this.onProgress?.({
          pagesDone: this.pagesDone,
          pagesTotal: Math.max(this.pagesTotal, this.pagesDone),
        });
        if (bytes < this.buffer.length) return blkno;
      }
    } finally {
      await handle.close();
    }
  }
}

/** Throws IMPORT_BAD_CHECKSUM. `blkno`: in the fork; `n`: in the file, as PostgreSQL's own tools count. */
function verify(page: Buffer, blkno: number, file: string, n: number): void {
  const wrong = wrongChecksum(page, blkno);
  if (!wrong) return;
  const [found, expected] = [wrong.found, wrong.expected].map((sum) => sum.toString(16).toUpperCase());
  throw refusal(
    'IMPORT_BAD_CHECKSUM',
    `block ${n} of ${file} is damaged: it says that its checksum is ${found}, and it is ${expected}`,
    'Restore the file from a backup, or recreate the table without the lost rows. pg_checksums --check lists all damage; after pg_checksums --disable the pages are imported as they are.',
  );
}

/** Reads until the buffer is full or the file ends. */
async function fill(handle: fs.FileHandle, buffer: Buffer, position: number): Promise<number> {
  let have = 0;
  while (have < buffer.length) {
    const { bytesRead } = await handle.read(buffer, have, buffer.length - have, position + have);
    if (bytesRead === 0) break;
    have += bytesRead;
  }
  return have;
}

/**
 * Creates the directories of new storage nodes, with one pass over a cleanly stopped data directory: pages and WAL as
 * of its last checkpoint, and an identity that has promised nothing. With a placement, each keeps only its share of
 * the pages. Each directory is created atomically. Throws IMPORT_*, LOG_WRITE_FAILED.
 */
export function createNodes(
  wanted: NewNodes,
  cluster: SourceCluster,
  onProgress?: (progress: ImportProgress) => void,
): Promise<ImportResult> {
  const { volumeId, placement } = wanted;
  const isFollower = cluster.backup !== undefined;
  const first = {
    epoch: 0,
    startLsn: cluster.log.begin,
    ...(isFollower && { begins: 'following' as const }),
  };
  return buildNodes(wanted, (nodes) =>
    withNewLogs(volumeId, nodes, first, async (appendLog) => {
      const imports = nodes.map(({ nodeId, store }) =>
        placement
          ? store.beginImportOf(shareOf(placement, nodeId), cluster.lsn)
          : store.beginImport(cluster.lsn),
      );
      const result = await importCluster(cluster, { pages: allOf(imports), appendLog, volumeId }, onProgress);
      const stores = nodes.map(({ store }) => store);
      if (cluster.backup) await replayBackup(cluster, stores);
      const { end: lsn } = cluster.log;
      for (const { dir, nodeId } of nodes)
        Identity.create(dir, { nodeId, volumeId, importLsn: lsn, placement }, false);
      return cluster.backup ? { ...result, lsn, control: stores[0]!.controlSnapshot(lsn)!.state } : result;
    }),
  );
}

/** Passes everything to all stores. Each leaves out the pages that are not its own. */
function allOf(imports: readonly BaseImport[]): BaseImport {
  const each = (call: (one: BaseImport) => void): void => imports.forEach(call);
  return {
    relation: (...given) => each((one) => one.relation(...given)),
    page: (...given) => each((one) => one.page(...given)),
    slruPage: (...given) => each((one) => one.slruPage(...given)),
    database: (...given) => each((one) => one.database(...given)),
    tablespace: (...given) => each((one) => one.tablespace(...given)),
    relmap: (...given) => each((one) => one.relmap(...given)),
    twoPhase: (...given) => each((one) => one.twoPhase(...given)),
    origin: (...given) => each((one) => one.origin(...given)),
    file: (...given) => each((one) => one.file(...given)),
    finish: (...given) => each((one) => one.finish(...given)),
  };
}
