/**
 * Decides whether a primary logs full-page images. An ordinary standby needs them from its base backup on, also while
 * it is away. So they begin with the first base backup or stream, and end when PostgreSQL itself would have removed the
 * WAL that such a client needs. A client that comes back later is refused (preload/wal/standbys.c).
 */
import {
  FOLLOWER_SLOT_PREFIX,
  FORMER_SOURCE_SLOT,
  STANDBYS_FILE,
  type SlotState,
} from '../../engine/control/slots.js';
import { earlierWalOf } from '../../engine/copies/earlier-wal.js';
import type { DataDirFrame } from '../../engine/pages/types.js';

type VolumeFile = DataDirFrame['files'][number];

export interface StandbysState {
  readonly wantsImages: boolean;
  /** Images have ended once after this LSN, so WAL from before it leads a standby into WAL without them. */
  readonly standbysFrom: number;
}

export interface CheckpointReport {
  readonly redo: number;
  /** wal_keep_size and checkpoint_timeout. */
  readonly keepBytes: number;
  readonly timeoutMs: number;
  /** The end of the WAL when this run last served a client; 0: it has served none. */
  readonly served: number;
  readonly hasImages: boolean;
}

interface Start {
  readonly segmentSize: number;
  readonly startLsn: number;
}

export class Standbys {
  private served = 0;
  private servedMs: number | null = null;
  private isStored = false;

  constructor(
    private readonly volumeId: string,
    public state: StandbysState,
    private readonly start: Start,
  ) {}

  /** Updates the state. Returns the file that must be in the WAL before the state takes effect, if any. */
  checkpoint(report: CheckpointReport, slots: readonly SlotState[], nowMs: number): VolumeFile | null {
    const { segmentSize, startLsn } = this.start;
    this.servedMs ??= nowMs;
    if (report.served !== this.served) {
      [this.served, this.servedMs] = [report.served, nowMs];
      this.state = { ...this.state, wantsImages: true };
    } else if (
      this.state.wantsImages &&
      !slots.some(mayHaveStandby) &&
      nowMs - this.servedMs >= report.timeoutMs
    ) {
      const segmentOf = (at: number): number => Math.floor(at / segmentSize);
      const kept = segmentOf(report.redo - report.keepBytes);
      // A base backup ends with a switch to the next segment. Earlier runs may have served all WAL up to this one's.
      if (kept > segmentOf(Math.max(this.served, startLsn)) + 1)
        this.state = { wantsImages: false, standbysFrom: kept * segmentSize };
    }
    const { wantsImages } = this.state;
    if (wantsImages === report.hasImages && (this.isStored || !wantsImages)) return null;
    this.isStored = true;
    return standbysFile(this.volumeId, this.state);
  }
}

export function standbysFile(volumeId: string, state: StandbysState): VolumeFile {
  return { name: STANDBYS_FILE, content: Buffer.from(JSON.stringify({ volumeId, ...state })) };
}

/** Standbys follow a restore, but not into a new branch. */
export function standbysAtStart(
  { volumeId, ofBranch }: { readonly volumeId: string; readonly ofBranch: boolean },
  files: DataDirFrame['files'],
  slots: readonly SlotState[],
  start: Start,
): Standbys {
  const content = files.find(({ name }) => name === STANDBYS_FILE)?.content;
  const json = content && (JSON.parse(content.toString()) as StandbysState & { volumeId: string });
  const isOwn = json?.volumeId === volumeId || !ofBranch || earlierWalOf(files, volumeId).length > 0;
  const { wantsImages = false, standbysFrom = 0 } = (isOwn && json) || {};
  // Releases without this file have had standbys too.
  const hasSlot = slots.some((slot) => mayHaveStandby(slot) && slot.name !== FORMER_SOURCE_SLOT);
  return new Standbys(volumeId, { wantsImages: wantsImages || hasSlot, standbysFrom }, start);
}

function mayHaveStandby({ name, isLogical, isLost }: SlotState): boolean {
  return !isLogical && !isLost && !name.startsWith(FOLLOWER_SLOT_PREFIX);
}
