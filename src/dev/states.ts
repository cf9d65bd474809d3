/** Finds the earlier states of a database, and the step that `undo` takes back. */
import { locateBranches } from '../cluster/branches/list/located.js';
import { directoryOf, MAIN, type Branch } from '../cluster/branches/registry/registry.js';
import { DbError, isDbError } from '../base/errors.js';
import { parseLsn, type Lsn } from '../engine/lsn.js';
import { isAlive } from '../base/daemon/pid-file.js';
import { timeAt, VolumeHistory } from './changes.js';
import { databaseNameOf, type Found } from './database.js';
import { isHelper } from './names.js';
import { clusterOf, prefixOf, type Project } from './project.js';
import { readSteps, stepsDirectory, type Step } from './steps.js';
import { isAny, NO_CHANGES, REPLACED, sumOf, UNLOGGED, withoutUnlogged, type Changes } from './summary.js';

const UNKNOWN: Changes = { ...NO_CHANGES, isComplete: false };

export interface State {
  readonly branch: Branch;
  /** Null: the end of its WAL. */
  readonly lsn: Lsn | null;
}

/** A volume that the present data comes from. An undo has taken back what it got after `untilMs`. */
interface Span {
  readonly volumeId: string;
  readonly sinceMs?: number | undefined;
  untilMs: number;
}

/** A step that can be undone. */
export interface Undoable {
  readonly step: Step;
  /** From the volume in which it is undone to the present one. */
  readonly spans: readonly [Span, ...Span[]];
}

/** The history of a database, as of its creation. */
export class States {
  /** The oldest first, without replacements that have failed. */
  readonly steps: readonly Step[];
  private readonly located: readonly Found[];
  private readonly opened = new Map<string, Promise<VolumeHistory>>();

  private constructor(
    private readonly project: Project,
    private readonly database: Found,
  ) {
    this.located = locateBranches(clusterOf(project));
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
      for (const one of await Promise.allSettled(states.opened.values()))
        if (one.status === 'fulfilled') one.value.close();
    }
  }

  /** Null if it has expired. */
  async before({ volumeId, beganMs, replaces }: Step): Promise<State | null> {
    const branch = this.branchOf(volumeId);
    if (!branch) return null;
    if (replaces && volumeId !== this.database.entry.volumeId) return { branch, lsn: null };
    return unlessGone(async () => ({ branch, lsn: await this.lsnAt(branch, beganMs) }), null);
  }

  /**
   * What was committed while the step ran, before `untilMs`. The WAL does not name a commit's client, so that includes
   * the commits of other programs. Null: it is no longer known.
   */
  async changesOf(step: Step, untilMs = Infinity): Promise<Changes | null> {
    const before = await this.before(step);
    if (!before || step.replaces) return before && REPLACED;
    const endMs = Math.min(this.endOf(step), untilMs);
    // The command may itself have restored or reset the branch.
    const next = this.steps[this.steps.findIndex(({ id }) => id === step.id) + 1] ?? this.database.entry;
    if (next.volumeId !== step.volumeId && Date.parse(this.branchOf(next.volumeId)?.createdAt ?? '') < endMs)
      return REPLACED;
    return this.between(step.volumeId, step.beganMs, endMs, before.lsn);
  }

  /** The last step during which the data has changed, and which is not undone yet. Throws DEV_UNKNOWN. */
  async lastChange(): Promise<Undoable & { changes: Changes }> {
    const hint = 'List the states that "aurora dev rollback" can return to, with: aurora dev history';
    let spans: Undoable['spans'] = [{ volumeId: this.database.entry.volumeId, untilMs: Infinity }];
    for (let i = this.steps.length - 1; i >= 0; i--) {
      const step = this.steps[i]!;
      if (step.replaces) spans = [{ ...spans[0], sinceMs: step.copiedMs }, ...spans.slice(1)];
      if (step.undoes !== undefined) {
        i = this.steps.findIndex(({ id }) => id === step.undoes);
        const { volumeId, beganMs, replaces, exchangedMs = Infinity } = this.steps[i] ?? step;
        spans = [{ volumeId, untilMs: replaces ? exchangedMs : beganMs }, ...spans];
        continue;
      }
      const changes = await this.changesOf(step, spans[0].untilMs);
      if (changes === null)
        throw new DbError('DEV_UNKNOWN', `the state before "${step.title}" is no longer kept`, { hint });
      if (isAny(changes)) return { step, spans, changes };
    }
    throw new DbError(
      'DEV_UNKNOWN',
      'no recent command has changed this database, or all of them are undone',
      { hint },
    );
  }

  /** What others have changed since the step's end, which undoing it takes back too. */
  async changesAfter({ step, spans }: Undoable): Promise<Changes> {
    // A restore outside of `aurora dev` is no step.
    const all = step.replaces || step.volumeId === spans[0].volumeId ? [] : [REPLACED];
    for (const { volumeId, untilMs, sinceMs: copiedMs = null } of spans) {
      const sinceMs = volumeId === step.volumeId && all.length === 0 ? this.endOf(step) : copiedMs;
      all.push((sinceMs ?? 0) < untilMs ? await this.between(volumeId, sinceMs, untilMs) : NO_CHANGES);
    }
    return withoutUnlogged(sumOf(all));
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
      const end = state.lsn ?? (await history.lsnOf(null));
      const { files, others, isComplete } = await history.tally(await this.lsnAt(branch, null), end);
      // Only the end of a volume can have unlogged rows of its own.
      if (state.lsn !== null) others.delete(UNLOGGED);
      return files.size + others.size === 0 && isComplete;
    }, false);
    return isAsBegun
      ? [...(await this.equivalents({ branch: parent, lsn: parseLsn(branch.lsn) })), state]
      : [state];
  }

  /** A command without an end either still runs, or has failed or was killed before the next one began. */
  private endOf({ pid, beganMs, endedMs, failedMs }: Step): number {
    if (endedMs !== undefined || (failedMs === undefined && isAlive(pid))) return endedMs ?? Infinity;
    return this.steps.find((later) => later.beganMs > (failedMs ?? beganMs))?.beganMs ?? Infinity;
  }

  private async between(
    volumeId: string,
    sinceMs: number | null,
    untilMs: number,
    known?: Lsn | null,
  ): Promise<Changes> {
    const branch = this.branchOf(volumeId);
    if (!branch) return UNKNOWN;
    const database = databaseNameOf(this.project, this.database.entry);
    return unlessGone(async () => {
      const [start, end] = [known ?? (await this.lsnAt(branch, sinceMs)), await this.lsnAt(branch, untilMs)];
      return (await this.historyOf(branch)).changes(start, end, database);
    }, UNKNOWN);
  }

  /** Null stands for the beginning of the volume, and Infinity for its end. */
  private async lsnAt(branch: Branch, ms: number | null): Promise<Lsn> {
    const history = await this.historyOf(branch);
    if (ms === null) return history.lsnOf({ kind: 'lsn', lsn: parseLsn(branch.lsn) });
    return history.lsnOf(ms === Infinity ? null : timeAt(ms));
  }

  private branchOf(volumeId: string): Branch | undefined {
    return this.located.find(({ entry }) => entry.volumeId === volumeId && entry.state === 'ready')?.entry;
  }

  private historyOf(branch: Branch): Promise<VolumeHistory> {
    const home = clusterOf(this.project);
    const root = branch.name === MAIN ? home : directoryOf(home, branch);
    const history = this.opened.get(branch.volumeId) ?? VolumeHistory.open(root);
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
