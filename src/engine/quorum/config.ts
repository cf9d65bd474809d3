/**
 * Quorum sizes: the defaults, which ones are safe, and how many nodes an election or a rejoining node needs.
 */
import { DbError } from '../../base/errors.js';
import type { Configuration } from './types.js';

export interface QuorumOptions {
  /** Node ids that hold a copy of the WAL: V of them, no duplicates. */
  voters: readonly string[];
  /** Vw: copies that must be durable before a byte is acknowledged. */
  writeQuorum: number;
  /** Vr: copies that must be asked to find every acknowledged byte. */
  readQuorum: number;
}

/**
 * The default quorums for a number of copies. The write quorum is a majority; with 4 of 6, a whole zone of
 * two nodes may be down.
 */
export function defaultQuorum(copies: number): { writeQuorum: number; readQuorum: number } {
  const writeQuorum = copies === 6 ? 4 : Math.floor(copies / 2) + 1;
  return { writeQuorum, readQuorum: copies - writeQuorum + 1 };
}

/**
 * The voters and the quorum sizes. Immutable: a change of membership creates a new instance (membership.ts).
 *
 * Throws USAGE_BAD_QUORUM unless Vr + Vw > V (a read quorum sees every acknowledged byte) and 2 * Vw > V (two
 * write quorums overlap).
 */
export class QuorumConfig {
  readonly voters: readonly string[];
  readonly writeQuorum: number;
  readonly readQuorum: number;
  /**
   * Promises needed to be elected: Vr, but never less than a majority. With 6/4/3 two writers could otherwise
   * each gather 3 promises for the same epoch and leave two different WALs under one epoch number. It costs
   * no availability: a writer needs Vw nodes to get anything acknowledged, and Vw is a majority.
   */
  readonly electQuorum: number;
  /**
   * How many other voters must record a node's new disk generation before it may vote again; see
   * disk-generations.ts.
   */
  readonly rejoinQuorum: number;

  /** `configuration` is the source of these options, or null for fixed voters (generation 0). */
  constructor(
    options: QuorumOptions,
    readonly configuration: Configuration | null = null,
  ) {
    const v = options.voters.length;
    const { writeQuorum: vw, readQuorum: vr } = options;
    const sizes = `${v}/${vw}/${vr}`;
    const bad = (why: string): never => {
      throw new DbError('USAGE_BAD_QUORUM', `quorum ${sizes} (copies/write/read) is unsafe: ${why}`, {
        hint: 'Write + read quorum must exceed the number of copies, and the write quorum must be a majority.',
      });
    };
    if (new Set(options.voters).size !== v) bad('a node is listed twice');
    if (!Number.isInteger(vw) || !Number.isInteger(vr) || vw < 1 || vr < 1 || vw > v || vr > v)
      bad('a quorum is not between 1 and the number of copies');
    if (vr + vw <= v) bad('a read quorum could miss an acknowledged write');
    if (2 * vw <= v) bad('two write quorums could be disjoint');
    this.voters = [...options.voters];
    this.writeQuorum = vw;
    this.readQuorum = vr;
    this.electQuorum = electQuorumOf(v, vr);
    this.rejoinQuorum = rejoinQuorumOf(v, vw, vr);
  }

  get generation(): number {
    return this.configuration?.generation ?? 0;
  }

  /** All nodes that hold a copy or are building one. */
  get members(): readonly string[] {
    return this.configuration?.members.map(({ id }) => id) ?? this.voters;
  }

  isVoter(nodeId: string): boolean {
    return this.voters.includes(nodeId);
  }
}

/** Nodes that must answer for an epoch to begin. */
export function electQuorumOf(copies: number, readQuorum: number): number {
  return Math.max(readQuorum, Math.floor(copies / 2) + 1);
}

/**
 * Computes QuorumConfig.rejoinQuorum from the sizes alone, since a storage node may not know the voters'
 * names. The first three terms come from disk-generations.ts. The last two ensure that growing or shrinking
 * the volume by one node, with default quorums, satisfies membership.ts.
 */
export function rejoinQuorumOf(copies: number, writeQuorum: number, readQuorum: number): number {
  const elect = electQuorumOf(copies, readQuorum);
  const neighbour = (v: number): number => {
    const { readQuorum: vr } = defaultQuorum(v);
    return Math.max(copies, v) - electQuorumOf(v, vr) + 1;
  };
  const own = Math.max(copies - elect + 1, elect - 1, copies - writeQuorum + 1);
  return Math.max(own, neighbour(copies + 1), copies > 1 ? neighbour(copies - 1) : 0);
}
