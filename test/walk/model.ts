/** The states that a user can still reach in a cluster: its branches, their earlier moments, and its backups. */
import type { State } from './state.js';

export interface Moment {
  readonly state: State;
  readonly lsn: string;
  readonly time: string;
  readonly volume: Volume;
  /** The manual lets the cluster forget it. It may then be refused, but never be wrong. */
  mayBeGone: boolean;
}

/** One line of history. A restore, a reset or an upgrade gives a branch another. */
export class Volume {
  /** The oldest first. */
  readonly moments: Moment[] = [];
  /** The number of moments that the cluster has reported to be in its backups. */
  archived = 0;
  /** The base backups that it has reported, and whether the walk has restored each. */
  readonly bases = new Map<string, boolean>();

  constructor(readonly id: string) {}

  forget(): void {
    for (const moment of this.moments) moment.mayBeGone = true;
  }
}

export interface Branch {
  readonly name: string;
  state: State;
  volume: Volume;
  /** The branch that a reset copies; null where the manual does not say. */
  parent: Branch | null;
  /** It is a former main. */
  readonly isKept: boolean;
}

export class Model {
  readonly main: Branch;
  /** Without main. */
  branches: Branch[] = [];
  /** The moments of all volumes while each was main. */
  past: Moment[] = [];
  /** The volume that was main until the major version last rose. */
  beforeUpgrade: Volume | null = null;
  readonly volumes = new Map<string, Volume>();

  constructor(volumeId: string, state: State) {
    this.main = { name: 'main', state, volume: this.volume(volumeId), parent: null, isKept: false };
  }

  volume(id: string): Volume {
    if (!this.volumes.has(id)) this.volumes.set(id, new Volume(id));
    return this.volumes.get(id)!;
  }

  record(branch: Branch, state: State, { lsn, time }: Pick<Moment, 'lsn' | 'time'>): void {
    const moment = { state, lsn, time, volume: branch.volume, mayBeGone: false };
    branch.state = state;
    branch.volume.moments.push(moment);
    if (branch === this.main) this.past.push(moment);
  }

  remove(branch: Branch): void {
    this.branches = this.branches.filter((one) => one !== branch);
    for (const child of this.branches) if (child.parent === branch) child.parent = null;
    if (branch.volume !== this.main.volume) branch.volume.forget();
  }

  /** For events after which history may begin later: a full disk, or the loss of a node. */
  forgetHistory(): void {
    for (const volume of this.volumes.values()) volume.forget();
  }
}
