/** The case in which a host makes its own replica the primary, although no primary has failed. */
import { firstWithoutPrimary } from '../../engine/computes/leaving.js';
import type { Say } from '../output.js';
import { HostComputes } from '../../cluster/computes/host-computes.js';

/** Time that the primary's host gets to start, after the others have. */
const LATE_PRIMARY_MS = 30_000;

/**
 * Ends the wait for a primary whose host has not come back from a restart of all hosts. Once this host's replica has
 * heard of a primary, it notices that one's loss by itself.
 */
export class LatePrimaryWatch {
  private sinceMs: number | null = null;
  private isOver = false;

  constructor(
    private readonly root: string,
    private readonly say: Say,
  ) {}

  /** Call it every few seconds. */
  async check(): Promise<void> {
    if (this.isOver) return;
    await HostComputes.use(this.root, async (host) => {
      const known = (await host.heartbeats()) ?? [];
      this.isOver = known.some(({ role, epoch }) => role === 'primary' && epoch > 0);
      const name = firstWithoutPrimary(known, host.own);
      this.sinceMs = name === null ? null : (this.sinceMs ?? performance.now());
      if (name === null || performance.now() - this.sinceMs! < LATE_PRIMARY_MS) return;
      this.say(`no primary has started for ${LATE_PRIMARY_MS / 1000} s, so "${name}" takes over`);
      await host.ask(name, 'POST', '/promote');
    });
  }
}
