/**
 * A standalone storage node, which runs without a cluster directory, typically on another host. Its own
 * directory holds everything: node.json (its start options), node/ (WAL, pages, identity), run/ and log/. It
 * finds the other nodes through the members that it is told to join, and is added with `aurora storage add ID
 * --address`.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';
import { DbError, errorMessage } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { TEXT, whole } from '../../base/rules.js';
import { parseStored, withFields } from '../../base/stored-json.js';
import { signalTo } from '../../base/daemon/signals.js';
import { pollUntil } from '../../base/time/waiting.js';
import type { NodeStatus } from '../../net/node-status.js';
import { loadSecret } from '../../net/security/secret.js';
import { TlsCredentials, type TlsFiles } from '../../net/security/tls.js';
import { StorageClient } from '../../net/storage-client.js';
import { endpointOf } from '../../storage/config.js';
import { LOG_DIRECTORY } from '../../storage/directories.js';
import { recordWalDirectory, removeWalDirectory, type NodeAt } from '../../storage/wal-directory.js';
import { warnOfUnarchived } from '../daemons/backup-warning.js';
import { endDaemon, startDaemon } from '../daemons/daemon-process.js';
import { moveWal } from '../files/move-wal.js';
import { makeDirectories, removeEmpty } from '../files/new-directory.js';
import { Interrupt } from '../operation/interrupt.js';
import type { Operation } from '../operation/operation.js';
import { keptPoolSettings } from '../records/pool-settings.js';
import { storageDaemonName, runningPid, runningProcess, isStorageActive } from '../directory/running.js';

const ASK_MS = 3000;
/** A member that can be reached answers at once. */
const JOIN_MS = 5000;
const JOIN_POLL_MS = 100;
/** All entries of a node's directory. */
const PARTS = ['node', '.node.wal-dir', 'log', 'run', 'node.json', 'node.json.new'];

/** The contents of node.json; with the directory added, also the daemon's configuration. */
export interface StandaloneConfig {
  readonly volumeId: string;
  readonly nodeId: string;
  readonly host: string;
  readonly port: number;
  readonly advertise: string;
  readonly join: readonly string[];
  readonly secretFile: string;
  /** From "aurora cert issue node:ID"; null: plain text, on loopback only. */
  readonly tls: TlsFiles | null;
}

const fileOf = (dir: string): string => path.join(dir, 'node.json');
const runDirOf = (dir: string): string => path.join(dir, 'run');
const nodeAt = (dir: string, { nodeId, volumeId }: StandaloneConfig): NodeAt => ({
  dir: path.join(dir, 'node'),
  nodeId,
  volumeId,
});

/** Whether this is the directory of such a node. */
export function isStandastandaloneNode(dir: string): boolean {
  return existsSync(fileOf(dir));
}

/** Throws CLUSTER_NODE when it cannot be read. */
export function readStandastandaloneNode(dir: string): StandaloneConfig {
  try {
    const schema = withFields({ volumeId: TEXT, nodeId: TEXT, port: whole(0), secretFile: TEXT });
    return parseStored(readFileSync(fileOf(dir), 'utf8'), schema, () => new Error('it is damaged'));
  } catch (cause) {
    throw new DbError('CLUSTER_NODE', `could not read ${fileOf(dir)}: ${errorMessage(cause)}`, { cause });
  }
}

/**
 * Creates a node's directory, or updates the addresses in an existing one, and starts the node. If a new node
 * fails to start or is interrupted, its files are removed. Throws USAGE_ADDRESS, USAGE_DIR, CLUSTER_NODE for
 * another node's directory, INTERRUPTED, and what startStandastandaloneNode throws.
 */
export async function joinStandastandaloneNode(
  operation: Operation,
  node: StandaloneConfig,
  walDir?: string,
): Promise<{ pid: number }> {
  const { root: dir, timeoutMs, cancellation } = operation;
  const isNew = !isStandastandaloneNode(dir);
  // After the loss of its directory a node finds its former WAL there, which a failed start must not delete.
  const hadWal = walDir !== undefined && existsSync(path.join(walDir, node.nodeId, LOG_DIRECTORY));
  const made = prepareStandastandaloneNode(dir, node);
  const name = storageDaemonName(node.nodeId);
  using interrupt = new Interrupt(() => {
    signalTo(runningProcess(runDirOf(dir), name), 'SIGTERM');
  }, cancellation);
  try {
    const started = await startStandastandaloneNode(operation, walDir);
    interrupt.check();
    return started;
  } catch (err) {
    if (isNew || interrupt.caught !== null) await endDaemon(runDirOf(dir), name, 'SIGTERM', timeoutMs);
    if (isNew) {
      if (!hadWal) removeWalDirectory(nodeAt(dir, node));
      for (const part of PARTS) rmSync(path.join(dir, part), { recursive: true, force: true });
      removeEmpty(made);
    }
    interrupt.check();
    throw err;
  }
}

/** Waits until a running node has received the list of members. Returns false after the time-out. */
export async function hasJoined(dir: string): Promise<boolean> {
  let status: NodeStatus | null = null;
  const isDecided = async (): Promise<boolean> =>
    (status = await standaloneNodeStatus(dir))?.membership.configuration !== null;
  return (await pollUntil(isDecided, JOIN_MS, JOIN_POLL_MS)) && status !== null;
}

/** Returns the directories that it made, the outermost first. */
function prepareStandastandaloneNode(dir: string, node: StandaloneConfig): string[] {
  for (const address of [`${node.host}:${node.port}`, node.advertise, ...node.join])
    if (!endpointOf(address))
      throw new DbError('USAGE_ADDRESS', `invalid address "${address}"`, { hint: 'Write it as HOST:PORT.' });
  if (isStandastandaloneNode(dir)) {
    const { volumeId, nodeId } = readStandastandaloneNode(dir);
    if (volumeId !== node.volumeId || nodeId !== node.nodeId)
      throw new DbError('CLUSTER_NODE', `"${dir}" belongs to storage node ${nodeId} of volume ${volumeId}`);
  }
  if (!isStandastandaloneNode(dir) && existsSync(dir) && readdirSync(dir).length > 0)
    throw new DbError('USAGE_DIR', `directory "${dir}" exists but is not empty`, {
      hint: 'Give the node a directory of its own. The files in it do not belong to a storage node.',
    });
  loadSecret(node.secretFile);
  if (node.tls) TlsCredentials.load(node.tls).assertOf(`node:${node.nodeId}`);
  const made = makeDirectories(dir, 0o700);
  makeDirectories(runDirOf(dir), 0o700);
  replaceFileNow(fileOf(dir), `${JSON.stringify(node, null, 2)}\n`);
  return made;
}

/** With `walDir`, the node's WAL is moved there first. Throws the node's error, USAGE_WAL_DIR, CLUSTER_RUNNING. */
export async function startStandastandaloneNode(
  { root: dir, timeoutMs }: Operation,
  walDir?: string,
): Promise<{ pid: number }> {
  const node = readStandastandaloneNode(dir);
  const name = storageDaemonName(node.nodeId);
  const runDir = runDirOf(dir);
  const pid = runningPid(runDir, name);
  if (pid !== null)
    throw new DbError('CLUSTER_RUNNING', `storage node ${node.nodeId} is already running (PID: ${pid})`);
  const config = { ...node, ...nodeAt(dir, node), ...keptPoolSettings(dir) };
  makeDirectories(config.dir, 0o700);
  if (walDir === undefined) recordWalDirectory(config.dir);
  else await moveWal(config, walDir, isStorageActive({ run: runDir }, node.nodeId));
  const logFile = path.join(dir, 'log', `${name}.log`);
  return startDaemon({ kind: 'storage', name, runDir, logFile, config }, timeoutMs);
}

/** Returns false if the node was not running. Throws CLUSTER_TIMEOUT. */
export async function stopStandastandaloneNode({ root: dir, timeoutMs, warn }: Operation): Promise<boolean> {
  const node = readStandastandaloneNode(dir);
  const { nodeId } = node;
  const name = storageDaemonName(nodeId);
  if (!isStorageActive({ run: runDirOf(dir) }, nodeId)) return false;
  if (!(await endDaemon(runDirOf(dir), name, 'SIGTERM', timeoutMs)))
    throw new DbError('CLUSTER_TIMEOUT', `storage node ${nodeId} does not shut down`);
  warnOfUnarchived(null, [{ id: nodeId, dir: nodeAt(dir, node).dir }], { warn });
  return true;
}

/** Returns the node's status; null when it does not run. Throws NET_*. */
export async function standaloneNodeStatus(dir: string): Promise<NodeStatus | null> {
  const node = readStandastandaloneNode(dir);
  if (runningPid(runDirOf(dir), storageDaemonName(node.nodeId)) === null) return null;
  using client = await StorageClient.connect(node, {
    secret: loadSecret(node.secretFile),
    tls: node.tls ? TlsCredentials.load(node.tls) : null,
    volumeId: node.volumeId,
    role: 'tool',
    clientId: 'status',
    nodeId: node.nodeId,
    connectTimeoutMs: ASK_MS,
  });
  return await client.status(ASK_MS);
}
