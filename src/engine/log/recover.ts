/** Recovers a node's WAL at startup. Scans the frames in its files to find the WAL's end and any damage. */
import path from 'node:path';
import { crc32c } from '../native-crc32c.js';
import { DbError } from '../../base/errors.js';
import { lsn, type Lsn } from '../lsn.js';
import type { EpochHistory } from '../quorum/types.js';
import { Extents, type Damage } from './extents.js';
import {
  decodeHistory,
  fileName,
  fileSalt,
  fileSequence,
  FRAME_HEADER,
  FRAME_MAGIC_BYTES,
  FRAME_OVERHEAD,
  FRAME_TRAILER,
  FrameType,
  HEADER_AREA,
  parseFileHeader,
  parseFrameHeader,
  parseFrameTrailer,
  syncedBefore,
  TRAILER_MAGIC_BYTES,
  WORD,
  type FileHeader,
  type FrameInfo,
} from './format.js';
import type { LogFs } from './fs.js';
import { readIndex, type SavedIndex } from './saved-index.js';
import { recordedLast, recordedStart, recordedUnread } from './start-record.js';

export interface LogOwner {
  readonly volumeId: string;
  readonly nodeId: string;
}

/**
 * The good frames at the end of the newest file, from `offset` on, that are not known to be on disk. This is
 * usually the last write.
 */
export interface UnsettledTail {
  readonly offset: number;
  readonly bytes: Buffer;
}

/** A WAL as found on disk. */
export interface Recovered {
  readonly startLsn: Lsn;
  /** See start-record.ts. */
  readonly recorded: Lsn | null;
  /** Whether its newest file is missing. The node may have acknowledged WAL in that file. */
  readonly hasLostEnd?: boolean;
  readonly history: EpochHistory;
  readonly extents: Extents;
  readonly lastSequence: number;
  /**
   * All files, oldest first, with the logical end of the WAL when each was created; null where the header is
   * damaged.
   */
  readonly files: readonly { readonly sequence: number; readonly startLsn: Lsn | null }[];
  /** The newest file that has frames, and with them the epoch history; 0 if there is none. */
  readonly lastUsed: number;
  /** Offset in the last file after its last good frame; what follows was never acknowledged. */
  readonly lastOffset: number;
  /** A write that a crash left incomplete, now ignored. */
  readonly tornTail: { readonly file: string; readonly offset: number } | null;
  /** Bytes at the end that may be a torn write, or frames that were acknowledged. Its range is empty. */
  readonly unreadEnd?: Damage | undefined;
  /** A file that was created and never used, safe to remove. */
  readonly leftover: string | null;
  readonly unsettled: UnsettledTail;
  readonly bytesScanned: number;
  /** True when a saved index replaced reading the older files. */
  readonly indexed: boolean;
}

interface FoundFile {
  readonly sequence: number;
  readonly file: string;
  readonly header: FileHeader | null;
}

/**
 * Reads all files of a WAL directory, except those that `indexFile` covers, and replays their frames. Changes
 * nothing on disk. Null when the directory holds no WAL. Throws LOG_WRONG_OWNER when a file belongs to
 * another volume or node, LOG_BAD_VERSION. `syncedLsn`: see ScanOptions.
 */
export async function recoverLog(
  fs: LogFs,
  dir: string,
  owner: LogOwner,
  indexFile?: string,
  syncedLsn?: Lsn,
): Promise<Recovered | null> {
  const { files, leftover, names } = await findFiles(fs, dir, owner);
  const recorded = recordedStart(names);
  const first = files[0];
  if (!first) return null;
  const startLsn = first.header?.startLsn;
  if (startLsn === undefined)
    throw new DbError('LOG_DAMAGED', `${first.file}: both copies of the first file's header are damaged`, {
      hint: 'The node must be rebuilt from its peers.',
    });
  const saved = indexFile === undefined ? null : await readIndex(fs, indexFile);
  const covered = saved && fits(saved, files, owner) ? saved : null;
  const extents = covered?.extents ?? new Extents(startLsn);
  if (covered && startLsn > extents.start) extents.dropFilesBefore(first.sequence, startLsn);
  let history: EpochHistory = covered?.history ?? [];
  let tornTail: Recovered['tornTail'] = null;
  const unreadAt = recordedUnread(names);
  let unreadEnd = unreadAt === null ? undefined : unreadable(unreadAt, files.at(-1)!.file, 0);
  let lastOffset = 0;
  let unsettled: UnsettledTail = { offset: 0, bytes: Buffer.alloc(0) };
  let bytesScanned = 0;
  const losesWords = await fs.isPersistentMemory(dir);
  for (const [i, { file, header, sequence }] of files.entries()) {
    if (covered && sequence <= covered.upTo.sequence) continue;
    const next = files[i + 1];
    joinFiles(extents, header, file);
    const whole = await fs.readFile(file);
    const limit = next?.header ? next.header.prevEnd : whole.length;
    const buf = whole.subarray(0, Math.min(limit, whole.length));
    bytesScanned += buf.length;
    const salt = fileSalt(owner.volumeId, owner.nodeId, sequence);
    const scanned = scanFrames(buf, {
      salt,
      from: HEADER_AREA,
      sealed: next?.header !== undefined && next.header !== null,
      losesWords,
      syncedLsn,
    });
    let synced = 0;
    for (const item of replayFrames(scanned, extents.end, next?.header?.startLsn ?? null)) {
      if (item.kind === 'frame') synced = Math.max(synced, syncedBefore(buf, item.at));
      if (item.kind === 'end') {
        lastOffset = item.at;
        unsettled = { offset: synced, bytes: buf.subarray(synced, item.at) };
        if (item.torn) tornTail = { file, offset: item.at };
        if (item.mayBeDamage) unreadEnd = unreadable(extents.end, file, item.at);
      } else if (item.kind === 'damage' && item.begin === item.end) {
        unreadEnd = unreadable(item.begin, file, item.at);
      } else if (item.kind === 'damage') {
        if (item.frameBytes !== null)
          extents.add(item.begin, item.end - item.begin, sequence, item.at, item.frameBytes);
        const { begin, end, reason, payloadCrc } = item;
        extents.damage({ begin, end, file, offset: item.at, reason, payloadCrc });
      } else if (item.info.type === FrameType.history) {
        history = decodeHistory(item.payload);
        extents.cut(item.info.begin);
      } else {
        const { begin, length, type } = item.info;
        if (type === FrameType.data) extents.add(begin, length, sequence, item.at, item.frameBytes);
        else
          extents.patch({
            begin,
            end: lsn(begin + length),
            file: sequence,
            offset: item.at,
            frameBytes: item.frameBytes,
          });
      }
    }
  }
  // A record beyond the end is that of a new beginning, whose first write a crash has prevented.
  extents.beginAt(recorded !== null && recorded <= extents.end ? recorded : extents.start, first.file);
  // An index of a release before 0.13 lacks the WAL that was fetched in place of the first files.
  if (covered && extents.damages.some(({ begin }) => begin < startLsn))
    return recoverLog(fs, dir, owner, undefined, syncedLsn);
  const lastSequence = files.at(-1)!.sequence;
  const endOf = (i: number): number =>
    i + 1 < files.length ? (files[i + 1]!.header?.prevEnd ?? Infinity) : lastOffset;
  return {
    startLsn: extents.start,
    recorded,
    hasLostEnd: recordedLast(names) > lastSequence,
    history,
    extents,
    lastSequence,
    files: files.map((f) => ({ sequence: f.sequence, startLsn: f.header?.startLsn ?? null })),
    lastUsed: files.filter((_, i) => endOf(i) > HEADER_AREA).at(-1)?.sequence ?? 0,
    lastOffset,
    tornTail,
    unreadEnd,
    leftover,
    unsettled,
    bytesScanned,
    indexed: covered !== null,
  };
}

function unreadable(at: Lsn, file: string, offset: number): Damage {
  return { begin: at, end: at, file, offset, reason: 'its last write is unreadable', payloadCrc: null };
}

/**
 * Whether a saved index matches these files: the last one that it covers ended where it says, the next one is
 * there, none in between is missing, and no file has lost its header.
 */
function fits({ upTo, extents, ...of }: SavedIndex, files: readonly FoundFile[], owner: LogOwner): boolean {
  if (of.volumeId !== owner.volumeId || of.nodeId !== owner.nodeId) return false;
  const next = files.find(({ sequence }) => sequence === upTo.sequence + 1);
  const inRow = files.every(({ sequence, header }, i) => header && sequence === files[0]!.sequence + i);
  const begins = next?.header;
  return inRow && begins?.prevEnd === upTo.offset && begins.startLsn === extents.end;
}

/** A gap between the WAL so far and a file's beginning counts as damage: frames, or whole files, are gone. */
function joinFiles(extents: Extents, header: FileHeader | null, file: string): void {
  if (!header || header.startLsn <= extents.end) return;
  extents.damage({
    begin: extents.end,
    end: header.startLsn,
    file,
    offset: 0,
    reason: 'WAL before this file is missing',
    payloadCrc: null,
  });
}

/** Lists the files of a WAL, oldest first. Throws LOG_WRONG_OWNER, LOG_BAD_VERSION. */
export async function findFiles(
  fs: LogFs,
  dir: string,
  owner: LogOwner,
): Promise<{ files: FoundFile[]; leftover: string | null; names: readonly string[] }> {
  const names = await fs.list(dir);
  const sequences = names
    .map(fileSequence)
    .filter((s) => s !== null)
    .sort((a, b) => a - b);
  const files: FoundFile[] = [];
  let leftover: string | null = null;
  for (const sequence of sequences) {
    const file = path.join(dir, fileName(sequence));
    const { area, more } = await readHeaderArea(fs, file);
    const header = parseFileHeader(area, file);
    if (header && (header.volumeId !== owner.volumeId || header.nodeId !== owner.nodeId))
      throw new DbError(
        'LOG_WRONG_OWNER',
        `${file} contains the WAL of volume ${header.volumeId}, node ${header.nodeId}; expected ${owner.volumeId}, ${owner.nodeId}`,
        { reaction: 'usage' },
      );
    // Frames are only written once the header is durable: a last file without either was being created when
    // the node crashed.
    if (!header && !more && sequence === sequences.at(-1)) leftover = file;
    else files.push({ sequence, file, header });
  }
  return { files, leftover, names };
}

async function readHeaderArea(fs: LogFs, file: string): Promise<{ area: Buffer; more: boolean }> {
  const fd = await fs.open(file, 'r');
  try {
    const buf = Buffer.alloc(HEADER_AREA + 1);
    const count = await fs.read(fd, buf, 0);
    return { area: buf.subarray(0, Math.min(count, HEADER_AREA)), more: count > HEADER_AREA };
  } finally {
    fs.close(fd);
  }
}

/** Scanned frames with their LSNs: intact frames, and ranges whose frames are damaged. */
export type Replayed =
  | {
      readonly kind: 'frame';
      readonly info: FrameInfo;
      readonly at: number;
      readonly frameBytes: number;
      readonly payload: Buffer;
    }
  | {
      readonly kind: 'damage';
      readonly begin: Lsn;
      /** Equal to begin when it is unknown how far the lost frames went. */
      readonly end: Lsn;
      readonly at: number;
      readonly reason: string;
      /** CRC of exactly [begin, end), when known. */
      readonly payloadCrc: number | null;
      /** Present when the damaged DATA frame is still known as one. */
      readonly frameBytes: number | null;
    }
  | EndOfFrames;

/**
 * Assigns LSNs to damaged frames. `expected` is where the WAL ends before the first frame, `endLsn` where it
 * ends after the last one, if that is known from elsewhere (null otherwise). A damaged HISTORY frame does no
 * harm, because it is written twice. A damaged HEAL frame leaves its range damaged.
 */
export function* replayFrames(
  scanned: Iterable<Scanned>,
  expected: Lsn,
  endLsn: Lsn | null,
): Generator<Replayed, void> {
  let lost: { at: number; reason: string } | null = null;
  let stand = expected;
  const closeLost = (end: Lsn): Replayed | null => {
    if (!lost || end < stand) return null;
    const known = end > stand;
    const damage = { kind: 'damage', begin: stand, end, at: lost.at, reason: lost.reason } as const;
    lost = null;
    return known ? { ...damage, payloadCrc: null, frameBytes: null } : null;
  };
  for (const item of scanned) {
    if (item.kind === 'end') {
      const end = endLsn ?? stand;
      if (lost && (endLsn === null || end > stand))
        yield {
          kind: 'damage',
          begin: stand,
          end,
          at: lost.at,
          reason: lost.reason,
          payloadCrc: null,
          frameBytes: null,
        };
      yield item;
      return;
    }
    if (item.kind === 'bad' && !item.info) {
      lost ??= { at: item.at, reason: item.reason };
      continue;
    }
    const info = item.info!;
    if (info.type !== FrameType.heal) {
      const damage = closeLost(info.begin);
      if (damage) yield damage;
      lost = null;
    }
    const end = lsn(info.begin + info.length);
    const frameBytes = FRAME_OVERHEAD + info.length;
    if (info.type === FrameType.data) stand = end;
    else if (info.type === FrameType.history) stand = info.begin;
    if (item.kind === 'frame') yield { kind: 'frame', info, at: item.at, frameBytes, payload: item.payload };
    else if (info.type === FrameType.data)
      yield {
        kind: 'damage',
        begin: info.begin,
        end,
        at: item.at,
        reason: item.reason,
        payloadCrc: info.payloadCrc,
        frameBytes,
      };
  }
}

/** An intact frame: header and payload agree with their CRCs. */
interface GoodFrame {
  readonly kind: 'frame';
  readonly info: FrameInfo;
  /** Offset of the frame in the buffer. */
  readonly at: number;
  readonly payload: Buffer;
}

/** Bytes that were written completely and are corrupt now. */
interface BadFrame {
  readonly kind: 'bad';
  readonly at: number;
  /** Offset of the next intact header, or the end of the buffer. */
  readonly until: number;
  /**
   * The frame's description from its header or trailer; null when both are unreadable or several frames are
   * lost.
   */
  readonly info: FrameInfo | null;
  readonly reason: string;
}

/**
 * The end of the frames. It is torn if the last write did not complete. Nothing after `at` was ever acknowledged,
 * unless `mayBeDamage` is set.
 */
interface EndOfFrames {
  readonly kind: 'end';
  readonly at: number;
  readonly torn: boolean;
  readonly mayBeDamage?: boolean;
}

type Scanned = GoodFrame | BadFrame | EndOfFrames;

interface ScanOptions {
  /** Salt of the file, seeds the CRCs of headers and trailers. */
  readonly salt: number;
  /** Offset in `buf` of the first frame. */
  readonly from: number;
  /**
   * Everything in `buf` was synced (a file that has a successor, or a part of one): an incomplete frame is
   * damage, not a torn write.
   */
  readonly sealed: boolean;
  /** Any words of the last write may be missing, not only its end. Default false. */
  readonly losesWords?: boolean;
  /** The WAL before it is known to have been synced, so a bad frame there is damage. Default: all of it. */
  readonly syncedLsn?: Lsn | undefined;
  /** Offset in the file of buf[0], for word boundaries. Default 0. */
  readonly base?: number;
}

/**
 * Walks frames and distinguishes a torn tail from damage. A torn write can only be the last one: the file
 * ends inside a frame, or, where the file system had grown the file first, only zeros follow from a word
 * boundary inside a frame on. A complete frame ends in its trailer, which is not zero.
 *
 * A power cut can also leave a file with whatever its new blocks held before. Such garbage is torn if it follows a
 * complete frame and has no trace of another. If it begins inside a frame, it looks like a last sector that went bad after
 * it was acknowledged. The WAL then ends before that frame too, but only the peers can tell whether that is all.
 *
 * Anything else that fails its checks was once complete, perhaps acknowledged, and so is damage; after it the scan
 * looks for the next header. Always ends with exactly one EndOfFrames.
 *
 * Persistent memory stores the words of a write in any order, so zeros may be anywhere in the last one. There a
 * bad frame is also torn if it has a word of zeros, and no later frame says that it had been synced. Corruption
 * of that one write may look the same, but such memory has error correction, and fails a read that it cannot
 * correct. A disk gets no such benefit of the doubt.
 */
export function* scanFrames(buf: Buffer, options: ScanOptions): Generator<Scanned, void> {
  const { salt, sealed, losesWords = false, base = 0, syncedLsn = Infinity } = options;
  let at = options.from;
  let lastBegin: Lsn | null = null;
  while (at < buf.length) {
    const info = parseFrameHeader(buf, at, salt);
    const end = info ? at + FRAME_OVERHEAD + info.length : at + FRAME_HEADER;
    const whole = end <= buf.length;
    if (info && end - FRAME_TRAILER <= buf.length) {
      const payload = buf.subarray(at + FRAME_HEADER, at + FRAME_HEADER + info.length);
      if (crc32c(payload) === info.payloadCrc) {
        yield { kind: 'frame', info, at, payload };
        lastBegin = info.begin;
        at = Math.min(end, buf.length);
        continue;
      }
    }
    const hasHoles = losesWords && hasZeroWord(buf, at, end, base) && isInLastWrite(buf, at, salt, base);
    if (!sealed && (!whole || hasHoles || zerosFromWord(buf, at, end, base))) {
      yield { kind: 'end', at, torn: true };
      return;
    }
    if (!sealed && (!info || info.begin >= syncedLsn) && !hasHeaderOrTrailer(buf, at + 1, salt)) {
      const followsFrame = at === options.from || parseFrameTrailer(buf, at - FRAME_TRAILER, salt) !== null;
      yield { kind: 'end', at, torn: true, mayBeDamage: !followsFrame || buf[at] === FRAME_MAGIC_BYTES[0] };
      return;
    }
    if (info && whole) {
      yield { kind: 'bad', at, until: end, info, reason: 'payload checksum' };
      at = end;
      continue;
    }
    const next = findHeader(buf, at + 1, salt, lastBegin);
    const trailer = parseFrameTrailer(buf, next - FRAME_TRAILER, salt);
    const exact = trailer && next - FRAME_OVERHEAD - trailer.length === at;
    yield { kind: 'bad', at, until: next, info: exact ? trailer : null, reason: 'frame header' };
    at = next;
  }
  yield { kind: 'end', at: buf.length, torn: false };
}

function hasHeaderOrTrailer(buf: Buffer, from: number, salt: number): boolean {
  const magic = TRAILER_MAGIC_BYTES;
  for (let at = buf.indexOf(magic, from); at >= 0; at = buf.indexOf(magic, at + 1))
    if (parseFrameTrailer(buf, at + magic.length - FRAME_TRAILER, salt)) return true;
  return findHeader(buf, from, salt, null) < buf.length;
}

/** True when all bytes from some word boundary below `end` to the end of the buffer are zero. */
function zerosFromWord(buf: Buffer, at: number, end: number, base: number): boolean {
  let last = buf.length - 1;
  while (last >= at && buf[last] === 0) last--;
  if (last < at) return true;
  const boundary = Math.ceil((base + last + 1) / WORD) * WORD - base;
  return boundary < Math.min(end, buf.length);
}

/** Whether any word is zero, as far as it lies within [at, end). */
function hasZeroWord(buf: Buffer, at: number, end: number, base: number): boolean {
  for (let word = at - ((base + at) % WORD); word < end; word += WORD)
    if (buf.subarray(Math.max(at, word), Math.min(end, word + WORD)).every((byte) => byte === 0)) return true;
  return false;
}

/** Whether all intact headers after `at` were written before the frame at `at` had been synced. */
function isInLastWrite(buf: Buffer, at: number, salt: number, base: number): boolean {
  let next = at;
  while ((next = findHeader(buf, next + 1, salt, null)) < buf.length) {
    const synced = syncedBefore(buf, next);
    if (synced === 0 || synced > base + at) return false;
  }
  return true;
}

/**
 * The next intact frame header from `from` on, or the end of the buffer. A header that goes back in the WAL
 * before the last intact frame is not one of this file's frames unless it is a truncation. It must be a WAL
 * file's content stored in the database.
 */
function findHeader(buf: Buffer, from: number, salt: number, lastBegin: Lsn | null): number {
  for (let at = buf.indexOf(FRAME_MAGIC_BYTES, from); at >= 0; at = buf.indexOf(FRAME_MAGIC_BYTES, at + 1)) {
    const info = parseFrameHeader(buf, at, salt);
    if (info && (info.type !== FrameType.data || lastBegin === null || info.begin >= lastBegin)) return at;
  }
  return buf.length;
}
