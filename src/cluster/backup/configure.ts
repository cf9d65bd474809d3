/**
 * Sends backup settings to a cluster's storage nodes, which store them and pass them on to nodes that are
 * down.
 */
import { isDeepStrictEqual } from 'node:util';
import { prepareVolume, readVolumeFacts, type Owner } from '../../archive/format/volume.js';
import type { Catalog } from '../../archive/catalog.js';
import { withAncestors } from '../../archive/inherited.js';
import { isForeign, ofAnotherCopy, ownerOf } from '../../archive/ownership.js';
import {
  keyOf,
  nextStamp,
  parseBackupSettings,
  withHistory,
  type BackupSettings,
  type BaseEvery,
} from '../../archive/settings.js';
import type { StoreCheck } from '../../archive/stores/check.js';
import { openStore, storePlace, type StorePlace } from '../../archive/stores/open.js';
import { recoverVolumeFacts, volumeGone } from '../../archive/volumes.js';
import { DbError, isDbError } from '../../base/errors.js';
import type { MainPeriod } from '../../engine/main-periods.js';
import type { StorageClient } from '../../net/storage-client.js';
import { assertNotMasked } from '../records/branch-rules.js';
import { clusterLayout } from '../directory/layout.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../connections/node-clients.js';
import { claimBackups, hasOtherHistory } from './claim.js';
import { checkDestination } from './destination-check.js';

/** Changes to the settings. An undefined field keeps its value, or gets the default. */
export interface BackupChoice {
  readonly to?: string | undefined;
  /** Null: base backups are made only on request. */
  readonly schedule?: string | null | undefined;
  /** The bytes of WAL after which a base backup is taken, besides the schedule. */
  readonly baseEvery?: BaseEvery | undefined;
  readonly retentionMs?: number | undefined;
  readonly maxLagBytes?: number | undefined;
  /** Undefined: a new destination is encrypted if the last one was. */
  readonly encrypt?: boolean | undefined;
  /** This cluster replaces the one that it was copied from, and continues its backups. */
  readonly takeOver?: boolean | undefined;
  readonly passphrase?: string | null;
  /**
   * These are a service's settings, which are applied at every start. They do not start over in a destination that has
   * become empty, take no backups over, since a copy has the same settings, and are not sent to nodes that have them.
   */
  readonly isRepeated?: boolean;
}

export interface ShownBackupSettings {
  to: string;
  encrypted: boolean;
  /** Null: there is none. */
  schedule: string | null;
  /** The bytes of WAL after which a base backup is taken. */
  baseEvery: number | 'auto' | 'never';
  retentionMs: number;
  /** Null: the default. */
  maxLagBytes: number | null;
}

/** Every night at 03:00. */
const SCHEDULE = '0 3 * * *';
const RETENTION_MS = 30 * 86_400_000;

/** Checks the store, and starts backups on the nodes. `history`: main's, if `root` is main. Throws BACKUP_*, USAGE_*, INSPECT_NO_NODE. */
export async function configureBackup(
  root: string,
  choice: BackupChoice,
  history?: readonly MainPeriod[],
): Promise<StoreCheck & { settings: BackupSettings }> {
  assertNotMasked(root, 'a base backup');
  return withNodes(root, 'backup', async (nodes) => {
    const known = await knownSettings(nodes);
    const before = newestOf(known);
    const notes: string[] = [];
    const place = chosenPlace(choice.to, before?.place ?? null, notes);
    if (place.access?.sessionToken)
      notes.push(
        'the credentials have a session token, and backups stop when it expires; run this again by then, or use a source of temporary credentials that the storage nodes can renew',
      );
    const store = openStore(place);
    const isInUse = Boolean(before?.place) && openStore(before!.place!).url === store.url;
    const checked = await checkDestination(nodes, place, isInUse);
    const { volume } = nodes.members();
    const { segmentSize, checkpoint } = await nodes.askOne(async (client) =>
      client.controlState({ lsn: (await client.status()).appliedLsn }),
    );
    const form = { segmentSize, timeline: checkpoint.thisTimeLineId };
    const { volumeId, systemId: systemIdentifier, superuser, postgresMajor } = volume;
    const { passphrase = null, schedule = before ? before.schedule : SCHEDULE } = choice;
    const owner = ownerOf(clusterLayout(nodes.home).secret);
    const wish = {
      passphrase,
      isRequested: choice.to !== undefined && !choice.isRepeated,
      takeOver: choice.takeOver ?? false,
    };
    notes.push(...(await claimBackups(nodes, store, { owner, before, isInUse, history, ...wish })));
    if (before && isInUse) {
      const own = {
        volumeId,
        systemIdentifier,
        postgresMajor,
        key: keyOf(before),
        timeline: before.form.timeline,
        copy: before.volume,
        owner,
      };
      const isThere = (await recoverVolumeFacts(store, own)) !== null;
      // Only --to may start over in an empty destination.
      if (!isThere && (choice.to === undefined || choice.isRepeated)) throw volumeGone(store, volumeId);
    }
    const knownKey = before && keyOf(before);
    // Settings that are turned off have no key, but still their copy of volume.json.
    const salt = before?.volume?.encryption?.salt;
    const { encrypt = knownKey !== null || salt !== undefined } = choice;
    const { facts, key } = await prepareVolume(
      store,
      { volumeId, systemIdentifier, superuser, postgresMajor, owner, ...form },
      { encrypt, passphrase, known: knownKey && salt !== undefined ? { key: knownKey, salt } : null },
    );
    if (key && choice.encrypt === false)
      notes.push(
        'the backups in this destination are encrypted, and stay so; choose a new one for unencrypted backups',
      );
    if (!key && passphrase && choice.encrypt === undefined)
      notes.push(
        'a passphrase is set, but the backups are not encrypted; that takes --encrypt and a new destination',
      );
    const result = { ...checked, notes: [...checked.notes, ...notes] };
    const wanted: BackupSettings = {
      version: before?.version ?? 0,
      place,
      key: key && key.toString('hex'),
      // An existing archive keeps its way of naming segments.
      form: { segmentSize, timeline: facts.timeline },
      baseEvery: choice.baseEvery ?? before?.baseEvery ?? 'auto',
      volume: facts,
      schedule,
      retentionMs: choice.retentionMs ?? before?.retentionMs ?? RETENTION_MS,
      maxLagBytes: choice.maxLagBytes ?? before?.maxLagBytes ?? null,
      baseAfterMs: before?.baseAfterMs ?? 0,
    };
    const settings = withHistory(wanted, history);
    const asSent: unknown = JSON.parse(JSON.stringify(settings));
    if (choice.isRepeated && known.every((one) => isDeepStrictEqual(one, asSent)))
      return { ...result, settings };
    return { ...result, settings: await sendSettings(nodes, settings) };
  });
}

/** Without `to`, the credentials are those of the environment if it has any for the same server. Throws BACKUP_*. */
function chosenPlace(to: string | undefined, before: StorePlace | null, notes: string[]): StorePlace {
  if (to !== undefined) return storePlace(to);
  if (!before) throw noBackups();
  if (before.access === null) return before;
  try {
    const place = storePlace(before.url);
    if (place.access?.endpoint === before.access?.endpoint) return place;
    notes.push('the environment names another S3 endpoint, which is not used; to change it, give --to');
  } catch (err) {
    if (!isDbError(err, 'BACKUP_NO_CREDENTIALS')) throw err;
  }
  return before;
}

/** Stops backups; existing ones are kept. Throws BACKUP_OFF, INSPECT_NO_NODE. */
export async function endBackups(root: string): Promise<void> {
  await withNodes(root, 'backup', async (nodes) => {
    const before = newestOf(await knownSettings(nodes));
    if (!before) throw noBackups();
    await sendSettings(nodes, { ...before, place: null, key: null, offReason: undefined });
  });
}

/** Requests a new base backup now. Throws BACKUP_OFF, INSPECT_NO_NODE. */
export async function startBase(root: string): Promise<BackupSettings> {
  assertNotMasked(root, 'a base backup');
  return withNodes(root, 'backup', async (nodes) => {
    const settings = await settingsInUse(nodes);
    return sendSettings(nodes, { ...settings, baseAfterMs: nextStamp(settings.baseAfterMs) });
  });
}

/**
 * Opens the backups of a running cluster, with the keys that its nodes have. With `warn`, they may have another owner,
 * as after a move or with a new secret, unless that has archived a history of its own. Throws BACKUP_OFF,
 * BACKUP_OTHER_OWNER, INSPECT_NO_NODE.
 */
export async function clusterCatalog(root: string, warn?: (line: string) => void): Promise<Catalog> {
  const { settings, volumeId, owner } = await backupsInUse(root);
  const store = openStore(settings.place);
  const volume = await readVolumeFacts(store, volumeId);
  if (!volume) throw volumeGone(store, volumeId);
  if (isForeign(volume, owner)) {
    const refusal = ofAnotherCopy(store);
    if (!warn || (await hasOtherHistory(root, store, volume, settings))) throw refusal;
    warn(
      `warning: ${refusal.message}, and get none of its new commits; if it was moved or has a new secret, run "aurora backup configure --to" again`,
    );
  }
  return { volume, store: await withAncestors(store, volume, keyOf(settings)) };
}

/** Asks the nodes for their settings. Throws BACKUP_OFF, INSPECT_NO_NODE. */
export function backupsInUse(root: string): Promise<{ settings: InUse; volumeId: string; owner: Owner }> {
  return withNodes(root, 'backup', async (nodes) => ({
    settings: await settingsInUse(nodes),
    volumeId: nodes.members().volume.volumeId,
    owner: ownerOf(clusterLayout(nodes.home).secret),
  }));
}

/** Throws BACKUP_OFF, INSPECT_NO_NODE. */
export async function shownSettings(root: string): Promise<ShownBackupSettings> {
  const { settings } = await backupsInUse(root);
  const { place, key, schedule, baseEvery, retentionMs, maxLagBytes } = settings;
  return { to: place.url, encrypted: key !== null, schedule, baseEvery, retentionMs, maxLagBytes };
}

type InUse = BackupSettings & { place: NonNullable<BackupSettings['place']> };

async function settingsInUse(nodes: NodeClients): Promise<InUse> {
  const settings = newestOf(await knownSettings(nodes));
  if (!settings?.place) throw noBackups();
  return settings as InUse;
}

function noBackups(): DbError {
  return new DbError('BACKUP_OFF', 'no backups are made of this cluster', {
    hint: 'Begin with: aurora backup configure --to s3://BUCKET/PREFIX',
  });
}

function newestOf(known: readonly (BackupSettings | null)[]): BackupSettings | null {
  return known.reduce(
    (newest, one) => (!one || (newest && newest.version > one.version) ? newest : one),
    null,
  );
}

/** Returns the settings of each node that answers. */
async function knownSettings(nodes: NodeClients): Promise<(BackupSettings | null)[]> {
  await nodes.ask((client) => client.status(ASK_TIMEOUT_MS)); // refuses nodes that are too old
  const answers = await nodes.ask(async (client: StorageClient) => [
    await client.backupSettings(ASK_TIMEOUT_MS),
  ]);
  return answers.flatMap(({ value }) => value ?? []).map((one) => one && parseBackupSettings(one));
}

/** Sends the settings to all nodes that answer; these pass them on. */
async function sendSettings(nodes: NodeClients, settings: BackupSettings): Promise<BackupSettings> {
  const next = parseBackupSettings({ ...settings, version: nextStamp(settings.version) });
  await nodes.ask(async (client) => [await client.configureBackup({ ...next }, ASK_TIMEOUT_MS)]);
  return next;
}
