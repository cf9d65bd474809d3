/**
 * Creates new storage nodes from backups: the pages of a base backup, then the archived WAL up to the
 * target. The result is like a node that has lost all later writes and begun a timeline, and a compute starts
 * on it as after a crash. With a placement, each node keeps only its share of the pages.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { ArchivedLog, FileMarkers } from '../../archive/log/log-archive.js';
import { logBegin, type BaseManifest } from '../../archive/base/page-index.js';
import type { Catalog, RestoreTarget } from '../../archive/catalog.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import { syncPath } from '../../base/sync-path.js';
import { PAGES_DIRECTORY } from '../directories.js';
import { Identity } from '../identity.js';
import { buildDirectory } from './build-directory.js';
import { copyPages } from './copy-pages.js';
import type { ImportProgress } from './import.js';
import type { BackupLink } from './link-pages.js';
import { buildNodes, withNewLogs, type NewNode, type NewNodes, type OpenNode } from './new-nodes.js';
import { Replay, type ChooseTimeline } from './replay.js';

/**
 * What the restore of a volume's first nodes has decided. Its other nodes repeat exactly this, although the archive
 * may have grown since.
 */
export interface RestoreEnd {
  /** The LSN of the restored state: the end of a record. */
  readonly lsn: Lsn;
  /** The timeline that the new volume is on. */
  readonly timeline: number;
  /** Its first WAL, from `lsn` on, which begins that timeline. */
  readonly newWal: Buffer;
  /** Files in the WAL after this LSN had no marker (FileMarkers) yet, and were left out. */
  readonly lastMarkedLsn: Lsn;
}

export interface RestoreSource {
  readonly catalog: Catalog;
  readonly base: BaseManifest;
  readonly target: RestoreTarget | { readonly kind: 'repeat'; readonly end: RestoreEnd };
  /** Default: the one after the restored state's. A repetition does not choose. */
  readonly chooseTimeline?: ChooseTimeline | undefined;
  /** For an instant restore. */
  readonly link?: BackupLink | undefined;
}

export interface Restored extends RestoreEnd {
  /** The latest time of a replayed commit, in microseconds since 1970; 0 if there was none. */
  readonly committedAt: number;
  /** False: the WAL ended before the target's time. */
  readonly reached: boolean;
  /** Of the whole volume. */
  readonly pages: number;
  /** The end of the archived WAL when it was replayed. */
  readonly logEnd: Lsn;
  /** The start of the last record before `lsn`. */
  readonly lastRecordLsn: Lsn;
  /** Messages about what its first start disables; null: the pages of the catalogs are on other nodes. */
  readonly notice: readonly string[] | null;
}

/**
 * Reads the backups once for all nodes. Each directory is complete or absent afterwards. Throws the same errors as
 * the catalog's store, PAGE_*, WAL_*, IMPORT_TARGET_EXISTS.
 */
export function restoreNodes(
  wanted: NewNodes,
  source: RestoreSource,
  onProgress: (progress: ImportProgress) => void = () => undefined,
): Promise<Restored> {
  const { link } = source;
  return buildNodes(wanted, async (nodes) => {
    const replay = (pages: number): Promise<Restored> => replayWal({ ...wanted, nodes }, source, pages);
    if (!link) return replay(await copyPages(nodes, wanted.placement, source, onProgress));
    await link.attach(wanted.volumeId, nodes);
    return link.withStores(nodes, wanted.placement, replay);
  });
}

/** Completes nodes whose stores are as of the base backup. */
async function replayWal(
  wanted: Omit<NewNodes, 'nodes'> & { readonly nodes: readonly OpenNode[] },
  { catalog, base, target, chooseTimeline = (lowest) => Promise.resolve(lowest) }: RestoreSource,
  pages: number,
): Promise<Restored> {
  const { nodes } = wanted;
  const end = target.kind === 'repeat' ? target.end : null;
  const [log, markers] = await Promise.all([
    ArchivedLog.open(catalog.store, catalog.volume, logBegin(base)),
    base.fileSecret === null ? FileMarkers.open(catalog.store) : null,
  ]);
  const replay = new Replay(
    nodes.map(({ store }) => store),
    base,
    target.kind === 'repeat' ? { kind: 'lsn', lsn: target.end.lsn } : target,
    markers && ((at) => markers.has(at) && at <= (end?.lastMarkedLsn ?? at)),
  );
  await replay.run(log);
  const { appliedLsn: at, lastRecordLsn } = nodes[0]!.store;
  const { committedAt, reached, lastMarkedLsn } = replay;
  if (end && (end.lsn !== at || end.lastMarkedLsn !== lastMarkedLsn))
    throw new DbError(
      'BACKUP_CHANGED',
      `the archived WAL up to ${formatLsn(end.lsn)} is not what the other storage nodes were restored from`,
      {
        hint: 'Restore the cluster again, and leave the backups alone until that is complete.',
      },
    );
  const restored: Restored = {
    ...(end ?? { lsn: at, lastMarkedLsn, ...(await replay.nextTimeline(chooseTimeline)) }),
    lastRecordLsn,
    committedAt,
    reached,
    pages,
    logEnd: log.end,
    notice: await replay.notice(),
  };
  replay.beginTimeline(restored.newWal);
  await writeLogsAndIdentities(wanted, log, restored, catalog.volume.segmentSize);
  return restored;
}

/** Makes another node that holds every page, by copying a restored one that has never run. */
export function copyRestored(
  volumeId: string,
  { dir, nodeId }: NewNode,
  from: { readonly dir: string; readonly restored: Restored },
  { catalog: { volume, store }, base, link }: RestoreSource,
): Promise<void> {
  return buildDirectory(dir, async (partial) => {
    const pages = path.join(partial, PAGES_DIRECTORY);
    await fs.cp(path.join(from.dir, PAGES_DIRECTORY), pages, {
      recursive: true,
      mode: fs.constants.COPYFILE_FICLONE,
    });
    for (const name of await fs.readdir(pages)) await syncPath(path.join(pages, name));
    const log = await ArchivedLog.open(store, volume, logBegin(base));
    const nodes = [{ dir: partial, nodeId }];
    await link?.attach(volumeId, nodes);
    await writeLogsAndIdentities({ volumeId, nodes }, log, from.restored, volume.segmentSize);
  });
}

/** The WAL begins with the segment of the last record, because a compute continues in the middle of it. */
async function writeLogsAndIdentities(
  { volumeId, nodes, placement }: NewNodes,
  archived: ArchivedLog,
  { lsn: end, lastRecordLsn, newWal }: Restored,
  segmentSize: number,
): Promise<void> {
  const last = Math.min(lastRecordLsn || end, end);
  const begin = lsn(last - (last % segmentSize));
  await withNewLogs(volumeId, nodes, { epoch: 0, startLsn: begin }, async (append) => {
    for (let at = begin; at < end;) {
      const bytes = (await archived.read(at)).subarray(0, end - at);
      await append(at, bytes);
      at = lsn(at + bytes.length);
    }
    await append(end, newWal);
  });
  for (const { dir, nodeId } of nodes)
    Identity.create(dir, { nodeId, volumeId, importLsn: lsn(end + newWal.length), placement }, false);
}
