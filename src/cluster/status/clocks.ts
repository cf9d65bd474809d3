/**
 * Compares the hosts' clocks. They matter because commits carry the primary's time, and each host checks
 * certificates against its own.
 */

const MINUTE_MS = 60_000;
const DAY_MINUTES = 24 * 60;
/** Clocks that differ by no more than this agree. */
export const CLOCKS_AGREE_MS = MINUTE_MS;

export interface ClockReading {
  readonly host: string;
  /** Compared with this host's clock; negative when it is behind, null when it is not known. */
  readonly clockAheadMs: number | null;
}

export interface WrongClock {
  readonly host: string;
  /** Compared with the clock that most hosts agree with; without such a majority, with this host's. */
  readonly aheadMs: number;
  readonly problem: string;
  readonly hint: string;
}

/**
 * Asks a daemon for its status. A slow answer does not count as a clock difference: any time between the
 * request and the answer is accepted.
 */
export async function withClock<T extends { readonly clockMs: number }>(
  ask: () => Promise<T>,
): Promise<T & Pick<ClockReading, 'clockAheadMs'>> {
  const askedMs = Date.now();
  const status = await ask();
  const { clockMs } = status;
  return { ...status, clockAheadMs: clockMs - Math.min(Math.max(clockMs, askedMs), Date.now()) };
}

/** Formats a clock difference, such as "5 min ahead of". */
export function clockDifference(aheadMs: number): string {
  const minutes = Math.round(Math.abs(aheadMs) / MINUTE_MS);
  const time = minutes < 2 * DAY_MINUTES ? `${minutes} min` : `${Math.round(minutes / DAY_MINUTES)} days`;
  return `${time} ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
}

/** Names the hosts whose clocks differ from the majority's, which may be this host. */
export function wrongClocks(ownHost: string, members: readonly ClockReading[]): WrongClock[] {
  const clocks = new Map([[ownHost, 0]]);
  for (const { host, clockAheadMs } of members)
    if (clockAheadMs !== null && !clocks.has(host)) clocks.set(host, clockAheadMs);
  const agree = (a: number, b: number): boolean => Math.abs(a - b) <= CLOCKS_AGREE_MS;
  const all = [...clocks.values()];
  const usual = all.find((one) => 2 * all.filter((other) => agree(one, other)).length > all.length);
  return [...clocks].flatMap(([host, ms]) => {
    if (agree(ms, usual ?? 0)) return [];
    const aheadMs = ms - (usual ?? 0);
    const [others, where] = usual === undefined ? ["this host's", 'both'] : ["the other hosts'", host];
    const problem = `its clock is ${clockDifference(aheadMs)} ${others}`;
    return { host, aheadMs, problem, hint: `Set the clock on ${where}: timedatectl set-ntp true` };
  });
}
