/** The slots that a primary begins with, and the settings without which PostgreSQL would refuse them. */
import {
  decodeKept,
  decodeSlots,
  firstNeeded,
  lostSlot,
  MAPPINGS_FILE,
  SlotLoss,
  SLOTS_FILE,
  type StoredSlot,
} from '../../engine/control/slots.js';
import type { ControlState } from '../../engine/control/index.js';
import { INVALID_LSN } from '../../engine/lsn.js';
import { majorOf } from '../../engine/majors.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { unzipFiles } from '../files/file-bundle.js';
import type { NamedFile } from '../files/named-files.js';
import { settingAtStart } from '../settings/check.js';
import { knownQuorum, type RunContext } from '../run/context.js';
import { nodeLogs } from './old-log.js';
import { standbysAtStart, type Standbys } from './standbys.js';

const WAL_LEVEL_LOGICAL = 2;

export interface SlotsAtStart {
  readonly slots: readonly StoredSlot[];
  readonly mappings: readonly NamedFile[];
  /** The positions that storage holds for wal_keep_size. */
  readonly forSize: readonly number[];
  readonly standbys: Standbys;
  /** True when `slots` differs from the volume's file, which must be written before PostgreSQL starts. */
  readonly isChanged: boolean;
}

/** Omits temporary slots, and marks those that cannot continue as lost. Throws SLOT_BAD. */
export async function slotsAtStart(
  { config, links }: Pick<RunContext, 'config' | 'links'>,
  { files }: DataDirFrame,
  { parameters, segmentSize, lastRecordEnd }: ControlState,
): Promise<SlotsAtStart> {
  const file = (wanted: string): Buffer | undefined => files.find(({ name }) => name === wanted)?.content;
  const stored = decodeSlots(file(SLOTS_FILE), config.volumeId);
  const forSize = decodeKept(file(SLOTS_FILE), config.volumeId);
  const standbys = standbysAtStart(config, files, stored, { segmentSize, startLsn: lastRecordEnd });
  if (stored.length === 0) return { slots: [], mappings: [], forSize, standbys, isChanged: false };
  const logs = await nodeLogs(links);
  // A voter that is away may still have the WAL.
  const isAllKnown = logs.length >= knownQuorum({ config, links }).voters.length;
  const { decodesOnDemand, slotLostByWalLevel } = majorOf(config);
  const slots = stored
    .filter(({ isPersistent }) => isPersistent)
    .map((slot) => {
      if (slot.restartLsn === INVALID_LSN) return slot;
      // A release without slot support has run since, and its WAL cannot be decoded.
      if (slot.isLogical && parameters.walLevel < WAL_LEVEL_LOGICAL && !decodesOnDemand)
        return lostSlot(slot, slotLostByWalLevel);
      const isGone = isAllKnown && logs.every(({ logStart }) => logStart > firstNeeded(slot, segmentSize));
      return isGone ? lostSlot(slot, SlotLoss.logRemoved) : slot;
    });
  const packed = slots.some(({ isLogical }) => isLogical) ? file(MAPPINGS_FILE) : undefined;
  return {
    slots,
    mappings: packed ? await unzipFiles(MAPPINGS_FILE, packed) : [],
    forSize,
    standbys,
    isChanged: stored.some((slot, i) => slot !== slots[i]),
  };
}

/**
 * Returns the command-line settings that preserve the slots, with the reasons. Plain PostgreSQL refuses to
 * start instead, which here would also block a failover. Throws COMPUTE_BAD_SETTINGS.
 */
export async function settingsForSlots(
  { install }: Pick<RunContext, 'install'>,
  dataDir: string,
  settings: Readonly<Record<string, string>>,
  slots: readonly Pick<StoredSlot, 'name' | 'isLogical'>[],
): Promise<{ settings: Record<string, string>; raised: string[] }> {
  const result = { settings: {} as Record<string, string>, raised: [] as string[] };
  if (slots.length === 0) return result;
  const own = (name: string): Promise<string | null> =>
    // Files with an error are repaired later in the start, which may change any value.
    settingAtStart(install, dataDir, settings, name).catch(() => null);
  const [level, capacity] = await Promise.all([own('wal_level'), own('max_replication_slots')]);
  const logical = slots.filter(({ isLogical }) => isLogical).map(({ name }) => name);
  const { decodesOnDemand } = majorOf({ postgresMajor: Number.parseInt(install.version, 10) });
  if (logical.length > 0 && level !== 'logical' && !decodesOnDemand) {
    result.settings['wal_level'] = 'logical';
    result.raised.push(
      `wal_level stays logical for the slots ${logical.join(', ')}: drop them, then restart`,
    );
  }
  const needed = slots.length + 1; // with the shipper's
  if (Number(capacity) < needed) {
    result.settings['max_replication_slots'] = String(needed);
    result.raised.push(`max_replication_slots is raised to ${needed} for the slots that exist`);
  }
  return result;
}
