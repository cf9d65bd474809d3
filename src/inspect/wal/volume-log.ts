/** A running volume's committed WAL as a WAL source, over the network. */
import { DbError, isDbError } from '../../base/errors.js';
import { pause } from '../../base/timers.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import type { WalSource } from '../../engine/wal/reader.js';
import type { VolumeTool } from '../volume/volume.js';

/** A follower's request returns at the next commit, or after this time. */
const FOLLOW_WAIT_MS = 1000;

export class VolumeLogSource implements WalSource {
  readonly start: Lsn;
  /** The WAL begins where the first cluster was imported, at a record boundary, until old WAL is removed. */
  readonly firstRecord?: Lsn;

  private constructor(
    private readonly volume: VolumeTool,
    readonly segmentSize: number,
    readonly systemId: bigint,
  ) {
    this.start = volume.logStart;
    if (volume.logIsWhole) this.firstRecord = this.start;
  }

  static async open(volume: VolumeTool): Promise<VolumeLogSource> {
    // Asks as of the applied LSN: the WAL beyond may be undecodable, and that is just when users want to see
    // it.
    const { segmentSize, systemIdentifier } = await volume.ask((client, { appliedLsn }) =>
      client.controlState({ lsn: appliedLsn }),
    );
    return new VolumeLogSource(volume, segmentSize, BigInt(systemIdentifier));
  }

  /** The commit LSN: WAL beyond it may still be cut off by another writer. */
  get end(): Lsn {
    return this.volume.commitLsn;
  }

  async read(begin: Lsn, end: Lsn): Promise<Buffer> {
    const upTo = lsn(Math.min(end, this.end));
    if (upTo <= begin) return Buffer.alloc(0);
    return this.volume.ask(async (client) => {
      const { bytes } = await client.readLog({ begin, end: upTo });
      if (bytes.length === 0)
        throw new DbError(
          'NODE_BEHIND',
          `node ${client.nodeId} does not have the WAL at ${formatLsn(begin)} yet`,
        );
      return bytes;
    });
  }

  async waitForMore(_at: Lsn, signal: AbortSignal): Promise<void> {
    const before = this.end;
    await this.volume.refresh();
    if (this.end > before || signal.aborted) return;
    const timer = new AbortController();
    const stopped = new Promise<void>((resolve) =>
      signal.addEventListener('abort', () => resolve(), { once: true, signal: timer.signal }),
    );
    try {
      await Promise.race([this.nextCommit(timer.signal), stopped]);
      if (!signal.aborted) await this.volume.refresh();
    } finally {
      timer.abort();
    }
  }

  async close(): Promise<void> {
    this.volume.close();
  }

  /** Waits for the next commit by waiting for a node to apply it, which it does at once. */
  private async nextCommit(signal: AbortSignal): Promise<void> {
    const next = lsn(this.end + 1);
    try {
      await this.volume.ask((client) => client.waitApplied({ lsn: next, timeoutMs: FOLLOW_WAIT_MS }));
    } catch (err) {
      if (!isDbError(err) || err.code === 'INSPECT_NO_NODE') throw err;
      // NODE_BEHIND: nothing new in time. Other errors, such as a stopped ingest, come at once and need a
      // pause.
      if (err.code !== 'NODE_BEHIND') await pause(FOLLOW_WAIT_MS, signal);
    }
  }
}
