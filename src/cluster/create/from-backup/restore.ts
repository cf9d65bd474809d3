/**
 * Creates a cluster from backups. It gets a new volume id, so its own backups never overwrite those of its
 * source.
 */
import { manifestName, type BaseManifest } from '../../../archive/base/page-index.js';
import { chooseBase, type Catalog, type RestoreTarget } from '../../../archive/catalog.js';
import { TAIL, WALS } from '../../../archive/format/names.js';
import { isLoss } from '../../../archive/format/volume.js';
import { placeOf } from '../../../archive/stores/open.js';
import {
  brokenJson,
  logGone,
  requireBase,
  surveyBackups,
  type BrokenJson,
  type Restorable,
  type Survey,
} from '../../../archive/survey.js';
import { assertReaches, placeTarget, type PlacedTarget } from '../../../archive/target-time.js';
import { claimTimeline } from '../../../archive/timelines.js';
import type { DbError } from '../../../base/errors.js';
import { formatLsn } from '../../../engine/lsn.js';
import { majorOf } from '../../../engine/majors.js';
import { formatMicros } from '../../../engine/moment.js';
import type { Endpoint } from '../../../net/storage-client.js';
import type { InstantMode } from '../../../storage/fetch/source-file.js';
import { BackupLink } from '../../../storage/import/link-pages.js';
import { savePendingRestore } from '../../../storage/import/pending-restore.js';
import {
  copyRestored,
  restoreNodes,
  type Restored,
  type RestoreSource,
} from '../../../storage/import/restore-node.js';
import { buildCluster, type ClusterOptions, type CreatedCluster, type DataSource } from '../create.js';
import { spaceWarning } from './space.js';

export interface RestoreOptions extends ClusterOptions {
  catalog: Catalog;
  /** base: the state of the base backup itself, so that no WAL is replayed. */
  target: RestoreTarget | { readonly kind: 'base' };
  /** The storage nodes fetch the pages after they have started. Default: all pages are copied first. */
  instant?: InstantMode | undefined;
  /** The id of the base backup to start from. Default: the newest complete one before the target. */
  base?: string | undefined;
  /**
   * The addresses of all storage nodes but the first. Their hosts restore them when they join. It needs `copies`,
   * `network` and the cluster's own CA.
   */
  otherHosts?: readonly Endpoint[] | undefined;
  /** The cluster is thrown away after a check, so its timeline is not recorded with the backups. */
  isTrial?: boolean;
}

export interface RestoredCluster extends CreatedCluster {
  /** The base backup that it was made from. */
  base: string;
  /** Newer base backups that could not be restored, and why. */
  broken: BrokenJson[];
  /** The LSN that the cluster was restored to. */
  lsn: string;
  /** The latest commit that it has; null: not known. */
  committedAt: string | null;
  /** Always true: a restore fails if it cannot reach its target. */
  reached: boolean;
  /** Null unless a wrong clock affects the requested time. */
  clockWarning: string | null;
  /** The timeline that it begins. */
  timeline: number;
  /** Lines about subscriptions and jobs that are disabled in it. */
  notice: readonly string[];
  /** Whether it depends on the backups until its storage nodes have fetched the pages. */
  instant: boolean;
}

const UNLISTED_NOTICE = [
  'warning: any subscriptions and pg_cron jobs are disabled here: they belong to the original.',
  '  To list the subscriptions: SELECT subname FROM pg_subscription;',
];

/** Restores from the newest complete base backup. Throws BACKUP_*, CLUSTER_NOT_EMPTY, USAGE_*. */
export async function restoreCluster(options: RestoreOptions): Promise<RestoredCluster> {
  const { catalog, instant, warn = () => undefined } = options;
  // Damage is noticed only when an object is read. Each round rules out one more object, and all base backups
  // that need it.
  const damaged = new Map<string, DbError>();
  for (let isLogLost = false; ;) {
    const survey = await surveyBackups(catalog.store, catalog.volume, { damaged });
    // If no base backup is complete, report the error of the newest.
    const id = options.base ?? (survey.whole.length === 0 ? survey.ids.at(-1) : undefined);
    const candidates = id === undefined ? survey.whole : [requireBase(survey, id)];
    const bases = candidates.map(({ base }) => base);
    const target = ofNewest(options.target, bases);
    const placed = await placeTarget(catalog, bases, target);
    const chosen = chooseBase(candidates, placed.target, catalog.volume);
    const [{ endsAt }, { knownEnd }] = [placed, survey];
    if (target.kind === 'time' && endsAt !== null && (placed.target.kind === 'lsn' || isLogLost))
      await assertReaches(catalog, chosen, { micros: target.micros, endsAt, knownEnd });
    if ((target.kind === 'latest' || isLogLost) && chosen.end < knownEnd) throw logGone(chosen, knownEnd);
    let link: BackupLink | undefined;
    try {
      if (instant === 'fill') await checkForFill(catalog, chosen, warn);
      if (instant) link = await BackupLink.to({ catalog, base: chosen.base }, instant, warn);
      return await restoreFrom({ ...chosen, link }, placed, survey, options);
    } catch (err) {
      await link?.release();
      if (!isLoss(err)) throw err;
      const object = (err.details?.['object'] as string | undefined) ?? manifestName(chosen.base.id);
      if (damaged.has(object)) throw err;
      damaged.set(object, err);
      isLogLost = object.startsWith(WALS) || object.startsWith(TAIL);
      options.progress?.(`${err.message}; looking for a way without it`);
    }
  }
}

/** The cluster will have commits of its own before the fill finds that it cannot continue. Throws BACKUP_STORE_REFUSED. */
async function checkForFill(
  { store }: Catalog,
  { archived }: Restorable,
  warn: (line: string) => void,
): Promise<void> {
  if (placeOf(store.destination).access?.sessionToken)
    warn(
      'warning: the credentials have a session token; if it expires during the fill, give new ones with: aurora restore URL --resume',
    );
  if (!archived) return;
  await store.read(archived.name);
  warn(
    'warning: some packs are in an archive storage class; all must stay readable until the fill has ended',
  );
}

function ofNewest(target: RestoreOptions['target'], bases: readonly BaseManifest[]): RestoreTarget {
  if (target.kind !== 'base') return target;
  return bases.length === 0 ? { kind: 'latest' } : { kind: 'lsn', lsn: bases.at(-1)!.lsn };
}

async function restoreFrom(
  { base, link }: Restorable & Pick<RestoreSource, 'link'>,
  { target, clockWarning }: PlacedTarget,
  survey: Survey,
  options: RestoreOptions,
): Promise<RestoredCluster> {
  const { catalog } = options;
  const newer = survey.ids.slice(survey.ids.indexOf(base.id));
  const claim = async (lowest: number): Promise<number> => {
    const { timeline, warning } = await claimTimeline(
      catalog.store.destination,
      catalog.volume.volumeId,
      lowest,
    );
    if (warning !== null) options.warn?.(warning);
    return timeline;
  };
  const source: RestoreSource = {
    catalog,
    base,
    target,
    link,
    chooseTimeline: options.isTrial ? undefined : claim,
  };
  let first: { dir: string; restored: Restored } | null = null;
  let notice: readonly string[] | null = null;
  const fill: DataSource['fill'] = async (wanted, onProgress) => {
    const node = wanted.nodes[0]!;
    if (first && !wanted.placement) {
      await copyRestored(wanted.volumeId, node, first, source);
      return first.restored;
    }
    const upTo = first ? ({ kind: 'repeat', end: first.restored } as const) : target;
    const restored = await restoreNodes(wanted, { ...source, target: upTo }, onProgress);
    notice ??= restored.notice;
    if (first) return restored;
    first = { dir: node.dir, restored };
    // WAL may have been removed from the backups while the pages were copied.
    const replayed = { base, end: restored.logEnd };
    if ((target.kind === 'latest' || !restored.reached) && replayed.end < survey.knownEnd)
      throw logGone(replayed, survey.knownEnd);
    if (!restored.reached && options.target.kind === 'time') {
      const { micros } = options.target;
      await assertReaches(catalog, replayed, {
        micros,
        endsAt: restored.committedAt,
        knownEnd: survey.knownEnd,
      });
    }
    const { placement } = wanted;
    if (placement && options.otherHosts?.length) {
      const { lsn, timeline, newWal, lastMarkedLsn } = restored;
      const others = placement.nodes.filter(({ id }) => id !== node.nodeId);
      savePendingRestore(node.dir, {
        url: catalog.store.objects.url,
        base: base.id,
        end: { lsn, timeline, newWal: newWal.toString('base64'), lastMarkedLsn },
        ...(link && { isInstant: true }),
        placement,
        claims: Object.fromEntries(others.map(({ id }) => [id, null])),
      });
    }
    return restored;
  };
  const created = await buildCluster({ ...options, major: majorOf(base.control) }, async () => {
    await warnOfSize(base, options);
    return {
      superuser: options.superuser ?? catalog.volume.superuser,
      fileSecret: base.fileSecret && Buffer.from(base.fileSecret, 'hex').toString('utf8'),
      open: async () => ({
        systemIdentifier: catalog.volume.systemIdentifier,
        slots: [],
        what: `restoring base ${base.id}${link ? ', without its pages,' : ''} and the WAL after it`,
        fill,
      }),
    };
  });
  const { lsn, committedAt, timeline } = first!.restored;
  return {
    ...created,
    base: base.id,
    broken: survey.broken.filter(({ id }) => newer.includes(id)).map(brokenJson),
    lsn: formatLsn(lsn),
    committedAt: committedAt === 0 ? null : formatMicros(BigInt(committedAt)),
    reached: true,
    clockWarning: catalog.clockWarning ?? clockWarning,
    timeline,
    notice: notice ?? UNLISTED_NOTICE,
    instant: link !== undefined,
  };
}

async function warnOfSize(base: BaseManifest, options: RestoreOptions): Promise<void> {
  const { catalog, root, storageNodes, copies, warn } = options;
  if (base.copies !== undefined && copies === undefined && (storageNodes > 1 || options.network))
    warn?.(
      `note: these are the backups of a spread cluster, but each storage node gets every page. To spread them, add --copies ${base.copies}, and --storage-nodes or --other-host`,
    );
  if (options.instant === 'on-demand') return;
  const localShare = 1 - (options.otherHosts?.length ?? 0) / storageNodes;
  const volumes = localShare * Math.min(storageNodes, copies ?? storageNodes);
  const warning = await spaceWarning(catalog, base, { dir: root, volumes });
  if (warning !== null) warn?.(warning);
}
