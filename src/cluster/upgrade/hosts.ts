/** Asks the hosts of main's computes whether they could run it on another major version. */
import type { Inventory } from '../../postgres/inventory.js';
import { isDbError } from '../../base/errors.js';
import { withComputesIn } from '../status/all-computes.js';
import { refusedSettings } from './compute-settings.js';

/** The other host runs initdb meanwhile. */
const ANSWER_MS = 60_000;

/** `refusal` concerns the compute's own settings. */
type Answer = Inventory & { readonly refusal: string | null };

export interface OtherHosts {
  /** By a phrase that names the host. */
  readonly inventories: ReadonlyMap<string, Inventory>;
  readonly obstacles: readonly string[];
}

/** A compute that does not run cannot be asked, which is a warning. */
export function askOtherHosts(
  home: string,
  postgresMajor: number,
  icuLocales: readonly string[],
  warn: (line: string) => void,
): Promise<OtherHosts> {
  const query = new URLSearchParams([
    ['major', String(postgresMajor)],
    ...icuLocales.map((one): [string, string] => ['locale', one]),
  ]);
  return withComputesIn(home, async (computes, all) => {
    const inventories = new Map<string, Inventory>();
    const obstacles: string[] = [];
    const ask = computes.unremoved(all).map(async (compute) => {
      const { name, host, role, isHere, isRunning } = compute;
      if (isHere) return;
      // Only its own host can start a compute again.
      if (role === 'primary' && (isRunning || (await computes.sleepsElsewhere(compute))))
        obstacles.push(
          `the primary, "${name}", is on ${host}: run this command there, or promote a compute of this host`,
        );
      if (!isRunning)
        return warn(`warning: compute "${name}" does not run, so the programs on ${host} were not checked`);
      try {
        const answer = await computes.ask<Answer>(compute, 'GET', `/inventory?${query}`, ANSWER_MS);
        inventories.set(`on ${host}`, answer);
        if (answer.refusal) obstacles.push(refusedSettings(answer.version, name, answer.refusal));
      } catch (err) {
        if (!isDbError(err)) throw err;
        const advice = err.code === 'CLUSTER_NO_POSTGRES' ? ': install it there' : '';
        obstacles.push(`compute "${name}" on ${host}: ${err.message}${advice}`);
      }
    });
    await Promise.all(ask);
    return { inventories, obstacles: obstacles.sort() };
  });
}
