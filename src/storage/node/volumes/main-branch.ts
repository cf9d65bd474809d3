/**
 * Finds the volume that is main: the computes in the cluster's own directories serve it, and it has most of a
 * storage node's memory. A restore makes another branch main. Hosts agree on it in the members' document
 * (src/cluster/branches/registry/hosts.ts); with a single host, its nodes get it as a setting when they start.
 */
import type { OfMajorVersion } from '../../../engine/majors.js';
import { parseDocument } from '../../../engine/register/index.js';
import { MAIN } from '../../branch-row.js';

export interface MainBranchParts {
  /** The node's home volume, which is main until a restore. */
  readonly volumeId: string;
  /** The setting `mainVolumeId`; '' = the home volume. */
  readonly told: string;
  /** The text of the document that this node accepted last; null: none. */
  document(): string | null;
}

interface AgreedMain extends OfMajorVersion {
  readonly volumeId: string;
}

export class MainBranch {
  private read: { readonly text: string; readonly main: AgreedMain | null } = { text: '', main: null };

  constructor(private readonly parts: MainBranchParts) {}

  get volumeId(): string {
    const { told, volumeId } = this.parts;
    return this.agreed?.volumeId ?? (told || volumeId);
  }

  /**
   * The main volume that the hosts have agreed on, as far as this node knows; null: no host has ever changed
   * it.
   */
  get agreed(): AgreedMain | null {
    const text = this.parts.document();
    if (text === null) return null;
    if (text !== this.read.text) this.read = { text, main: mainIn(text) };
    return this.read.main;
  }
}

type Listed = Partial<Record<'volumeId' | 'postgresMajor' | 'name', unknown>> & {
  branch?: { name?: unknown };
};

/** The rest of the list is for commands, which check it. */
function mainIn(text: string): AgreedMain | null {
  const { branches } = parseDocument(text) as { branches?: unknown };
  if (!Array.isArray(branches)) return null;
  // Documents up to release 0.14 have the name in the entry itself.
  const main = (branches as (Listed | null)[]).find((entry) => (entry?.branch ?? entry)?.name === MAIN);
  const { volumeId, postgresMajor } = main ?? {};
  if (typeof volumeId !== 'string') return null;
  return typeof postgresMajor === 'number' ? { volumeId, postgresMajor } : { volumeId };
}
