/** A storage node's first and last step as a member: its name, address, directory and daemon. */
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import { DbError, errorMessage } from '../../base/errors.js';
import { quorumOf } from '../../engine/quorum/index.js';
import { loadPageSource, PAGE_SOURCE_FILE, removePageSource } from '../../storage/fetch/source-file.js';
import { removePin } from '../../storage/fetch/source-store.js';
import { removeWalDirectory, walDirectoryOf, type NodeAt } from '../../storage/wal-directory.js';
import { endDaemon } from '../daemons/daemon-process.js';
import { startStorageNode } from '../daemons/start.js';
import type { StorageNodeInfo } from '../records/manifest.js';
import { checkWalDirectory, moveWal } from '../files/move-wal.js';
import { forgetDaemon, isStorageActive, storageDaemonName, storagePid } from '../directory/running.js';
import { nodeAddress } from '../network.js';
import type { StepExtras, Steps } from './steps.js';

const STOP_MS = 30_000;

export interface NewNode {
  /** Default, or 'auto': the next number, or the node that is being added already. */
  id?: string | undefined;
  zone?: string | undefined;
  /** A node that runs elsewhere (aurora storage start --join). */
  at?: { host: string; port: number } | undefined;
  /** A node on this host keeps its WAL in a subdirectory of this one. Default: in its own directory. */
  walDir?: string | undefined;
}

/** `unfinished`: the members that are being added. Throws USAGE_NODE_ID. */
export function chooseId(
  { record, manifest }: Steps,
  wanted: string | undefined,
  unfinished: readonly string[],
): string {
  const { retired } = record.membership;
  if (wanted === undefined || wanted === 'auto') {
    const taken = [...record.storageNodes.map((node) => node.id), ...retired];
    // With several hosts, the joining node may belong to another one, which will finish adding it.
    const isOurs = (id: string): boolean =>
      !manifest.volume.network || record.storageNodes.some((node) => node.id === id && node.dir !== '');
    return unfinished.find(isOurs) ?? String(Math.max(0, ...taken.map(Number).filter(Number.isInteger)) + 1);
  }
  if (!/^[A-Za-z0-9][A-Za-z0-9_.-]{0,31}$/.test(wanted))
    throw new DbError('USAGE_NODE_ID', `invalid storage node name "${wanted}"`, {
      hint: 'Up to 32 letters, digits, "_", "." and "-".',
    });
  if (retired.includes(wanted))
    throw new DbError(
      'USAGE_NODE_ID',
      `there was a storage node ${wanted} before: names are not given twice`,
      {
        hint: 'Give another name, or none.',
      },
    );
  return wanted;
}

/** `isMember`: `id` is a full member, and no earlier run has added it for this purpose. Throws USAGE_NODE_ID. */
export function assertReplaces(id: string, old: string, isMember: boolean): void {
  if (id === old)
    throw new DbError('USAGE_NODE_ID', `storage node ${id} cannot replace itself`, {
      hint: 'A node with a new disk is a new node: omit its name, or give another one.',
    });
  if (isMember)
    throw new DbError(
      'USAGE_NODE_ID',
      `storage node ${id} is already a member; replacing another node with it would leave one copy fewer`,
      {
        hint: `Omit the name to get a new node. To take node ${old} out for good: aurora storage remove ${old}`,
      },
    );
}

/** Throws MEMBER_CHANGING. */
export function assertNoneUnfinished([other]: readonly string[]): void {
  if (other === undefined) return;
  throw new DbError('MEMBER_CHANGING', `storage node ${other} is being added: one change at a time`, {
    hint: `Finish it with "aurora storage add ${other}", or give it up with "aurora storage remove ${other}".`,
  });
}

/** Makes the node a member without a vote, and starts it if it is on this host. */
export async function enter(
  steps: Steps,
  { id, zone, at, walDir }: NewNode & { id: string; zone: string },
  extras: Pick<StepExtras, 'replaces' | 'amend' | 'after'> = {},
): Promise<void> {
  const { record, manifest, nodes } = steps;
  // A storage node takes part in a branch once it learns that it is a member.
  if (at && !manifest.volume.isBranch) (await nodes.connect({ id, ...at })).close();
  const dir = at ? '' : record.nodeDir(id);
  if (!at && walDir !== undefined) checkWalDirectory({ dir, nodeId: id }, walDir);
  const localPorts = record.storageNodes.filter((node) => node.dir !== '').map(({ port }) => port);
  const { host, port } = at ?? (await nodeAddress(manifest.volume.network, localPorts));
  await steps.step(
    [...steps.members, { id, host, port, zone, voter: false }],
    `storage node ${id}${zone === '' ? '' : ` in zone ${zone}`} joins${record.isSpread ? '' : ', without a vote yet'}`,
    {
      ...extras,
      node: { id, host, port, dir },
      before: () => dir !== '' && mkdirSync(dir, { recursive: true, mode: 0o700 }),
      after: async () => {
        await extras.after?.();
        await startIfLocal(steps, id, walDir);
      },
    },
  );
}

/** Starts a new member unless it runs, and waits until it is rebuilt. */
export async function startAndRebuild(steps: Steps, id: string, walDir: string | undefined): Promise<void> {
  await startIfLocal(steps, id, walDir);
  await steps.settled();
  await steps.rebuilt(id, () => startIfLocal(steps, id));
}

async function startIfLocal(steps: Steps, id: string, walDir?: string): Promise<void> {
  const { layout, manifest, record, waiter } = steps;
  const node = record.storageNodes.find((n) => n.id === id)!;
  if (node.dir === '') return;
  const isRunning = storagePid(layout, id) !== null;
  if (!isRunning) mkdirSync(node.dir, { recursive: true, mode: 0o700 });
  if (walDir !== undefined) await moveWal(nodeAt(steps, node), walDir, isStorageActive(layout, id));
  if (isRunning) return;
  waiter.say(`starting storage node ${id}`);
  await startStorageNode({ layout, manifest, timeoutMs: waiter.remainingMs }, node);
}

/** The step that ends a membership. */
export function takeOut(steps: Steps, id: string, extras?: StepExtras): Promise<void> {
  return steps.step(
    steps.members.filter((member) => member.id !== id),
    `storage node ${id} is taken out`,
    extras,
  );
}

/** Warns what one more failure would mean, if there is no voter to spare. */
export function warnOfTheNextLoss({ record, waiter }: Steps): void {
  const { writeQuorum, electQuorum, voters } = quorumOf(record.configuration);
  if (voters.length > Math.max(writeQuorum, electQuorum)) return;
  waiter.say(
    voters.length === 1
      ? `warning: storage node ${voters[0]} has the only copy now: all data is lost if it is`
      : `warning: every commit needs all of the ${voters.length} copies left: while one of their nodes is gone, writes wait and no compute can start`,
  );
}

/** Stops a former member if it runs here, and removes it from the record. */
export async function retire(steps: Steps, node: StorageNodeInfo, deleteData = false): Promise<void> {
  const { layout, record, waiter } = steps;
  const { id, host, port, dir } = node;
  await steps.settled();
  await steps.sendConfiguration();
  const name = storageDaemonName(id);
  if (isStorageActive(layout, id)) {
    waiter.say(`stopping storage node ${id}`);
    if (!(await endDaemon(layout.run, name, 'SIGTERM', STOP_MS)))
      await endDaemon(layout.run, name, 'SIGKILL', STOP_MS);
  }
  if (dir !== '') await leaveBackups(dir, (line) => waiter.say(line));
  record.forgetNode(id);
  forgetDaemon(layout.run, name);
  if (dir === '') waiter.say(`storage node ${id} at ${host}:${port} can be stopped, and its data deleted`);
  else if (deleteData) {
    removeWalDirectory(nodeAt(steps, node));
    rmSync(dir, { recursive: true, force: true });
  } else {
    const walDir = walDirectoryOf(dir);
    waiter.say(`its data is left in ${dir}${walDir === null ? '' : ` and ${walDir}`}`);
  }
}

/** A node that leaves during an instant restore would keep its pin, the credentials and the key. */
async function leaveBackups(dir: string, say: (line: string) => void): Promise<void> {
  if (!existsSync(path.join(dir, PAGE_SOURCE_FILE))) return;
  try {
    await removePin(loadPageSource(dir)!);
  } catch (err) {
    say(`warning: its pin in the backups stays until it expires: ${errorMessage(err)}`);
  }
  removePageSource(dir);
}

function nodeAt({ record }: Steps, { id, dir }: StorageNodeInfo): NodeAt {
  return { dir, nodeId: id, volumeId: record.volumeId };
}
