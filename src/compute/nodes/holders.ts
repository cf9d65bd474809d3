/**
 * Which storage nodes hold which groups of pages, and how far they have applied the WAL, as they have reported it.
 * A reader needs no placement: a node refuses a page that it lacks, so an outdated answer costs only another request.
 *
 * It learns from every status that a node sends for any reason, and asks for more only in a spread cluster.
 */
import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDbError } from '../../base/errors.js';
import { allGroups, hasGroup, type GroupMask } from '../../engine/placement/group-mask.js';
import { parseHeldGroups } from '../../engine/placement/held-groups.js';
import type { Striping } from '../../engine/placement/striping.js';
import type { NodeStatus } from '../../net/node-status.js';
import type { StorageClient } from '../../net/storage-client.js';

const ASK_MS = 2000;
/** The shortest interval between two questions to one node. */
const PAUSE_MS = 100;
/** While pages are read or written, an answer is replaced when it is this old. */
const STALE_MS = 5000;
const CHECK_MS = 1000;

interface Report {
  readonly held: GroupMask | 'all';
  /** The groups that the node has refused since. */
  readonly refused: Set<number>;
  readonly atMs: number;
}

interface HoldersEvents {
  /** A node has reported a placement, for the first time. */
  spread: [];
  /** A reader needs pages as of this LSN, which some node is not known to have applied. */
  wanted: [lsn: number];
}

export class Holders extends EventEmitter<HoldersEvents> {
  isSpread = false;
  /** Null until a node has reported that it holds only some pages. */
  striping: Striping | null = null;
  private members: readonly string[] = [];
  private readonly clients = new Map<string, StorageClient>();
  private readonly reports = new Map<string, Report>();
  private readonly applied = new Map<string, number>();
  private readonly asking = new WeakMap<StorageClient, Promise<void>>();
  private readonly askedAtMs = new WeakMap<StorageClient, number>();
  private checkedAtMs = -Infinity;
  private byGroup: string[][] | null = null;
  private distinct: string[][] | null = null;

  /** `now`: milliseconds that only grow. */
  constructor(private readonly now: () => number = () => performance.now()) {
    super();
  }

  /** Sets the volume's members, connected or not. The last report of one that is away still counts. */
  setMembers(nodeIds: readonly string[]): void {
    this.members = nodeIds;
    for (const known of [this.reports, this.applied])
      for (const nodeId of known.keys()) if (!nodeIds.includes(nodeId)) known.delete(nodeId);
    this.changed();
  }

  /** Adds a connected node. May be repeated. */
  add(client: StorageClient): void {
    if (this.clients.get(client.nodeId) === client) return;
    this.clients.set(client.nodeId, client);
    if (!this.members.includes(client.nodeId)) this.members = [...this.members, client.nodeId];
    if (this.isSpread) void this.refreshOne(client);
  }

  remove(client: StorageClient): void {
    if (this.clients.get(client.nodeId) === client) this.clients.delete(client.nodeId);
  }

  /** Records a node's status. Throws WIRE_BAD_VALUE. */
  heard(nodeId: string, status: Pick<NodeStatus, 'holdings' | 'appliedLsn' | 'placementVersion'>): void {
    if (!this.members.includes(nodeId)) return;
    const holdings = status.holdings && parseHeldGroups(status.holdings);
    const held = status.appliedLsn > 0 ? (holdings?.held ?? 'all') : '';
    const before = this.reports.get(nodeId);
    this.reports.set(nodeId, { held, refused: new Set(), atMs: this.now() });
    this.applied.set(nodeId, status.appliedLsn);
    this.striping ??= holdings?.striping ?? null;
    if (before?.held !== held || before.refused.size > 0) this.changed();
    if (this.isSpread || (!holdings && status.placementVersion === undefined)) return;
    this.isSpread = true;
    for (const client of this.clients.values()) if (client.nodeId !== nodeId) void this.refreshOne(client);
    this.emit('spread');
  }

  /** Records that a node has answered PAGE_NOT_HERE. Others have taken the group, so all are asked again. */
  refused(nodeId: string, group: number): void {
    this.reports.get(nodeId)?.refused.add(group);
    this.changed();
    void this.refresh();
  }

  /** Records that a node has applied the WAL at least this far. */
  reached(nodeId: string, lsn: number): void {
    if (!this.hasApplied(nodeId, lsn)) this.applied.set(nodeId, lsn);
  }

  hasApplied(nodeId: string, lsn: number): boolean {
    return (this.applied.get(nodeId) ?? 0) >= lsn;
  }

  /** The members that hold a group, connected or not. */
  of(group: number): readonly string[] {
    return this.lists()[group] ?? [];
  }

  /** The holders of all groups. Groups that have the same holders share one entry. */
  get sets(): readonly (readonly string[])[] {
    return (this.distinct ??= [...new Map(this.lists().map((ids) => [ids.join('\n'), ids])).values()]);
  }

  /** The members that have never reported their groups. */
  get unknown(): string[] {
    return this.members.filter((nodeId) => !this.reports.has(nodeId));
  }

  /** Whether a node has reported that it has the common part. */
  hasPages(nodeId: string): boolean {
    return this.reports.has(nodeId) && this.hasApplied(nodeId, 1);
  }

  /** Replaces old answers in the background. Cheap enough for each read; an idle compute does not call it. */
  keepFresh(nowMs: number): void {
    if (!this.isSpread || nowMs - this.checkedAtMs < CHECK_MS) return;
    this.checkedAtMs = nowMs;
    for (const client of this.clients.values())
      if (nowMs - (this.reports.get(client.nodeId)?.atMs ?? -Infinity) >= STALE_MS)
        void this.refreshOne(client);
  }

  /** Asks all connected nodes. Resolves when an answer makes `isEnough` true, or all have answered or failed. */
  refresh(isEnough: () => boolean = () => false): Promise<void> {
    return new Promise((resolve, reject) => {
      const asked = [...this.clients.values()].map(async (client) => {
        await this.refreshOne(client);
        if (isEnough()) resolve();
      });
      Promise.all(asked).then(() => resolve(), reject);
    });
  }

  private refreshOne(client: StorageClient): Promise<void> {
    const asked = this.asking.get(client) ?? this.ask(client).finally(() => this.asking.delete(client));
    this.asking.set(client, asked);
    return asked;
  }

  private async ask(client: StorageClient): Promise<void> {
    const pauseMs = (this.askedAtMs.get(client) ?? -Infinity) + PAUSE_MS - this.now();
    if (pauseMs > 0) await sleep(pauseMs);
    this.askedAtMs.set(client, this.now());
    try {
      this.heard(client.nodeId, await client.status(ASK_MS));
    } catch (err) {
      if (!isDbError(err)) throw err; // otherwise its last answer stands, and reads find out for themselves
    }
  }

  private changed(): void {
    this.byGroup = this.distinct = null;
  }

  private lists(): readonly string[][] {
    if (!this.striping) return [];
    const holds = (nodeId: string, group: number): boolean => {
      const report = this.reports.get(nodeId);
      if (!report || report.refused.has(group)) return false;
      return report.held === 'all' || hasGroup(report.held, group);
    };
    this.byGroup ??= allGroups(this.striping).map((group) => this.members.filter((id) => holds(id, group)));
    return this.byGroup;
  }
}
