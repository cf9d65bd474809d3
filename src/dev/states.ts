/** Finds the earlier states of a database, and the step that `undo` takes back. */
import { BranchRegistry, MAIN, type Branch } from '../cluster/branches/registry/registry.js';
import { branchDirectory } from '../cluster/directory/layout.js';
import { DbError, isDbError } from '../base/errors.js';
import { parseLsn, type Lsn } from '../engine/lsn.js';
import { isAlive } from '../base/daemon/pid-file.js';
import { addTo, timeAt, VolumeHistory, type Changes } from './changes.js';
import type { Found } from './database.js';
import { isHelper } from './names.js';
import { clusterOf, prefixOf, type Project } from './project.js';
import { readSteps, stepsDirectory, type Step } from './steps.js';

/** The least time before and after a command in which the writes of other programs are looked for. */
const AROUND_MS = 10_000;

export interface State {
  readonly branch: Branch;
  /** Null: the end of its WAL. */
  readonly lsn: Lsn | null;
}

/** The history of a database, as of its creation. */
export class States {
  /** The oldest first, without replacements that have failed. */
  readonly steps: readonly Step[];
  private readonly volumes: readonly Branch[];
  private readonly opened = new Map<string, VolumeHistory>();

  private constructor(
    private readonly project: Project,
    private readonly database: Found,
  ) {
    this.volumes = BranchRegistry.use(clusterOf(project), ({ main, all }) => [main, ...all]);
    this.steps = readSteps(stepsDirectory(project, database.key)).filter(
      (step, i, all) =>
        !step.replaces ||
        step.endedMs !== undefined ||
        step.volumeId !== (all[i + 1] ?? database.entry).volumeId,
    );
  }

  static async use<T>(project: Project, database: Found, work: (states: States) => Promise<T>): Promise<T> {
    const states = new States(project, database);
    try {
      return await work(states);
    } finally {
      for (const history of states.opened.values()) history.close();
    }
  }

  /** Null if it has expired. */
  async before({ volumeId, beganMs, replaces }: Step): Promise<State | null> {
    const branch = this.branchOf(volumeId);
    if (!branch) return null;
    if (replaces && volumeId !== this.database.entry.volumeId) return { branch, lsn: null };
    return unlessGone(async () => ({ branch, lsn: await this.lsnAt(branch, beganMs) }), null);
  }

  /** Whether the step has changed the data before `untilMs`. Null: that is no longer known. */
  async hasChanged(step: Step, untilMs = Infinity): Promise<boolean | null> {
    const before = await this.before(step);
    if (!before || step.replaces) return before && true;
    const endMs = Math.min(step.endedMs ?? this.endOfKilled(step), untilMs);
    // The command may itself have restored or reset the branch.
    const next = this.steps[this.steps.indexOf(step) + 1] ?? this.database.entry;
    if (next.volumeId !== step.volumeId && Date.parse(this.branchOf(next.volumeId)?.createdAt ?? '') < endMs)
      return true;
    if (!(await this.hasChangedSince(before, endMs))) return false;
    const usual = await unlessGone(
      () => this.usualAround(step, before.branch, endMs),
      new Map<string, number>(),
    );
    return usual.size === 0 || this.hasChangedSince(before, endMs, usual);
  }

  /**
   * The changes that a running application would also have made without this command, such as its heartbeats. The WAL
   * does not name a commit's client, so these are the kinds that occur both just before the command and just after it.
   */
  private async usualAround(step: Step, branch: Branch, endMs: number): Promise<Changes> {
    const usual: Changes = new Map();
    if (endMs === Infinity) return usual;
    const { beganMs } = step;
    const span = Math.max(AROUND_MS, endMs - beganMs);
    const others = this.steps.flatMap((other) => (other === step ? [] : [other.beganMs, other.endedMs ?? 0]));
    const [from, to] = [
      Math.max(beganMs - span, Date.parse(branch.createdAt), ...others.filter((ms) => ms <= beganMs)),
      Math.min(endMs + span, Date.now(), ...others.filter((ms) => ms >= endMs)),
    ];
    const between = async (startMs: number, stopMs: number): Promise<Changes> => {
      const [history, sum]: [VolumeHistory, Changes] = [await this.historyOf(branch), new Map()];
      const [start, end] = [await this.lsnAt(branch, startMs), await this.lsnAt(branch, stopMs)];
      for await (const changes of history.commits(start, end)) addTo(sum, changes);
      return sum;
    };
    const before = await between(from, beganMs);
    if (before.size === 0) return usual;
    // Twice the rate around it, because a rate varies.
    const factor = Math.max(1, (2 * (endMs - beganMs)) / (beganMs - from + (to - endMs)));
    for (const [kind, count] of await between(endMs, to))
      if (before.has(kind)) usual.set(kind, factor * (count + before.get(kind)!));
    return usual;
  }

  /** The last step that changed the data, and is not undone yet. Throws DEV_UNKNOWN. */
  async lastChange(): Promise<Step> {
    const hint = 'List the states that "aurora dev rollback" can return to, with: aurora dev history';
    let untilMs = Infinity;
    for (let i = this.steps.length - 1; i >= 0; i--) {
      const step = this.steps[i]!;
      if (step.undoes !== undefined) {
        i = this.steps.findIndex(({ id }) => id === step.undoes);
        untilMs = this.steps[i]?.beganMs ?? 0;
        continue;
      }
      const hasChanged = await this.hasChanged(step, untilMs);
      if (hasChanged) return step;
      if (hasChanged === null)
        throw new DbError('DEV_UNKNOWN', `the state before "${step.title}" is no longer kept`, { hint });
    }
    throw new DbError(
      'DEV_UNKNOWN',
      'no recent command has changed this database, or all of them are undone',
      { hint },
    );
  }

  /** Whether somebody else has changed the data since the step's end, so that undoing it takes that back too. */
  async hasLaterChanges(step: Step): Promise<boolean> {
    const { entry } = this.database;
    const isLast = this.steps.findLast(({ replaces }) => replaces) ?? step;
    const sinceMs = Math.max(step.endedMs ?? Infinity, isLast.endedMs ?? 0);
    if (sinceMs === Infinity) return false;
    return unlessGone(
      async () => this.hasChangedSince({ branch: entry, lsn: await this.lsnAt(entry, sinceMs) }),
      false,
    );
  }

  /**
   * Lists states with the same data, the one with the fewest ancestors first. A volume that is still as it began stands
   * for its parent at that LSN, so that reads do not get slower with each undo.
   */
  async equivalents(state: State): Promise<State[]> {
    const { branch } = state;
    const parent = this.branchOf(branch.parentId);
    if (!parent || !isHelper(prefixOf(this.project), parent.name)) return [state];
    const isAsBegun = await unlessGone(async () => {
      const history = await this.historyOf(branch);
      const start = await history.lsnOf({ kind: 'lsn', lsn: parseLsn(branch.lsn) });
      return !(await history.hasChanged(start, state.lsn ?? (await history.lsnOf(null))));
    }, false);
    return isAsBegun
      ? [...(await this.equivalents({ branch: parent, lsn: parseLsn(branch.lsn) })), state]
      : [state];
  }

  /** A command without an end either still runs, or was killed before the next one began. */
  private endOfKilled({ pid, beganMs }: Step): number {
    return isAlive(pid)
      ? Infinity
      : (this.steps.find((later) => later.beganMs > beganMs)?.beganMs ?? Infinity);
  }

  private async hasChangedSince({ branch, lsn }: State, endMs = Infinity, usual?: Changes): Promise<boolean> {
    const history = await this.historyOf(branch);
    return history.hasChanged(
      lsn!,
      endMs === Infinity ? await history.lsnOf(null) : await this.lsnAt(branch, endMs),
      usual,
    );
  }

  private async lsnAt(branch: Branch, ms: number): Promise<Lsn> {
    return (await this.historyOf(branch)).lsnOf(timeAt(ms));
  }

  private branchOf(volumeId: string): Branch | undefined {
    return this.volumes.find((one) => one.volumeId === volumeId && one.state === 'ready');
  }

  private async historyOf(branch: Branch): Promise<VolumeHistory> {
    const home = clusterOf(this.project);
    const root = branch.name === MAIN ? home : branchDirectory({ root: home }, branch.volumeId);
    const history = this.opened.get(branch.volumeId) ?? (await VolumeHistory.open(root));
    this.opened.set(branch.volumeId, history);
    return history;
  }
}

export function isGone(err: unknown): boolean {
  return ['MOMENT_TOO_OLD', 'LOG_GONE', 'PAGE_GONE_BY_GC', 'USAGE_WAL_START'].some((code) =>
    isDbError(err, code),
  );
}

function unlessGone<T>(work: () => Promise<T>, instead: T): Promise<T> {
  return work().catch((err: unknown) => {
    if (!isGone(err)) throw err;
    return instead;
  });
}
