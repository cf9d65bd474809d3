/** A cluster for the planner's tests, whose nodes carry out each placement at once. */
import assert from 'node:assert/strict';
import { allGroups, maskOf } from '../../../src/engine/placement/group-mask.js';
import { namedMask } from '../../../src/engine/placement/moves.js';
import {
  firstPlacement,
  namedGroups,
  namedNodes,
  parsePlacement,
  type Placement,
} from '../../../src/engine/placement/placement.js';
import type { PlanDisk, PlanMember } from '../../../src/engine/placement/plan-members.js';
import { type Plan } from '../../../src/engine/placement/plan.js';
import { DEFAULT_STRIPING, stripesOf, type Striping } from '../../../src/engine/placement/striping.js';
import { plan } from '../../helpers/plan.js';

export const MB = 2 ** 20;
export const GB = 2 ** 30;
export const HOUR_MS = 3_600_000;

export function disk(totalBytes: number, freeBytes = totalBytes): PlanDisk {
  return { totalBytes, freeBytes, reserveBytes: 64 * MB };
}

/** The groups of a pgbench database: 1640 blocks of accounts and 275 of their index per unit of scale, and catalogs. */
export function pgbenchBytes(scale: number, firstRelation = 16_400): number[] {
  const bytes = allGroups(DEFAULT_STRIPING).map(() => 0);
  const add = (relNumber: number, blocks: number): void => {
    for (const { group, count } of stripesOf(DEFAULT_STRIPING, relNumber, 0, blocks))
      bytes[group]! += count * 8192;
  };
  add(firstRelation, 1640 * scale);
  add(firstRelation + 7, 275 * scale);
  for (let i = 0; i < 250; i++) add(2600 + i, 3 * (i % 50 === 0 ? 90 : 1 + (i % 3)));
  return bytes;
}

export class PlanModel {
  placement: Placement;
  members: PlanMember[] = [];
  groupBytes: number[];
  /** What each node has copied so far. */
  readonly received = new Map<string, number>();

  /** The nodes are named 1, 2, 3, ... and get the zones in turn. */
  constructor(
    nodes: number,
    zones: readonly string[] = [],
    copies = 3,
    striping: Striping = DEFAULT_STRIPING,
  ) {
    for (let i = 0; i < nodes; i++) this.add({ zone: zones[i % zones.length] ?? '', voter: i < copies });
    this.placement = firstPlacement(this.members, copies, striping);
    this.groupBytes = allGroups(striping).map(() => 40 * MB);
    this.move();
    this.received.clear();
  }

  get groups(): number[] {
    return allGroups(this.placement.striping);
  }

  add(fields: Partial<PlanMember> = {}): string {
    const id = String(Math.max(0, ...this.members.map((member) => Number(member.id))) + 1);
    const holdings = { heldInAll: '', heldInAny: '', recent: '' };
    const state = { voter: false, deadMs: null, isReady: true, disk: disk(1000 * GB) };
    this.members.push({ id, zone: '', host: 'here', ...state, ...holdings, ...fields });
    return id;
  }

  set(id: string, fields: Partial<PlanMember>): void {
    this.members = this.members.map((member) => (member.id === id ? { ...member, ...fields } : member));
  }

  kill(id: string, deadMs = HOUR_MS): void {
    this.set(id, { deadMs, isReady: false });
  }

  configure(fields: Partial<Placement>): void {
    this.placement = { ...this.placement, ...fields, version: this.placement.version + 1 };
  }

  /** Plans once, and adopts the result. */
  step(): Plan {
    const result = plan(this);
    if (!result.next) return result;
    assert.equal(result.next.version, this.placement.version + 1);
    this.placement = parsePlacement(result.next);
    return result;
  }

  /** Every running node fills and drops until it holds the groups that it is named for. */
  move(): void {
    for (const { id, isReady, heldInAll } of this.members) {
      if (!isReady) continue;
      const named = namedMask(this.placement, id);
      const before = namedGroups({ ...this.placement, nodes: [{ id, groups: heldInAll }] }, id);
      const added = namedGroups(this.placement, id).filter((group) => !before.includes(group));
      if (added.length > 0) this.received.set(id, (this.received.get(id) ?? 0) + this.bytesIn(added));
      this.set(id, { heldInAll: named, heldInAny: named });
    }
  }

  /** Plans and moves until nothing changes. Returns the problems that remain. */
  settle(plansMax = 12): readonly string[] {
    for (let plans = 0; plans <= plansMax; plans++) {
      this.move();
      const { next, problems } = this.step();
      if (!next) return problems;
    }
    return assert.fail(`the placement still changes after ${plansMax} plans`);
  }

  hold(id: string, groups: readonly number[]): void {
    this.set(id, { heldInAll: maskOf(groups), heldInAny: maskOf(groups) });
  }

  groupsOf(id: string): number[] {
    return namedGroups(this.placement, id);
  }

  namesOf(group: number): string[] {
    return namedNodes(this.placement, group);
  }

  /** The node's part of all pages. */
  fractionOf(id: string): number {
    return this.bytesIn(this.groupsOf(id)) / this.bytesIn(this.groups);
  }

  bytesIn(groups: readonly number[]): number {
    return groups.reduce((sum, group) => sum + this.groupBytes[group]!, 0);
  }
}
