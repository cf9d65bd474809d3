/** The valid sizes of the disk cache; see ComputeConfig.cacheBytes. */

/** The smallest cache. A smaller one would not hold the blocks that a few sessions read concurrently. */
export const CACHE_BYTES_MIN = 1024 * 1024;

export function isCacheSize(bytes: number): boolean {
  return Number.isSafeInteger(bytes) && (bytes === 0 || bytes >= CACHE_BYTES_MIN);
}
