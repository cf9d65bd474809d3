/**
 * The damaged page store that a storage node keeps aside while it is rebuilt, in case that the peers turn out to lack
 * some of its pages. In a spread cluster a rebuild copies only the common part, so the store stays until the node has
 * its groups again.
 */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import type { Logger } from 'pino';
import { errorMessage, isDbError } from '../../../base/errors.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { allGroups } from '../../../engine/placement/group-mask.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import { soundHolders, type OtherCopy } from '../../../engine/placement/last-copies.js';
import type { Holders } from '../members/holders.js';

export interface DamagedStoreParts {
  readonly pages: Pick<PageStore, 'openAgain' | 'takeBack' | 'discard'>;
  readonly holders: Pick<Holders, 'striping' | 'held' | 'named'>;
  /** The directory that keeps the damaged pages. */
  readonly asideDirectory: string;
  /** Whether the disk is nearly full. */
  isShort(): boolean;
}

/** The holders that make the store dispensable when its space is needed. */
const HOLDERS_IF_SHORT = 2;

export class DamagedStore {
  private exists: boolean;
  private cannotOpen = false;
  private lastError: string | null = null;

  constructor(
    private readonly parts: DamagedStoreParts,
    private readonly logger: Logger,
  ) {
    this.exists = existsSync(parts.asideDirectory);
  }

  get isSetAside(): boolean {
    return this.exists;
  }

  get canBeTakenBack(): boolean {
    return this.exists && !this.cannotOpen;
  }

  /** Moves the store that is in use aside, in place of an earlier one, and opens an empty one. */
  async setAside(): Promise<void> {
    const { pages, asideDirectory } = this.parts;
    this.cannotOpen = false;
    try {
      await pages.openAgain(asideDirectory);
    } finally {
      this.exists = existsSync(asideDirectory);
    }
  }

  /**
   * Empties a store that was damaged during a rebuild. It is kept if no other is: it may be the one that was being
   * taken back.
   */
  discardCopy(): Promise<void> {
    return this.exists ? this.parts.pages.discard() : this.setAside();
  }

  /** Opens it in place of the store that is in use. Returns whether it has taken that place, open or not. */
  async takeBack(): Promise<boolean> {
    const { pages, asideDirectory } = this.parts;
    try {
      await pages.takeBack(asideDirectory);
      this.lastError = null;
    } catch (err) {
      const message = errorMessage(err);
      // Other errors may pass, even EIO, and this store has the last copy of some pages.
      this.cannotOpen =
        isDbError(err, 'PAGE_FORMAT') ||
        (isDbError(err, 'PAGE_STORE_DAMAGED') && !/Input\/output error/i.test(message));
      if (message !== this.lastError)
        this.logger.error({ err }, `the damaged pages cannot be put back into service: ${message}`);
      this.lastError = message;
    }
    this.exists = existsSync(asideDirectory);
    return !this.exists;
  }

  async remove(): Promise<void> {
    this.cannotOpen = true; // a failure leaves a part of it
    await rm(this.parts.asideDirectory, { recursive: true, force: true });
    this.exists = false;
  }

  /** Whether the peers' answers could make it dispensable, or show that it is needed. */
  isWorthAsking(peers: readonly Parameters<typeof holdsGroup>[0][]): boolean {
    const { holders, isShort } = this.parts;
    const { held, named } = holders;
    const awaited = named?.filter((group) => !held.includes(group));
    return awaited !== undefined && (awaited.length === 0 || isShort() || this.lostGroups(peers).length > 0);
  }

  /** Whether this node has its groups again, and every other group has a sound holder. */
  isDispensable(others: readonly OtherCopy[]): boolean {
    const { holders, isShort } = this.parts;
    const { striping, held, named } = holders;
    if (striping === null || named === null) return false;
    const needed = (group: number): number =>
      !named.includes(group) ? 1 : isShort() ? HOLDERS_IF_SHORT : Infinity;
    return allGroups(striping).every(
      (group) => held.includes(group) || soundHolders(others, group).length >= needed(group),
    );
  }

  /** The groups that this node is named for, and that neither it nor one of `peers` holds. */
  lostGroups(peers: readonly Parameters<typeof holdsGroup>[0][]): number[] {
    const { held, named } = this.parts.holders;
    return (named ?? []).filter(
      (group) => !held.includes(group) && !peers.some((peer) => holdsGroup(peer, group)),
    );
  }
}
