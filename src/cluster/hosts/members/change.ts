/**
 * `aurora storage add`, `remove` and `replace`: change the members of a running volume, one step at a time
 * (engine/quorum/membership.ts).
 *
 * Each step starts from a settled configuration. The next one is first written to the document that the
 * storage nodes keep (hosts/document.ts), so that no two hosts use the same generation, and then to the
 * volume's record. All nodes receive it, and a writer settles it.
 *
 * All progress is stored in the record and on the nodes, so a command that dies continues where it left off
 * when it is run again. ^C stops it between two steps.
 */
import { mkdirSync, readdirSync, rmdirSync, rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError, isDbError } from '../../../engine/errors.js';
import {
  defaultQuorum,
  quorumOf,
  votersOf,
  type Configuration,
  type Member,
} from '../../../engine/quorum/index.js';
import type { NodeStatus } from '../../../net/node-status.js';
import type { StorageClient } from '../../../net/storage-client.js';
import { removeWalDirectory, walDirectoryOf, type NodeAt } from '../../../storage/wal-directory.js';
import { changeDocument, readDocument } from '../document.js';
import { nextDocument } from '../../directory/members-document.js';
import { endDaemon } from '../../daemons/daemon-process.js';
import { Interrupt, type Cancellation } from '../../daemons/interrupt.js';
import type { ClusterLayout } from '../../directory/layout.js';
import { whileChanging } from '../../directory/lock.js';
import { checkWalDirectory, moveWal } from '../../directory/move-wal.js';
import type { Manifest, StorageNodeInfo } from '../../directory/manifest.js';
import type { VolumeRecord } from '../../directory/volume-record.js';
import { assertEven, emptiestZone, zoneTolerance } from './zones.js';
import { nodeAddress } from '../../network.js';
import { startStorageNode } from '../../daemons/start.js';
import { problemText, rebuildText } from '../../../net/node-problems.js';
import { storageDaemonName, forgetDaemon, isStorageActive, storagePid } from '../../directory/running.js';
import { Cluster } from '../../directory/cluster.js';
import { ASK_TIMEOUT_MS, NodeClients } from '../../status/node-clients.js';

const ROUND_MS = 300;
/**
 * The pause before a progress line is repeated, and the pause before one that differs only in its numbers.
 */
const REPEAT_MS = 10_000;
const PROGRESS_MS = 2000;
const STOP_MS = 30_000;
/** A node that is at most this far behind can catch up from the writer's stream. */
const LAG_BYTES = 8 * 1024 * 1024;
const GO_ON = 'Finished steps are kept: run the same command again to continue.';

export interface ChangeOptions {
  root: string;
  /** For the whole command; finished steps stay done. */
  timeoutMs: number;
  /** Allow an uneven spread over the zones. */
  force: boolean;
  progress?: ((line: string) => void) | undefined;
  /** Default: the signals of this process. */
  cancellation?: Cancellation;
  /**
   * Applies the change to the branches. It is called before a node is removed, with its name, and after one
   * is added. Absent if the volume that changes is itself a branch.
   */
  others?: ((without?: string) => Promise<void>) | undefined;
}

export interface AddOptions extends ChangeOptions {
  /** 'auto': the next number, or the node that is being added already. */
  id: string;
  zone?: string | undefined;
  /** A node that runs elsewhere (aurora storage start --join). */
  at?: { host: string; port: number } | undefined;
  /** A node on this host keeps its WAL in a subdirectory of this one. Default: in its own directory. */
  walDir?: string | undefined;
  /** False: it stays a page node. */
  votes?: boolean;
}

export interface ChangeResult {
  id: string;
  generation: number;
  copies: number;
  writeQuorum: number;
  readQuorum: number;
}

/** Adds a node, or continues adding it. Throws MEMBER_*, CLUSTER_*. */
export function addStorageNode(options: AddOptions): Promise<ChangeResult> {
  return withChange(options, (change) => change.add(options));
}

/** Removes a node, or continues removing it; it is stopped when it runs here. Throws MEMBER_*, CLUSTER_*. */
export function removeStorageNode(
  options: ChangeOptions & { id: string; deleteData: boolean },
): Promise<ChangeResult> {
  return withChange(options, (change) => change.remove(options.id, options.deleteData));
}

/** Adds a node, then removes another, which may be dead. Throws MEMBER_*, CLUSTER_*. */
export function replaceStorageNode(
  options: AddOptions & { old: string; deleteData: boolean },
): Promise<ChangeResult> {
  return withChange(options, async (change) => {
    const { old, deleteData } = options;
    const added = await change.addInstead(old, options);
    await change.remove(old, deleteData, true);
    return { ...change.result(added), id: added };
  });
}

async function withChange(
  options: ChangeOptions,
  work: (change: Change) => Promise<ChangeResult>,
): Promise<ChangeResult> {
  return Cluster.use(options.root, async ({ layout, manifest }) => {
    return await whileChanging(layout, async () => {
      const interrupt = new Interrupt(undefined, options.cancellation);
      const change = new Change(layout, manifest, options, interrupt);
      try {
        await change.catchUp();
        return await work(change);
      } finally {
        change.close();
        interrupt.release();
      }
    });
  });
}

class Change {
  private readonly deadline: number;
  /** Open connections: a rebuild may take hours, and is polled several times a second. */
  private readonly nodes: NodeClients;
  /**
   * In a cluster's directory, this is the record of its storage nodes, whichever volume is main. `others`
   * updates the branches.
   */
  private readonly record: VolumeRecord;
  private saidLast = '';
  private saidAt = 0;

  constructor(
    private readonly layout: ClusterLayout,
    private readonly manifest: Manifest,
    private readonly options: ChangeOptions,
    private readonly interrupt: Interrupt,
  ) {
    this.record = manifest.stored;
    this.nodes = new NodeClients(layout.root, { clientId: 'storage', volumeId: this.record.volumeId });
    this.deadline = Date.now() + options.timeoutMs;
  }

  close(): void {
    this.nodes.close();
  }

  /** Adopts the changes that commands on other hosts have made. */
  async catchUp(): Promise<void> {
    try {
      await readDocument({ layout: this.layout, record: this.record, nodes: this.nodes });
    } catch (err) {
      if (!isDbError(err, 'DOCUMENT_TOO_FEW')) throw err; // the next step reports this, if there is one
    }
  }

  result(id: string): ChangeResult {
    const { generation, writeQuorum, readQuorum } = this.record.configuration;
    return { id, generation, copies: votersOf(this.record.configuration).length, writeQuorum, readQuorum };
  }

  async add(options: AddOptions, replaces?: string): Promise<ChangeResult> {
    const id = this.chooseId(options.id);
    const found = this.member(id);
    if (found?.voter) {
      await this.settled();
      this.say(`storage node ${id} is a member already`);
      return this.result(id);
    }
    if (found) this.say(`storage node ${id} is being added already: continuing`);
    else await this.begin(id, options, replaces);
    await this.startIfLocal(id, options.walDir);
    await this.settled();
    await this.rebuilt(id);
    const { configuration } = this.record;
    if (options.votes !== false)
      await this.step(
        configuration.members.map((m) => (m.id === id ? { ...m, voter: true } : m)),
        `storage node ${id} gets its vote`,
      );
    await this.options.others?.();
    return this.result(id);
  }

  /**
   * Adds the node that replaces `old`, or continues with the one that an earlier run of the command began to
   * add.
   */
  async addInstead(old: string, options: AddOptions): Promise<string> {
    const begun = this.record.membership.replacing?.[old];
    const leaving = this.record.storageNodes.some((node) => node.id === old);
    if (!this.member(old) && !(begun && leaving)) throw this.noNode(old);
    const id = begun ?? this.chooseId(options.id);
    if (id === old)
      throw new DbError('USAGE_NODE_ID', `storage node ${id} cannot replace itself`, {
        hint: 'A node with a new disk is a new node: omit its name, or give another one.',
      });
    if (begun === undefined && this.member(id)?.voter)
      throw new DbError(
        'USAGE_NODE_ID',
        `storage node ${id} is already a member; replacing another node with it would leave one copy fewer`,
        {
          hint: `Omit the name to get a new node. To take node ${old} out for good: aurora storage remove ${old}`,
        },
      );
    const zone = options.zone ?? this.member(old)?.zone;
    await this.add({ ...options, id, zone }, old);
    return id;
  }

  async remove(id: string, deleteData: boolean, replaced = false): Promise<ChangeResult> {
    const member = this.member(id);
    const row = this.record.storageNodes.find((node) => node.id === id);
    if (!row) throw this.noNode(id);
    if (member) {
      const { configuration } = this.record;
      const members = configuration.members.filter((m) => m.id !== id);
      if (members.length === 0) throw new DbError('MEMBER_LAST', `storage node ${id} holds the only copy`);
      if (!this.options.force && !replaced) assertEven(configuration, { members });
      await this.options.others?.(id);
      await this.step(members, `storage node ${id} is taken out`);
      if (!replaced) this.warnOfTheNextLoss();
    } else await this.settled();
    await this.sendConfiguration();
    const name = storageDaemonName(id);
    if (isStorageActive(this.layout, id)) {
      this.say(`stopping storage node ${id}`);
      if (!(await endDaemon(this.layout.run, name, 'SIGTERM', STOP_MS)))
        await endDaemon(this.layout.run, name, 'SIGKILL', STOP_MS);
    }
    this.record.forgetNode(id);
    forgetDaemon(this.layout.run, name);
    if (row.dir === '')
      this.say(`storage node ${id} at ${row.host}:${row.port} can be stopped, and its data deleted`);
    else if (deleteData) {
      removeWalDirectory(this.nodeAt(row));
      rmSync(row.dir, { recursive: true, force: true });
    } else {
      const walDir = walDirectoryOf(row.dir);
      this.say(`its data is left in ${row.dir}${walDir === null ? '' : ` and ${walDir}`}`);
    }
    return this.result(id);
  }

  /** Warns what one more failure would mean, if there is no node to spare. */
  private warnOfTheNextLoss(): void {
    const { writeQuorum, electQuorum, voters } = quorumOf(this.record.configuration);
    if (voters.length > Math.max(writeQuorum, electQuorum)) return;
    this.say(
      voters.length === 1
        ? `warning: storage node ${voters[0]} has the only copy now: all data is lost if it is`
        : `warning: every commit needs all of the ${voters.length} copies left: while one of their nodes is gone, writes wait and no compute can start`,
    );
  }

  private chooseId(wanted: string): string {
    const { members, retired } = this.record.membership;
    const taken = [...this.record.storageNodes.map((node) => node.id), ...retired];
    if (wanted === 'auto') {
      // With several hosts, the joining node may belong to another one, which will finish adding it.
      const isOurs = (id: string): boolean =>
        !this.manifest.volume.network ||
        this.record.storageNodes.some((node) => node.id === id && node.dir !== '');
      const joining = members.find(({ id, voter }) => !voter && isOurs(id));
      return joining?.id ?? String(Math.max(0, ...taken.map(Number).filter(Number.isInteger)) + 1);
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

  private async begin(id: string, options: AddOptions, replaces: string | undefined): Promise<void> {
    const { configuration } = this.record;
    const other = configuration.members.find(({ voter }) => !voter);
    if (other && !this.record.isSpread)
      throw new DbError('MEMBER_CHANGING', `storage node ${other.id} is being added: one change at a time`, {
        hint: `Finish it with "aurora storage add ${other.id}", or give it up with "aurora storage remove ${other.id}".`,
      });
    const zone = options.zone ?? emptiestZone(configuration);
    const { at } = options;
    // A storage node takes part in a branch once it learns that it is a member.
    if (at && !this.manifest.volume.isBranch) await this.assertServes(id, at);
    const dir = at ? '' : this.record.nodeDir(id);
    if (!at && options.walDir !== undefined) checkWalDirectory({ dir, nodeId: id }, options.walDir);
    const { host, port } = at ?? (await nodeAddress(this.manifest.volume.network, this.localPorts()));
    const newcomer: Member = { id, host, port, zone, voter: false };
    const members = [...configuration.members, newcomer];
    if (!this.options.force) assertEven(configuration, { members: members.filter((m) => m.id !== replaces) });
    const node: StorageNodeInfo = { id, host, port, dir };
    await this.step(
      members,
      `storage node ${id}${zone === '' ? '' : ` in zone ${zone}`} joins, without a vote yet`,
      {
        node,
        ...(replaces && { replaces }),
        before: () => dir !== '' && mkdirSync(dir, { recursive: true, mode: 0o700 }),
        after: () => this.startIfLocal(id, options.walDir),
      },
    );
  }

  /** Stores the next generation, sends it to all nodes, and waits until it is settled. */
  private async step(
    members: readonly Member[],
    what: string,
    extra: {
      node?: StorageNodeInfo;
      replaces?: string;
      before?: () => void;
      after?: () => Promise<void>;
    } = {},
  ): Promise<void> {
    await this.settled();
    this.interrupt.check(GO_ON);
    const { configuration } = this.record;
    const voters = members.filter(({ voter }) => voter).length;
    const next: Configuration = { generation: configuration.generation + 1, members, ...this.sizes(voters) };
    await this.assertSound(next);
    extra.before?.();
    await this.claim(next, extra);
    const { writeQuorum, readQuorum, generation } = next;
    this.say(
      `${what}: generation ${generation}, ${voters} copies, write quorum ${writeQuorum}, read quorum ${readQuorum}`,
    );
    const [before, now] = [zoneTolerance(configuration), zoneTolerance(next)];
    if (before?.keepsDataWithoutAZoneAndOne && !now?.keepsDataWithoutAZoneAndOne)
      this.say('warning: with these copies, a whole zone and one more node may not be lost at once');
    if (before?.writesWithoutAZone && !now?.writesWithoutAZone)
      this.say('warning: with these copies, writes stop if a whole zone is lost');
    await extra.after?.();
    await this.settled();
  }

  /** Claims the next generation for this command, in the document and in the record. */
  private async claim(
    next: Configuration,
    extra: { node?: StorageNodeInfo; replaces?: string },
  ): Promise<void> {
    const { layout, record, nodes } = this;
    try {
      await changeDocument({ layout, record, nodes, isAlone: this.options.force }, (now) =>
        nextDocument(layout, record, now, next, extra),
      );
    } catch (err) {
      const dir = extra.node?.dir;
      if (dir && readdirSync(dir).length === 0) rmdirSync(dir);
      throw err;
    }
    // Reading the document again from its new members may already have updated the record.
    if (record.membership.generation < next.generation) record.change(next, extra);
  }

  /**
   * Chooses quorums as initdb does. If the volume was created with custom quorums, each copy that is added or
   * removed changes the write quorum by one instead.
   */
  private sizes(voters: number): { writeQuorum: number; readQuorum: number } {
    const { writeQuorum, readQuorum } = this.record.configuration;
    const copies = votersOf(this.record.configuration).length;
    const usual = defaultQuorum(copies);
    if (copies === voters) return { writeQuorum, readQuorum };
    if (usual.writeQuorum === writeQuorum && usual.readQuorum === readQuorum) return defaultQuorum(voters);
    const write = Math.min(voters, Math.max(Math.floor(voters / 2) + 1, writeQuorum + voters - copies));
    return {
      writeQuorum: write,
      readQuorum: Math.max(1, Math.min(voters, Math.max(readQuorum, voters - write + 1))),
    };
  }

  /** Checks that enough of the future voters are running, voting and up to date. Throws MEMBER_TOO_FEW. */
  private async assertSound(next: Configuration): Promise<void> {
    const { writeQuorum, electQuorum, voters } = quorumOf(next);
    const needed = Math.max(writeQuorum, electQuorum);
    const statuses = await this.ask();
    const commit = Math.max(0, ...[...statuses.values()].map((status) => status.commitLsn));
    const well = voters.filter((id) => {
      const status = statuses.get(id);
      return status?.voter === true && status.scl >= commit - LAG_BYTES;
    });
    if (well.length >= needed) return;
    const missing = voters.filter((id) => !well.includes(id));
    throw new DbError(
      'MEMBER_TOO_FEW',
      `${needed} of the ${voters.length} nodes that would hold the volume must be running, vote and keep up; ${well.length} are (not ${missing.join(', ')})`,
      { reaction: 'usage', hint: 'Check them with: aurora storage status' },
    );
  }

  /** Waits until a writer has settled the present generation, sending it to all nodes meanwhile. */
  private async settled(): Promise<void> {
    const { generation } = this.record.configuration;
    while (this.record.membership.settled < generation) {
      const statuses = await this.sendConfiguration();
      const known = Math.max(0, ...[...statuses.values()].map((status) => status.membership.settled));
      if (known >= generation) this.record.setSettled(generation);
      else await this.wait(`waiting for the primary to commit in generation ${generation}`);
    }
  }

  /** Waits until the node has all pages and WAL, and may vote. */
  private async rebuilt(id: string): Promise<void> {
    for (;;) {
      const statuses = await this.sendConfiguration();
      const status = statuses.get(id);
      const commit = Math.max(0, ...[...statuses.values()].map(({ commitLsn }) => commitLsn));
      if (status?.voter && status.rebuild === null && status.scl >= commit - LAG_BYTES) return;
      if (!status) {
        await this.startIfLocal(id);
        await this.wait(`storage node ${id} does not answer`);
        continue;
      }
      const state =
        rebuildText(status) ?? problemText(status) ?? `has WAL up to the last ${commit - status.scl} bytes`;
      await this.wait(`storage node ${id}: ${state}`);
    }
  }

  private async startIfLocal(id: string, walDir?: string): Promise<void> {
    const node = this.record.storageNodes.find((n) => n.id === id)!;
    if (node.dir === '') return;
    const isRunning = storagePid(this.layout, id) !== null;
    if (!isRunning) mkdirSync(node.dir, { recursive: true, mode: 0o700 });
    if (walDir !== undefined) await moveWal(this.nodeAt(node), walDir, isStorageActive(this.layout, id));
    if (isRunning) return;
    this.say(`starting storage node ${id}`);
    await startStorageNode(this.layout, this.manifest, this.manifest.volume, node, this.remainingMs());
  }

  private nodeAt({ id, dir }: StorageNodeInfo): NodeAt {
    return { dir, nodeId: id, volumeId: this.record.volumeId };
  }

  /** Sends the recorded configuration to every node that can be reached, and returns their statuses. */
  private async sendConfiguration(): Promise<Map<string, NodeStatus>> {
    const { configuration, membership } = this.record;
    return this.ask((client) =>
      client.configure({ configuration, settled: membership.settled }, ASK_TIMEOUT_MS),
    );
  }

  private async ask(before?: (client: StorageClient) => Promise<unknown>): Promise<Map<string, NodeStatus>> {
    const answers = await this.nodes.askAllSettled(async (client) => {
      await before?.(client);
      return client.status(ASK_TIMEOUT_MS);
    });
    const statuses = new Map(answers.flatMap(({ id, value }) => (value ? [[id, value] as const] : [])));
    if (statuses.size === 0)
      throw new DbError('CLUSTER_NOT_RUNNING', 'not one storage node of the cluster answers', {
        cause: answers.find(({ cause }) => cause !== undefined)?.cause,
        hint: 'Start the cluster first, with: aurora start',
      });
    return statuses;
  }

  private async assertServes(id: string, at: { host: string; port: number }): Promise<void> {
    const client = await this.nodes.connect({ id, ...at });
    client.close();
  }

  private member(id: string): Member | undefined {
    return this.record.configuration.members.find((member) => member.id === id);
  }

  private noNode(id: string): DbError {
    const known = this.record.storageNodes.map((node) => node.id).join(', ');
    return new DbError('USAGE_NO_NODE', `there is no storage node ${id}`, { hint: `There are ${known}.` });
  }

  /** Lists the ports of this host's nodes, running or not. */
  private localPorts(): number[] {
    return this.record.storageNodes.filter(({ dir }) => dir !== '').map(({ port }) => port);
  }

  private remainingMs(): number {
    return Math.max(1000, this.deadline - Date.now());
  }

  /**
   * Pauses for one round, and reports `what` if it has changed or has not been reported for a while. Throws
   * CLUSTER_TIMEOUT.
   */
  private async wait(what: string): Promise<void> {
    if (Date.now() > this.deadline)
      throw new DbError('CLUSTER_TIMEOUT', `not done in time: ${what}`, {
        hint: GO_ON,
      });
    this.interrupt.check(GO_ON);
    const form = (line: string): string => line.replaceAll(/\d+/g, '#');
    const isSame = what === this.saidLast;
    const pauseMs = isSame ? REPEAT_MS : form(what) === form(this.saidLast) ? PROGRESS_MS : 0;
    if (Date.now() - this.saidAt >= pauseMs) this.say(what);
    await sleep(ROUND_MS);
  }

  private say(line: string): void {
    this.saidLast = line;
    this.saidAt = Date.now();
    this.options.progress?.(line);
  }
}
