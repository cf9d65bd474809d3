/**
 * Decides from the statuses of storage nodes whether a restore has made another volume main. Computes,
 * gateways and commands all find main by this rule; they differ in how they collect statuses, and in how
 * many nodes they require.
 */
import type { MainBranchStatus } from './node-status.js';

/**
 * agreed: only a main that the hosts have agreed on counts. any: so does the one in a node's own
 * configuration, which is all that a cluster on one host has.
 */
export type MainEvidence = 'agreed' | 'any';

export class MainTracker {
  /** The latest report of each node that names another volume. */
  private readonly others = new Map<string, MainBranchStatus>();

  /** `volumeId`: the volume that the caller believes to be main. */
  constructor(
    readonly volumeId: string,
    private readonly evidence: MainEvidence,
  ) {}

  /** Records a node's report. */
  report(nodeId: string, main: MainBranchStatus): void {
    const counts = main.isAgreed || this.evidence === 'any';
    if (counts && main.volumeId !== this.volumeId) this.others.set(nodeId, main);
    else this.others.delete(nodeId);
  }

  /**
   * Returns the new main, with its newest members, once `quorum` nodes name the same one; null until then. A
   * single node may have accepted a change that never took effect. If `voters` are given, only they count.
   */
  successor(quorum: number, voters?: readonly string[]): MainBranchStatus | null {
    const reports = [...this.others]
      .flatMap(([nodeId, main]) => ((voters?.includes(nodeId) ?? true) ? [main] : []))
      .sort((a, b) => generationOf(b) - generationOf(a));
    const votes = ({ volumeId }: MainBranchStatus): number =>
      reports.filter((other) => other.volumeId === volumeId).length;
    const [first, ...rest] = reports.filter((main) => votes(main) >= quorum);
    return first && rest.every(({ volumeId }) => volumeId === first.volumeId) ? first : null;
  }
}

function generationOf({ configuration }: MainBranchStatus): number {
  return configuration?.generation ?? 0;
}
