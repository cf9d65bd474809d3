/** The newest configuration of the volume that a storage node has received, and whether it is settled. */
import { DbError } from '../../base/errors.js';
import { checkStep, sameConfiguration } from './membership.js';
import type { MembershipRecord, Configuration } from './types.js';

/** A node's knowledge of the volume's configuration; it only ever becomes newer. See membership.ts. */
export class KnownConfiguration {
  private known: MembershipRecord | undefined;

  constructor(record: MembershipRecord | undefined) {
    this.known = record;
  }

  get record(): MembershipRecord | undefined {
    return this.known;
  }

  get current(): Configuration | null {
    return this.known?.configuration ?? null;
  }

  get generation(): number {
    return this.known?.configuration.generation ?? 0;
  }

  /** The highest generation known to be settled; 0 for fixed voters, which need no settling. */
  get settled(): number {
    return this.known?.settled ?? 0;
  }

  get isSettled(): boolean {
    return this.settled >= this.generation;
  }

  /**
   * Learns a configuration, which may be an old one. Returns true if the record changed. Throws
   * QUORUM_CONFIGURATION_CLASH if two different configurations have the same generation, and
   * MEMBER_UNSAFE_STEP if the new one may not follow ours: the sender is wrong, and adopting it could lose
   * data.
   */
  learn(configuration: Configuration | undefined, settled: number): boolean {
    if (!configuration) return false;
    const ours = this.known?.configuration;
    const { generation } = configuration;
    const isOther = ours !== undefined && ours !== configuration && generation === ours.generation;
    if (isOther && !sameConfiguration(ours, configuration))
      throw new DbError(
        'QUORUM_CONFIGURATION_CLASH',
        `two different configurations of the volume have generation ${generation}`,
        { reaction: 'usage', hint: 'Two manifests of this volume are in use; keep the newer one.' },
      );
    const isNewer = !ours || generation > ours.generation;
    if (isNewer && ours && generation === ours.generation + 1) checkStep(ours, configuration);
    const now = Math.max(this.settled, settled);
    if (!isNewer && now === this.settled) return false;
    this.known = { configuration: isNewer ? configuration : ours, settled: now };
    return true;
  }

  /**
   * Adopts the addresses that this node was started with, since they may have changed while the cluster was
   * stopped.
   */
  refresh(configuration: Configuration): boolean {
    const ours = this.known?.configuration;
    if (!ours || ours.generation !== configuration.generation) return false;
    if (JSON.stringify(ours) === JSON.stringify(configuration)) return false;
    if (!sameConfiguration(ours, configuration)) return this.learn(configuration, 0);
    this.known = { configuration, settled: this.settled };
    return true;
  }
}
