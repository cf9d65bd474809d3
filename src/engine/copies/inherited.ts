/**
 * Disables what would make a copy of a cluster act on other servers unasked: subscriptions and pg_cron jobs. A branch
 * needs that too, although it connects to no other server by default: a destination may be allowed for another purpose.
 */
import type { NewRecord } from '../control/append.js';
import type { ControlState } from '../control/state.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../pages/effects/files.js';
import type { DataDirFrame } from '../pages/types.js';
import { Rmgr } from '../wal/types.js';
import { encodeLogicalMessage } from '../wal/writer.js';
import type { CatalogSource } from './catalog.js';
import { LOGICAL_SUBSCRIPTION, logicalNotice, logicalStateOf } from './logical-state.js';
import {
  disablingRecords,
  hasEnabledSubscription,
  listSubscriptions,
  subscriptionNotice,
} from './subscriptions.js';
import { emptiedNotice } from './unlogged.js';

const ALTERED_FILE = 'postgresql.auto.conf';
const FIRST_NORMAL_OID = 16384;
const LOADS_CRON = /^[ \t]*shared_preload_libraries\b[^#\n]*\bpg_cron\b/im;
const CRON_JOBS = /^[ \t]*cron\.launch_active_jobs\b.*\n?/gim;
const CRON_OFF = "cron.launch_active_jobs = 'off'\n";

type VolumeFiles = DataDirFrame['files'];

/** A copy as of one LSN. */
export interface Copy {
  readonly catalogs: CatalogSource;
  readonly files: VolumeFiles;
  readonly state: Pick<ControlState, 'checkpoint'>;
  /** Names the unlogged tables and sequences that are empty in it. Absent: it has their contents. */
  emptied?(): Promise<string[]>;
}

/**
 * The WAL records that disable all of them; none when nothing is enabled. `secret` signs the volume's files.
 * The page images come first.
 */
export async function isolatingRecords(copy: Copy, secret: Buffer): Promise<NewRecord[]> {
  const changed = withoutCronJobs(copy).filter((file) => !copy.files.includes(file));
  return [
    ...(await disablingRecords(copy.catalogs)),
    ...changed.map((file) => fileMessageRecord(secret, file)),
  ];
}

/** Whether a server of this copy would run a subscription or pg_cron's jobs. */
export async function hasEnabled(copy: Copy): Promise<boolean> {
  return withoutCronJobs(copy) !== copy.files || hasEnabledSubscription(copy.catalogs);
}

/** The WAL record that stores a file in the volume. */
export function fileMessageRecord(secret: Buffer, { name, content }: VolumeFiles[number]): NewRecord {
  const message = { prefix: FILE_MESSAGE_PREFIX, content: encodeFileMessage(secret, name, content) };
  return { rmid: Rmgr.LogicalMessage, info: 0, xid: 0, mainData: encodeLogicalMessage(message) };
}

/**
 * The volume's files, with pg_cron's jobs turned off as by ALTER SYSTEM. A job connects to the port that the
 * server had when it was scheduled, so a copy would run it a second time in the original.
 */
export function withoutCronJobs(copy: Omit<Copy, 'catalogs'>): VolumeFiles {
  const { files } = copy;
  const text = files.find(({ name }) => name === ALTERED_FILE)?.content.toString('latin1') ?? '';
  if (!hasCron(copy) || text.match(CRON_JOBS)?.at(-1) === CRON_OFF) return files;
  const content = Buffer.from(text.replace(CRON_JOBS, '').replace(/(?<=[^\n])$/, '\n') + CRON_OFF, 'latin1');
  return [...files.filter(({ name }) => name !== ALTERED_FILE), { name: ALTERED_FILE, content }];
}

/** The lines that tell the user what is disabled or empty in a copy, and how to enable it; none for most copies. */
export async function inheritedNotice(copy: Copy): Promise<string[]> {
  const cron = [
    "warning: pg_cron's jobs are turned off here: each connects to the server in cron.job's nodename and nodeport, which may be the original.",
    '  To turn them on: ALTER SYSTEM RESET cron.launch_active_jobs; SELECT pg_reload_conf();',
  ];
  const logical = logicalStateOf(copy.files);
  // The one by which main follows a database leads nowhere, and is dropped at the copy's first start.
  const subscriptions = (await listSubscriptions(copy.catalogs)).filter(
    ({ name }) => logical === null || name !== LOGICAL_SUBSCRIPTION,
  );
  return contentsNotice(copy, [...subscriptionNotice(subscriptions), ...(hasCron(copy) ? cron : [])]);
}

/** The lines about what a copy lacks, around those about what is disabled in it. */
export async function contentsNotice(copy: Copy, disabled: readonly string[] = []): Promise<string[]> {
  return [
    ...logicalNotice(logicalStateOf(copy.files), Date.now()),
    ...disabled,
    ...emptiedNotice((await copy.emptied?.()) ?? [], 'here'),
  ];
}

/** A cluster fresh from initdb may load the library, but has no user objects yet, and so no job. */
function hasCron({ files, state }: Omit<Copy, 'catalogs'>): boolean {
  return (
    state.checkpoint.nextOid > FIRST_NORMAL_OID &&
    files.some(({ name, content }) => name.startsWith('postgresql.') && LOADS_CRON.test(content.toString()))
  );
}
