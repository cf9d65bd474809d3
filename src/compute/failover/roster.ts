/**
 * The roster: the computes that this host has seen and that have not been removed, in a small file next to
 * the sockets. Storage nodes forget a silent compute after half a minute, but `aurora status` keeps listing
 * it from here. A fenced compute also learns here that the other writer belongs to its cluster, and becomes
 * its replica.
 */
import path from 'node:path';
import type { Logger } from 'pino';
import { readJsonNow } from '../../base/absent-files.js';
import { DEFAULT_FAILOVER_TIMES, isHeard } from '../../engine/computes/policy.js';
import type { KnownCompute } from '../../engine/computes/types.js';
import { errorMessage } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';

export interface RosterEntry {
  readonly name: string;
  readonly host: string;
  readonly port: number;
}

const rosterFile = (socketDir: string): string => path.join(socketDir, 'roster.json');
const keyOf = ({ name, host, port }: RosterEntry): string => `${name} ${host}:${port}`;

/** Empty when there is no file, or a crash has left it incomplete: running computes are then entered again. */
export function readRoster(socketDir: string): RosterEntry[] {
  return readJsonNow<RosterEntry[]>(rosterFile(socketDir)) ?? [];
}

/** Returns whether the roster had the compute. */
export function removeFromRoster(socketDir: string, name: string): boolean {
  const before = readRoster(socketDir);
  const after = before.filter((entry) => entry.name !== name);
  if (after.length < before.length) writeRoster(socketDir, after);
  return after.length < before.length;
}

function writeRoster(socketDir: string, entries: readonly RosterEntry[]): void {
  replaceFileNow(rosterFile(socketDir), JSON.stringify(entries), { isDurable: false, isShared: true });
}

/**
 * Adds computes only when they appear, so that the last heartbeats of a removed compute do not bring it back.
 */
export class RosterKeeper {
  private present = new Set<string>();

  constructor(
    private readonly socketDir: string,
    private readonly log: Logger,
  ) {}

  /** Returns whether a compute has appeared. */
  update(computes: readonly KnownCompute[]): boolean {
    const heard = computes.filter((c) => c.connected && isHeard(c, DEFAULT_FAILOVER_TIMES));
    // A replica whose first start fails is not added to its cluster, so only a running one is entered.
    const added = heard.filter((c) => c.state === 'running' && !this.present.has(keyOf(c)));
    this.present = new Set([...heard.map(keyOf).filter((key) => this.present.has(key)), ...added.map(keyOf)]);
    if (added.length === 0) return false;
    try {
      const others = readRoster(this.socketDir).filter(({ name }) => !added.some((c) => c.name === name));
      writeRoster(this.socketDir, [
        ...others,
        ...added.map(({ name, host, port }) => ({ name, host, port })),
      ]);
    } catch (err) {
      this.log.warn({ err: errorMessage(err) }, 'could not write the roster of computes for the commands');
    }
    return true;
  }
}
