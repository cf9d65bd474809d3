/**
 * Stores a primary's replication slots in the volume. The page-in library reports every save and drop of a
 * slot before it takes effect (preload/wal/slots.c), gets WAL records from here, and writes them to
 * PostgreSQL's WAL itself. So they are ordered with everything that depends on them, and no session is
 * needed.
 */
import { EventEmitter } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import {
  encodeSlots,
  keptForSize,
  MAPPINGS_FILE,
  parseSlotState,
  SLOTS_FILE,
  type StoredSlot,
} from '../../engine/control/slots.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, readLsn, type Lsn } from '../../engine/lsn.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { encodeLogicalMessage } from '../../engine/wal/writer.js';
import { writeFiles, zipFiles } from '../files/file-bundle.js';
import type { NamedFile } from '../files/named-files.js';
import { readInside } from '../files/read-inside.js';
import type { FileOwner } from '../pagein/files.js';
import type { SlotChange } from '../pagein/page-agent.js';
import { SHIPPER_NAME } from '../postgres/settings.js';
import type { SlotsAtStart } from './slots-at-start.js';
import type { Standbys } from './standbys.js';

const MAPPINGS_DIR = 'pg_logical/mappings';
/** LOGICAL_REWRITE_FORMAT: database, relation, the LSN at which the rewrite began, two transactions. */
const MAPPING_NAME = /^map-[0-9a-f]+-[0-9a-f]+-([0-9A-F]+)_([0-9A-F]+)-[0-9a-f]+-[0-9a-f]+$/;
/**
 * The limit after compression, since every start fetches them. It allows some ten million rewritten catalog
 * rows.
 */
const MAPPINGS_BYTES_MAX = 64 * 1024 * 1024;

export interface SlotKeeperOptions {
  readonly dataDir: string;
  readonly volumeId: string;
  readonly segmentSize: number;
  readonly secret: Buffer;
}

export class SlotKeeper extends EventEmitter<{ changed: []; checkpoint: [] }> {
  /** The next checkpoint invalidates the slots that need WAL from before here. */
  slotsFrom = INVALID_LSN;
  private readonly standbys: Standbys;
  private readonly byName: Map<string, StoredSlot>;
  /** The slots as the WAL has them. */
  private logged: readonly StoredSlot[];
  /** Files by their paths, as the WAL has them. */
  private mappings: ReadonlyMap<string, Buffer>;
  /** The positions that storage is to hold for wal_keep_size, and those that the WAL has. */
  private forSize: readonly number[];
  private loggedForSize: readonly number[];
  private turn: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly options: SlotKeeperOptions,
    { slots, mappings, forSize, standbys }: SlotsAtStart,
  ) {
    super();
    this.standbys = standbys;
    this.forSize = this.loggedForSize = forSize;
    this.logged = slots;
    this.byName = new Map(slots.map((slot) => [slot.name, slot]));
    this.mappings = new Map(mappings.map(({ name, content }) => [name, content as Buffer]));
  }

  get slots(): readonly StoredSlot[] {
    return [...this.byName.values()];
  }

  /** What PostgreSQL starts with, and what a checkpoint puts into effect after the event of that name. */
  get orders(): { wantsImages: boolean; standbysFrom: number; slotsFrom: number } {
    return { ...this.standbys.state, slotsFrom: this.slotsFrom };
  }

  /** Returns the records that a checkpoint must write before it follows the orders. `content`: see PROTOCOL.md. */
  checkpoint(content: Buffer): Promise<Buffer[]> {
    return this.inTurn(async () => {
      const field = (index: number): number => Number(content.readBigUInt64LE(8 * index));
      const report = {
        redo: field(0),
        keepBytes: field(1),
        timeoutMs: field(2) * 1000,
        served: field(3),
        hasImages: field(4) !== 0,
      };
      const file = this.standbys.checkpoint(report, this.slots, performance.now());
      this.emit('checkpoint');
      return file ? [this.record(file.name, file.content)] : [];
    });
  }

  /** Puts slots, snapshots and mappings into a data directory that is about to start. */
  async writeFiles(owner: FileOwner | null): Promise<void> {
    const files = this.slots.flatMap(({ name, bytes, restartLsn, snapshot }) => [
      { name: `pg_replslot/${name}/state`, content: bytes },
      ...(snapshot ? [{ name: snapshotPath(restartLsn), content: snapshot }] : []),
    ]);
    await writeFiles(this.options.dataDir, [...files, ...filesOf(this.mappings)], owner, true);
  }

  /**
   * Applies a change, and returns the main data of the WAL records that store it. Throws SLOT_BAD,
   * SLOT_MAPPINGS.
   */
  change(change: SlotChange): Promise<Buffer[]> {
    return this.inTurn(async () => {
      const { name, state, isShutdown } = change;
      if (name === SHIPPER_NAME && state) return this.keepForSize(state, isShutdown);
      const before = this.byName.get(name);
      if (state) await this.save(name, state);
      else this.byName.delete(name);
      try {
        return isShutdown ? [] : await this.pendingRecords();
      } catch (err) {
        // PostgreSQL's own change fails with this.
        if (before) this.byName.set(name, before);
        else this.byName.delete(name);
        throw err;
      } finally {
        this.emit('changed');
      }
    });
  }

  /**
   * Returns the records for everything that the WAL lacks: the mappings of a transaction that is about to
   * commit, and the states saved by a shutdown checkpoint, during which PostgreSQL may write no WAL. Throws
   * SLOT_MAPPINGS.
   */
  unlogged(): Promise<Buffer[]> {
    return this.inTurn(() => this.pendingRecords());
  }

  /** At a checkpoint. `content`: the end of the WAL, and wal_keep_size in bytes. */
  private async keepForSize(content: Buffer, isShutdown: boolean): Promise<Buffer[]> {
    this.forSize = keptForSize(
      readLsn(content, 0),
      Number(content.readBigUInt64LE(8)),
      this.options.segmentSize,
    );
    return isShutdown || isDeepStrictEqual(this.forSize, this.loggedForSize) ? [] : this.pendingRecords();
  }

  private async save(name: string, bytes: Buffer): Promise<void> {
    const state = parseSlotState(Buffer.from(bytes));
    if (state.name !== name) throw new DbError('SLOT_BAD', `slot "${name}" has the state of "${state.name}"`);
    const known = this.byName.get(name);
    const snapshot =
      known?.restartLsn === state.restartLsn
        ? known.snapshot
        : state.isLogical
          ? await this.read(snapshotPath(state.restartLsn))
          : null;
    this.byName.set(name, { ...state, snapshot });
  }

  /**
   * The WAL may end between two records, so mappings are added before the states that need them, and removed
   * after.
   */
  private async pendingRecords(): Promise<Buffer[]> {
    const { volumeId, segmentSize } = this.options;
    const { slots, logged, forSize } = this;
    const both = await this.mappingsFrom(oldestRestart([...logged, ...slots]));
    const left = since(both, oldestRestart(slots));
    const records: Buffer[] = [];
    if (!isSubset(both, this.mappings)) records.push(await this.mappingsRecord(both));
    const stored = records.length > 0 ? both : this.mappings;
    const areSlotsNew = slots.length !== logged.length || slots.some((slot, i) => slot !== logged[i]);
    if (areSlotsNew || !isDeepStrictEqual(forSize, this.loggedForSize))
      records.push(this.record(SLOTS_FILE, encodeSlots(volumeId, slots, segmentSize, forSize)));
    if (left.size < stored.size) records.push(await this.mappingsRecord(left));
    this.logged = slots;
    this.loggedForSize = forSize;
    this.mappings = left;
    return records;
  }

  /** Stored and local mappings of rewrites from `from` on. A local file only grows. */
  private async mappingsFrom(from: number): Promise<Map<string, Buffer>> {
    const all = since(this.mappings, from);
    if (from === Infinity) return all;
    for (const file of await fs.readdir(path.join(this.options.dataDir, MAPPINGS_DIR))) {
      const name = `${MAPPINGS_DIR}/${file}`;
      if (!(rewriteLsn(name) >= from)) continue;
      const content = await this.read(name);
      if (content && content.length > (all.get(name)?.length ?? 0)) all.set(name, content);
    }
    return all;
  }

  private async mappingsRecord(mappings: ReadonlyMap<string, Buffer>): Promise<Buffer> {
    // Not sealed: they hold only row positions, and a restored backup, which has another secret, inherits the
    // file.
    const packed = await zipFiles(filesOf(mappings));
    if (packed.length > MAPPINGS_BYTES_MAX)
      throw new DbError(
        'SLOT_MAPPINGS',
        `replication slots need ${packed.length} bytes of mappings for rewritten catalogs, the limit is ${MAPPINGS_BYTES_MAX}: let the oldest slot catch up, or drop it`,
      );
    return this.record(MAPPINGS_FILE, packed);
  }

  private record(name: string, content: Buffer): Buffer {
    return fileRecord(this.options.secret, name, content);
  }

  private async read(name: string): Promise<Buffer | null> {
    const found = await readInside(this.options.dataDir, name, Infinity);
    return Buffer.isBuffer(found) ? found : null;
  }

  private inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.turn.then(work);
    this.turn = done.catch(() => undefined); // the caller gets the rejection
    return done;
  }
}

/**
 * The main data of a record that stores a file of the volume. It names no database, so no slot decodes it.
 */
export function fileRecord(secret: Buffer, name: string, content: Buffer): Buffer {
  return encodeLogicalMessage({
    prefix: FILE_MESSAGE_PREFIX,
    content: encodeFileMessage(secret, name, content),
  });
}

function snapshotPath(at: Lsn): string {
  return `pg_logical/snapshots/${formatLsn(at).replace('/', '-')}.snap`;
}

/** Returns NaN if the file is not a mapping. */
function rewriteLsn(name: string): number {
  const [, high, low] = MAPPING_NAME.exec(path.basename(name)) ?? [];
  return parseInt(high ?? '', 16) * 2 ** 32 + parseInt(low ?? '', 16);
}

/** Infinity when no slot decodes. */
function oldestRestart(slots: readonly StoredSlot[]): number {
  const decoding = slots.filter(({ isLogical, restartLsn }) => isLogical && restartLsn !== INVALID_LSN);
  return Math.min(...decoding.map(({ restartLsn }) => restartLsn));
}

function since(mappings: ReadonlyMap<string, Buffer>, from: number): Map<string, Buffer> {
  return new Map([...mappings].filter(([name]) => rewriteLsn(name) >= from));
}

function isSubset(some: ReadonlyMap<string, Buffer>, all: ReadonlyMap<string, Buffer>): boolean {
  return [...some].every(([name, content]) => all.get(name) === content);
}

function filesOf(mappings: ReadonlyMap<string, Buffer>): NamedFile[] {
  return [...mappings].map(([name, content]) => ({ name, content }));
}
