/**
 * A restore in place on several hosts. The computes on other hosts learn from the storage nodes that main has
 * changed, and switch to the new one, so no command has to run there. This file tells them, and
 * makes sure that there is a primary afterwards.
 */
import { pollUntil } from '../../base/time/waiting.js';
import { whileElected } from '../computes/own-writer.js';
import { isWriter, promote } from '../computes/promote.js';
import type { Context } from '../operation/context.js';
import type { ComputeInfo } from '../records/manifest.js';
import { Computes, withComputes, type AnyCompute } from '../status/all-computes.js';
import { ASK_TIMEOUT_MS, withNodes } from '../connections/node-clients.js';
import { fallBackTo } from '../../base/errors.js';

const POLL_MS = 100;

export interface ResumeOptions {
  /** The computes of this host that ran, and are stopped now. */
  readonly running: readonly ComputeInfo[];
  /** Starts these again. */
  readonly start: () => Promise<void>;
  /** The directory of the former main. */
  readonly asideDirectory: string;
}

export class OtherHosts {
  private constructor(
    private readonly context: Context,
    /** The computes on other hosts that answer. */
    private readonly computes: readonly AnyCompute[],
    /** The cluster's primary, on whichever host; null: none answers. */
    private readonly primary: AnyCompute | null,
  ) {}

  /** Null for a cluster on one host. Throws INSPECT_NO_NODE. */
  static async find(context: Context): Promise<OtherHosts | null> {
    if (!context.manifest.volume.network) return null;
    return withNodes(context.root, 'restore', async (nodes) => {
      await nodes.ask((client) => client.status(ASK_TIMEOUT_MS));
      const computes = new Computes(context, nodes);
      const running = (await computes.list()).filter(({ isRunning }) => isRunning);
      const answers = await Promise.all(
        running.map((compute) => compute.isHere || askToSwitch(computes, compute)),
      );
      const switching = running.filter((_, i) => answers[i]);
      const primary = switching.find(({ role }) => role === 'primary') ?? null;
      const elsewhere = switching.filter(({ isHere }) => !isHere);
      return new OtherHosts(context, elsewhere, primary);
    });
  }

  get isRunning(): boolean {
    return this.computes.length > 0;
  }

  /**
   * Brings all computes to the new main, with the same primary if possible. Throws QUORUM_LOST, and what
   * `start` throws.
   */
  async resume(options: ResumeOptions): Promise<void> {
    const { running, start } = options;
    const hasPrimary = await this.switchElsewhere(options);
    const leader = running.find(({ name }) => name === this.primary?.name) ?? running[0];
    if (!hasPrimary && leader) this.context.manifest.setPrimary(leader.name);
    await start();
    const [first] = this.computes;
    if (!hasPrimary && !leader && first) await promote({ ...this.context, name: first.name, force: true });
  }

  /** Returns whether the new main has a primary on another host. */
  private async switchElsewhere({ asideDirectory }: ResumeOptions): Promise<boolean> {
    const { context, computes, primary } = this;
    const { timeoutMs, progress } = context;
    // They would notice on their own a moment later, but until then they are connected to the former main.
    await withNodes(asideDirectory, 'restore', (nodes) =>
      Promise.all(computes.map((compute) => askToSwitch(new Computes(context, nodes), compute))),
    );
    if (primary?.isHere) return false;
    if (primary) {
      progress(`waiting for the primary, ${primary.name} on ${primary.host}`);
      const writes = (): Promise<boolean> =>
        withComputes(context, (asked, all) => isWriting(asked, all, primary.name));
      if (await pollUntil(writes, timeoutMs, POLL_MS)) return true;
    }
    // A new epoch fences a primary that is cut off. Otherwise it could commit in the former main when it
    // reconnects, before it notices the change.
    await whileElected(asideDirectory, timeoutMs, () => Promise.resolve());
    return false;
  }
}

/** Asks a compute to check which volume is main. False: it cannot be reached, and will check when it is back. */
function askToSwitch(computes: Computes, compute: AnyCompute): Promise<boolean> {
  return computes.ask(compute, 'POST', '/follow', ASK_TIMEOUT_MS).then(() => true, fallBackTo(false));
}

async function isWriting(computes: Computes, all: readonly AnyCompute[], name: string): Promise<boolean> {
  const compute = all.find((one) => one.name === name && one.isRunning);
  if (!compute) return false;
  const status = await computes.status(compute).catch(() => null);
  return isWriter(status);
}
