/** The report of `aurora controldata`: a volume's identity and positions, and the lines of pg_controldata. */
import { existsSync } from 'node:fs';
import { clusterLayout } from '../../cluster/directory/layout.js';
import { Manifest } from '../../cluster/records/manifest.js';
import { parseControlFile, type CheckPoint, type ControlState } from '../../engine/control/index.js';
import { controlLayout } from '../../engine/control/control-file.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { lsnTextOf, type Major, majorOf } from '../../engine/majors.js';
import { segmentFileName } from '../../engine/wal/segments.js';
import { ctime } from '../../terminal/units.js';
import { VolumeTool } from './volume.js';

export interface ControlData {
  volume: {
    id: string;
    directory: string;
    branch: string;
    /** Epoch of the newest writer; null while no node runs. */
    epoch: number | null;
    copies: number;
    writeQuorum: number;
    readQuorum: number;
    /** Null while no node runs. */
    commitLsn: string | null;
    appliedLsn: string;
    /** History before this LSN is not kept by any node. */
    horizon: string;
    /** The same as `horizon`, under its former name. */
    oldestLsn: string;
    /**
     * "in production", or "shut down" if no node is running; the values are then as of one node's applied
     * LSN.
     */
    state: string;
    /** The next transaction ID and OID for a start at appliedLsn. */
    nextXid: string;
    nextOid: number;
  };
  systemIdentifier: string;
  controlVersion: number;
  catalogVersion: number;
  /** The last checkpoint record in the WAL. */
  checkpoint: CheckPointReport;
  parameters: ControlState['parameters'];
  segmentSize: number;
}

export interface CheckPointReport extends Omit<CheckPoint, 'redo' | 'nextXid'> {
  location: string;
  redo: string;
  redoFile: string;
  /** epoch:xid */
  nextXid: string;
}

interface Found {
  state: ControlState;
  appliedLsn: Lsn;
  horizon: Lsn;
  commitLsn: Lsn | null;
  epoch: number | null;
}

/**
 * Queries the running nodes or, if none is running, reads the directory of one. Throws CLUSTER_MISSING,
 * INSPECT_NO_NODE.
 */
export async function controlData(root: string): Promise<{ data: ControlData; image: Buffer }> {
  const layout = clusterLayout(root);
  const manifest = Manifest.open(layout);
  const { volume, storageNodes } = manifest;
  manifest.close();
  const found = (await running(root)) ?? (await stopped(storageNodes.map(({ dir }) => dir)));
  const { state, appliedLsn, horizon, commitLsn, epoch } = found;
  const image = Buffer.from(state.controlImage, 'base64');
  const file = parseControlFile(image);
  const last = state.lastCheckpoint ?? { lsn: file.checkpointLsn, checkpoint: file.checkpoint };
  const data: ControlData = {
    volume: {
      id: volume.volumeId,
      directory: layout.root,
      branch: volume.isBranch
        ? (await import('../../cluster/branches/registry/branch-directory.js')).nameOfRoot(root)
        : 'main',
      epoch,
      copies: volume.copies,
      writeQuorum: volume.writeQuorum,
      readQuorum: volume.readQuorum,
      commitLsn: commitLsn === null ? null : formatLsn(commitLsn),
      appliedLsn: formatLsn(appliedLsn),
      horizon: formatLsn(horizon),
      oldestLsn: formatLsn(horizon),
      state: commitLsn === null ? 'shut down' : 'in production',
      nextXid: fullXid(state.checkpoint.nextXid),
      nextOid: state.checkpoint.nextOid,
    },
    systemIdentifier: state.systemIdentifier,
    controlVersion: file.controlVersion,
    catalogVersion: file.catalogVersion,
    checkpoint: {
      ...last.checkpoint,
      location: formatLsn(last.lsn),
      redo: formatLsn(last.checkpoint.redo),
      redoFile: segmentFileName(
        last.checkpoint.thisTimeLineId,
        Math.floor(last.checkpoint.redo / state.segmentSize),
        state.segmentSize,
      ),
      nextXid: fullXid(last.checkpoint.nextXid),
    },
    parameters: state.parameters,
    segmentSize: state.segmentSize,
  };
  return { data, image };
}

async function running(root: string): Promise<Found | null> {
  let volume: VolumeTool;
  try {
    volume = await VolumeTool.open(root);
  } catch (err) {
    if (isDbError(err, 'INSPECT_NO_NODE')) return null;
    throw err;
  }
  try {
    const { commitLsn } = volume;
    return await volume.ask(async (client, { appliedLsn, gcLsn, promisedEpoch }) => ({
      state: await client.controlState({ lsn: appliedLsn }),
      appliedLsn,
      horizon: gcLsn,
      commitLsn,
      epoch: promisedEpoch,
    }));
  } finally {
    volume.close();
  }
}

async function stopped(dirs: readonly string[]): Promise<Found> {
  // Loaded only here: it imports RocksDB and redo, which a running cluster does not need.
  const { openStoppedStore } = await import('./stopped-store.js');
  let best: Found | null = null;
  let problem = 'there is none on this machine';
  for (const dir of dirs.filter((name) => existsSync(name))) {
    const opened = await openStoppedStore(dir);
    if (typeof opened === 'string') {
      problem = opened;
      continue;
    }
    const { store, close } = opened;
    try {
      const { appliedLsn, horizon } = store;
      const snapshot = store.controlSnapshot(appliedLsn);
      if (snapshot && appliedLsn > (best?.appliedLsn ?? 0))
        best = { state: snapshot.state, appliedLsn, horizon, commitLsn: null, epoch: null };
    } finally {
      await close();
    }
  }
  if (best) return best;
  throw new DbError('INSPECT_NO_NODE', `no storage node can be read: ${problem}`, {
    hint: 'Check the nodes with: aurora status',
  });
}

type Row = [label: string, value: string | number];

const LABEL_WIDTH = 38;
const WAL_LEVELS = ['minimal', 'replica', 'logical'];

/** The volume's own lines, then the layout of pg_controldata of its major version. */
export function controlDataText({ data, image }: { data: ControlData; image: Buffer }): string {
  const { volume, checkpoint: cp, parameters: p } = data;
  const file = parseControlFile(image);
  const lsnText = (text: string): string => lsnTextOf(file, text);
  const onOff = (on: boolean): string => (on ? 'on' : 'off');
  const decoding: Row[] =
    cp.logicalDecoding === undefined
      ? []
      : [["Latest checkpoint's logical decoding", onOff(cp.logicalDecoding)]];
  const rows: Row[] = [
    ['Volume identifier', volume.id],
    ['Volume directory', volume.directory],
    ['Branch', volume.branch],
    ['Epoch', volume.epoch ?? '-'],
    ['Copies', volume.copies],
    ['Write quorum', volume.writeQuorum],
    ['Read quorum', volume.readQuorum],
    ['Commit LSN', volume.commitLsn ?? '-'],
    ['Applied LSN', volume.appliedLsn],
    ['Oldest LSN kept', volume.horizon],
    ["Next start's NextXID", volume.nextXid],
    ["Next start's NextOID", volume.nextOid],
    ['pg_control version number', data.controlVersion],
    ['Catalog version number', data.catalogVersion],
    ['Database system identifier', data.systemIdentifier],
    ['Database cluster state', volume.state],
    ['pg_control last modified', ctime(new Date(cp.time * 1000))],
    ['Latest checkpoint location', lsnText(cp.location)],
    ["Latest checkpoint's REDO location", lsnText(cp.redo)],
    ["Latest checkpoint's REDO WAL file", cp.redoFile],
    ["Latest checkpoint's TimeLineID", cp.thisTimeLineId],
    ["Latest checkpoint's PrevTimeLineID", cp.prevTimeLineId],
    ["Latest checkpoint's full_page_writes", onOff(cp.fullPageWrites)],
    ...decoding,
    ["Latest checkpoint's NextXID", cp.nextXid],
    ["Latest checkpoint's NextOID", cp.nextOid],
    ["Latest checkpoint's NextMultiXactId", cp.nextMulti],
    ["Latest checkpoint's NextMultiOffset", cp.nextMultiOffset],
    ["Latest checkpoint's oldestXID", cp.oldestXid],
    ["Latest checkpoint's oldestXID's DB", cp.oldestXidDb],
    ["Latest checkpoint's oldestActiveXID", cp.oldestActiveXid],
    ["Latest checkpoint's oldestMultiXid", cp.oldestMulti],
    ["Latest checkpoint's oldestMulti's DB", cp.oldestMultiDb],
    ["Latest checkpoint's oldestCommitTsXid", cp.oldestCommitTsXid],
    ["Latest checkpoint's newestCommitTsXid", cp.newestCommitTsXid],
    ['Time of latest checkpoint', ctime(new Date(cp.time * 1000))],
    ['Fake LSN counter for unlogged rels', lsnText(formatLsn(file.fakeLsn))],
    ['Minimum recovery ending location', lsnText('0/0')],
    ["Min recovery ending loc's timeline", 0],
    ['Backup start location', lsnText('0/0')],
    ['Backup end location', lsnText('0/0')],
    ['End-of-backup record required', 'no'],
    ['wal_level setting', WAL_LEVELS[p.walLevel] ?? `unrecognized (${p.walLevel})`],
    ['wal_log_hints setting', onOff(p.walLogHints)],
    ['max_connections setting', p.maxConnections],
    ['max_worker_processes setting', p.maxWorkerProcesses],
    ['max_wal_senders setting', p.maxWalSenders],
    ['max_prepared_xacts setting', p.maxPreparedXacts],
    ['max_locks_per_xact setting', p.maxLocksPerXact],
    ['track_commit_timestamp setting', onOff(p.trackCommitTimestamp)],
    ...builtIn(image, majorOf(file)),
  ];
  return rows.map(([label, value]) => `${`${label}:`.padEnd(LABEL_WIDTH)}${value}`).join('\n');
}

/** The constants that PostgreSQL was built with; see control-file.ts for the layout. */
function builtIn(image: Buffer, major: Major): Row[] {
  const u32 = (at: number): number => image.readUInt32LE(at);
  const { buildAt, walBlockSizeAt: wal, checksumVersionAt } = controlLayout(major);
  const signednessAt = checksumVersionAt + 4;
  const signedness: Row = ['Default char data signedness', image[signednessAt] ? 'signed' : 'unsigned'];
  const nonceAt = signednessAt + Number(major.hasCharSignedness);
  const slru: Row = ['Pages per SLRU segment', u32(buildAt + 20)];
  return [
    ['Maximum data alignment', u32(buildAt)],
    ['Database block size', u32(buildAt + 12)],
    ['Blocks per segment of large relation', u32(buildAt + 16)],
    ...(buildAt + 20 < wal ? [slru] : []),
    ['WAL block size', u32(wal)],
    ['Bytes per WAL segment', u32(wal + 4)],
    ['Maximum length of identifiers', u32(wal + 8)],
    ['Maximum columns in an index', u32(wal + 12)],
    ['Maximum size of a TOAST chunk', u32(wal + 16)],
    ['Size of a large-object chunk', u32(wal + 20)],
    ['Date/time type storage', '64-bit integers'],
    ['Float8 argument passing', image[wal + 24] ? 'by value' : 'by reference'],
    ['Data page checksum version', u32(checksumVersionAt)],
    ...(major.hasCharSignedness ? [signedness] : []),
    ['Mock authentication nonce', image.toString('hex', nonceAt, nonceAt + 32)],
  ];
}

function fullXid(value: number): string {
  return `${Math.floor(value / 2 ** 32)}:${value % 2 ** 32}`;
}
