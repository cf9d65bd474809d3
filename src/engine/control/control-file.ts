/**
 * global/pg_control (ControlFileData, catalog/pg_control.h): about 300 meaningful bytes, the last of
 * which are a CRC-32C (see majors.ts), and zeros up to 8192. Only the fields named below are ever written by us; all others
 * (alignments, sizes, the authentication nonce, padding) come from the image of the imported cluster.
 */
import { DbError, type ErrorCode } from '../../base/errors.js';
import { lsn, readLsn, writeLsn, type Lsn } from '../lsn.js';
import { majorOf, MAJORS, MAJORS_TEXT, majorWith, type Major, type OfMajorVersion } from '../majors.js';
import { BLCKSZ, RELSEG_SIZE, XLOG_BLCKSZ } from '../page/constants.js';
import { MEMBERS_MAX } from '../page/slru.js';
import { crc32c } from '../wal/crc32c.js';
import { isSegmentSize } from '../wal/format.js';
import { encodeCheckpoint, parseCheckpoint, readU64, shutdownCheckpoint, writeU64 } from './checkpoint.js';
import type { CheckPoint, ControlParameters, ControlState } from './state.js';

export const CONTROL_FILE_SIZE = 8192;
export const CHECKPOINT_COPY_AT = 40;

/** The offsets of the fields that follow the checkpoint's copy. */
export function controlLayout(of: OfMajorVersion): ControlLayout {
  const { checkpoint, control } = majorOf(of);
  const fakeLsnAt = CHECKPOINT_COPY_AT + checkpoint.size;
  return {
    ...control,
    fakeLsnAt,
    recoveryAt: fakeLsnAt + 8,
    parametersAt: fakeLsnAt + 44,
    buildAt: fakeLsnAt + 76,
  };
}

type ControlLayout = Major['control'] &
  Record<'fakeLsnAt' | 'recoveryAt' | 'parametersAt' | 'buildAt', number>;

/** DBState: the cluster's state in pg_control. */
export const DbState = {
  startup: 0,
  shutdowned: 1,
  shutdownedInRecovery: 2,
  shutdowning: 3,
  inCrashRecovery: 4,
  inArchiveRecovery: 5,
  inProduction: 6,
} as const;

export interface ControlFile {
  readonly postgresMajor: number;
  /** Decimal u64. */
  readonly systemIdentifier: string;
  readonly controlVersion: number;
  readonly catalogVersion: number;
  /** A value of DbState. */
  readonly dbState: number;
  /** Unix seconds of the last update. */
  readonly time: number;
  /** Start of the last checkpoint record. */
  readonly checkpointLsn: Lsn;
  readonly checkpoint: CheckPoint;
  /** The counter from which unlogged indexes take their pages' LSNs. */
  readonly fakeLsn: Lsn;
  readonly minRecoveryPoint: Lsn;
  readonly minRecoveryPointTli: number;
  readonly backupStartPoint: Lsn;
  readonly parameters: ControlParameters;
  readonly maxAlign: number;
  readonly floatFormat: number;
  readonly blcksz: number;
  /** Blocks of a relation segment file. */
  readonly relsegSize: number;
  readonly xlogBlcksz: number;
  /** WAL segment size in bytes. */
  readonly segmentSize: number;
  readonly float8ByVal: boolean;
  /** 0 = data checksums off. */
  readonly dataChecksumVersion: number;
  /** The meaningful bytes. */
  readonly image: Buffer;
}

function assertLength({ length }: Buffer, least: number): void {
  if (length < least)
    throw controlError('CONTROL_SHORT', `pg_control has ${length} bytes, at least ${least} expected`);
}

/** Parses pg_control, or its meaningful bytes. Throws CONTROL_SHORT, CONTROL_BAD_CRC, CONTROL_VERSION. */
export function parseControlFile(buf: Buffer): ControlFile {
  assertLength(buf, MAJORS[0]!.control.size);
  const version = buf.readUInt32LE(8);
  const major = majorWith('controlVersion', version);
  if (!major)
    throw controlError(
      'CONTROL_VERSION',
      `pg_control has version ${version}, which is not that of PostgreSQL ${MAJORS_TEXT}`,
    );
  const { size, crcAt, fakeLsnAt, recoveryAt, parametersAt, buildAt, walBlockSizeAt, checksumVersionAt } =
    controlLayout(major);
  assertLength(buf, size);
  if (crc32c(buf.subarray(0, crcAt)) !== buf.readUInt32LE(crcAt))
    throw controlError('CONTROL_BAD_CRC', 'pg_control is damaged: its checksum does not match its contents');
  return {
    postgresMajor: major.postgresMajor,
    systemIdentifier: buf.readBigUInt64LE(0).toString(),
    controlVersion: version,
    catalogVersion: buf.readUInt32LE(12),
    dbState: buf.readUInt32LE(16),
    time: readU64(buf, 24),
    checkpointLsn: readLsn(buf, 32),
    checkpoint: parseCheckpoint(buf.subarray(CHECKPOINT_COPY_AT), major),
    fakeLsn: readLsn(buf, fakeLsnAt),
    minRecoveryPoint: readLsn(buf, recoveryAt),
    minRecoveryPointTli: buf.readUInt32LE(recoveryAt + 8),
    backupStartPoint: readLsn(buf, recoveryAt + 16),
    parameters: {
      walLevel: buf.readInt32LE(parametersAt),
      walLogHints: buf[parametersAt + 4] !== 0,
      maxConnections: buf.readInt32LE(parametersAt + 8),
      maxWorkerProcesses: buf.readInt32LE(parametersAt + 12),
      maxWalSenders: buf.readInt32LE(parametersAt + 16),
      maxPreparedXacts: buf.readInt32LE(parametersAt + 20),
      maxLocksPerXact: buf.readInt32LE(parametersAt + 24),
      trackCommitTimestamp: buf[parametersAt + 28] !== 0,
    },
    maxAlign: buf.readUInt32LE(buildAt),
    floatFormat: buf.readDoubleLE(buildAt + 4),
    blcksz: buf.readUInt32LE(buildAt + 12),
    relsegSize: buf.readUInt32LE(buildAt + 16),
    xlogBlcksz: buf.readUInt32LE(walBlockSizeAt),
    segmentSize: buf.readUInt32LE(walBlockSizeAt + 4),
    float8ByVal: buf[walBlockSizeAt + 24] !== 0,
    dataChecksumVersion: buf.readUInt32LE(checksumVersionAt),
    image: Buffer.from(buf.subarray(0, size)),
  };
}

/**
 * Refuses a cluster whose files our pages, redo and page service could not serve: another catalog version,
 * block size, alignment, or another kind of data checksums. Throws CONTROL_UNSUPPORTED (reaction usage) with
 * a hint.
 */
export function assertSupportedCluster(cf: ControlFile): void {
  const expected: readonly (readonly [string, unknown, unknown])[] = [
    ['catalog version', cf.catalogVersion, majorOf(cf).catalogVersion],
    ['block size', cf.blcksz, BLCKSZ],
    ['relation segment size (blocks)', cf.relsegSize, RELSEG_SIZE],
    ['WAL block size', cf.xlogBlcksz, XLOG_BLCKSZ],
    ['maximum alignment', cf.maxAlign, 8],
    ['float format', cf.floatFormat, 1234567],
    ['float8 passed by value', cf.float8ByVal, true],
  ];
  for (const [what, found, wanted] of expected) {
    if (found !== wanted)
      throw unsupported(
        `the cluster has ${what} ${String(found)}, but this build supports only ${String(wanted)}`,
        `Only clusters of PostgreSQL ${MAJORS_TEXT} in its default build for 64-bit little-endian machines can be imported.`,
      );
  }
  if (!isSegmentSize(cf.segmentSize))
    throw unsupported(
      `the cluster has an impossible WAL segment size: ${cf.segmentSize}`,
      'Is pg_control damaged?',
    );
  if (cf.checkpoint.nextMultiOffset > MEMBERS_MAX / 2)
    throw unsupported(
      `the cluster's next multixact offset is ${cf.checkpoint.nextMultiOffset}, but this build supports only ${MEMBERS_MAX / 2}`,
      'Move its data by pg_dump or logical replication (docs/migrate/MOVING.md).',
    );
  if (cf.dataChecksumVersion > 1)
    throw unsupported(
      `the cluster has data checksums of kind ${cf.dataChecksumVersion}, but this build supports only kind 1`,
      'Switch them off first: pg_checksums --disable -D DATADIR.',
    );
}

/**
 * Turns checksums off as `pg_checksums --disable` does: pages keep their checksum field, and it is ignored.
 */
export function withoutChecksums(cf: ControlFile): ControlFile {
  const image = Buffer.from(cf.image);
  image.writeUInt32LE(0, controlLayout(cf).checksumVersionAt);
  return { ...cf, dataChecksumVersion: 0, image };
}

/** Turns checksums on, for a cluster whose pages all have them. */
export function withChecksums(state: ControlState): ControlState {
  const image = Buffer.from(state.controlImage, 'base64');
  image.writeUInt32LE(1, controlLayout(state).checksumVersionAt);
  return { ...state, controlImage: image.toString('base64') };
}

function unsupported(message: string, hint: string): DbError {
  return new DbError('CONTROL_UNSUPPORTED', message, { reaction: 'usage', hint });
}

function controlError(code: ErrorCode, message: string): DbError {
  return new DbError(code, message, {
    reaction: 'usage',
    hint: `Is this the data directory of PostgreSQL ${MAJORS_TEXT}?`,
  });
}

/** The control state right after the checkpoint record that `cf` names, which ends at `recordEnd`. */
export function initialControlState(
  cf: ControlFile,
  recordEnd: Lsn,
  lastInitializedOffsetsPage = -1,
): ControlState {
  return {
    postgresMajor: cf.postgresMajor,
    systemIdentifier: cf.systemIdentifier,
    segmentSize: cf.segmentSize,
    checkpoint: { ...cf.checkpoint },
    parameters: { ...cf.parameters },
    lastRecordLsn: cf.checkpointLsn,
    lastRecordEnd: recordEnd,
    lastCheckpoint: { lsn: cf.checkpointLsn, online: false, checkpoint: { ...cf.checkpoint } },
    multixactOffsets: { lastInitialized: lastInitializedOffsetsPage, preInitialized: -1 },
    controlImage: cf.image.toString('base64'),
  };
}

export interface BuildControlOptions {
  /** Start of the checkpoint record that PostgreSQL shall start from. */
  checkpointLsn: Lsn;
  /** That record's content; by default the shutdown checkpoint of `state` at checkpointLsn. */
  checkpoint?: CheckPoint;
  /** Unix seconds, for pg_control's own time and the default checkpoint's. */
  timeSeconds: number;
  /** A value of DbState; by default `shutdowned`. */
  dbState?: number;
  /** For a replica: it is consistent, and accepts connections, from here on. */
  minRecoveryPoint?: Lsn;
  /** The timeline of the WAL just before that; by default the checkpoint's. */
  minRecoveryPointTli?: number;
}

/** The 8192 bytes of pg_control with which PostgreSQL starts from `checkpointLsn`. */
export function buildControlFile(state: ControlState, options: BuildControlOptions): Buffer {
  const { checkpointLsn, timeSeconds } = options;
  const checkpoint = options.checkpoint ?? shutdownCheckpoint(state, checkpointLsn, timeSeconds);
  const minRecoveryPoint = options.minRecoveryPoint ?? lsn(0);
  const buf = Buffer.alloc(CONTROL_FILE_SIZE);
  Buffer.from(state.controlImage, 'base64').copy(buf);
  buf.writeUInt32LE(options.dbState ?? DbState.shutdowned, 16);
  writeU64(buf, timeSeconds, 24);
  writeLsn(buf, checkpointLsn, 32);
  encodeCheckpoint(checkpoint, state).copy(buf, CHECKPOINT_COPY_AT);
  const { recoveryAt, parametersAt } = controlLayout(state);
  writeLsn(buf, minRecoveryPoint, recoveryAt);
  buf.writeUInt32LE(
    minRecoveryPoint === 0 ? 0 : (options.minRecoveryPointTli ?? checkpoint.thisTimeLineId),
    recoveryAt + 8,
  );
  buf.fill(0, recoveryAt + 16, recoveryAt + 33); // no backup to end: backupStartPoint, backupEndPoint, backupEndRequired
  const p = state.parameters;
  buf.writeInt32LE(p.walLevel, parametersAt);
  buf[parametersAt + 4] = p.walLogHints ? 1 : 0;
  buf.writeInt32LE(p.maxConnections, parametersAt + 8);
  buf.writeInt32LE(p.maxWorkerProcesses, parametersAt + 12);
  buf.writeInt32LE(p.maxWalSenders, parametersAt + 16);
  buf.writeInt32LE(p.maxPreparedXacts, parametersAt + 20);
  buf.writeInt32LE(p.maxLocksPerXact, parametersAt + 24);
  buf[parametersAt + 28] = p.trackCommitTimestamp ? 1 : 0;
  return sealed(buf, state);
}

/** Returns pg_control with another value of ControlFile.fakeLsn. */
export function withFakeLsn(file: Buffer, fakeLsn: number): Buffer {
  const [buf, control] = [Buffer.from(file), parseControlFile(file)];
  writeU64(buf, fakeLsn, controlLayout(control).fakeLsnAt);
  return sealed(buf, control);
}

function sealed(file: Buffer, of: OfMajorVersion): Buffer {
  const { crcAt } = controlLayout(of);
  file.writeUInt32LE(crc32c(file.subarray(0, crcAt)), crcAt);
  return file;
}
