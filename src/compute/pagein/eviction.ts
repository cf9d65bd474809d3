/** Frees space in the compute's cache: a policy names the blocks, and the sweeper evicts those that may leave. */
import { defaultCache } from '../../engine/policies/cache.js';
import type { Blocks, CachePolicy } from '../../engine/policies/types.js';
import type { Evicted, Sweeper } from './sweeper.js';

/** The blocks that a policy is asked for at once, and the ranges in one command, so that neither takes long. */
const ASKED_BLOCKS = 4096;
const RANGES_PER_COMMAND = 1024;
/** A user's policy may name blocks that are changed or gone, and learn from that. It gets this many tries in a row. */
const TRIES = 8;

export class Eviction {
  readonly policy: CachePolicy;
  /** Blocks that the default has evicted, because a user's policy left the cache over its limit. */
  blocksByDefault = 0;
  private readonly fallback = defaultCache();

  /** `own` returns a user's policy, or its argument. */
  constructor(own: (fallback: CachePolicy) => CachePolicy = (fallback) => fallback) {
    this.policy = own(this.fallback);
  }

  get isOwn(): boolean {
    return this.policy !== this.fallback;
  }

  /**
   * Evicts blocks until `wanted` are freed, or the policy names no more that may leave. `excess` of them are beyond the
   * cache's limit, and are freed whatever it says. Returns how many were. Throws as Sweeper.
   */
  async free(sweeper: Pick<Sweeper, 'files' | 'evict'>, wanted: number, excess: number): Promise<number> {
    const { policy, fallback } = this;
    const files = await sweeper.files();
    if (!this.isOwn) return askOnce(policy, sweeper, files, wanted);
    let freed = 0;
    for (let tries = TRIES; tries > 0 && freed < wanted;) {
      const more = await askOnce(policy, sweeper, files, wanted - freed);
      tries = more > 0 ? TRIES : tries - 1;
      freed += more;
    }
    const rest = freed < excess ? await askOnce(fallback, sweeper, files, excess - freed) : 0;
    this.blocksByDefault += rest;
    return freed + rest;
  }
}

async function askOnce(
  policy: CachePolicy,
  sweeper: Pick<Sweeper, 'evict'>,
  files: readonly Blocks[],
  wanted: number,
): Promise<number> {
  const victims = policy.evict({ blocks: Math.min(wanted, ASKED_BLOCKS), files });
  const done: Evicted[] = [];
  let freed = 0;
  for (let at = 0; at < victims.length && freed < wanted; at += RANGES_PER_COMMAND) {
    const result = await sweeper.evict(victims.slice(at, at + RANGES_PER_COMMAND), wanted - freed);
    freed += result.freed;
    done.push(...result.done);
  }
  policy.onEvicted?.(done);
  return freed;
}
