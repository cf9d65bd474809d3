/**
 * The time and the seed of a soak. bin/jobs.js sets MINUTES and SEED, from `npm run soak -- NAME --minutes 5 --seed 7`.
 * When the time is over, a soak ends its round and makes its final checks. A test that is also a soak has no MINUTES
 * in the other tiers, and does its usual amount of work there.
 */
import { Random } from '../chaos/random.js';

function setting(name: string, isValid: (value: number) => boolean, expected: string): number | null {
  const text = process.env[name];
  if (text === undefined) return null;
  if (text === '' || !isValid(Number(text))) throw new Error(`${name} must be ${expected}, not "${text}"`);
  return Number(text);
}

export const SEED = setting('SEED', (n) => Number.isSafeInteger(n) && n >= 0, 'a whole number') ?? 1;
const minutes = setting('MINUTES', (n) => Number.isFinite(n) && n > 0, 'a number above 0');

export const IS_SOAK = minutes !== null;
/** The soak's whole time; 0 outside a soak. */
export const SOAK_MS = Math.ceil((minutes ?? 0) * 60_000);

/** A share of the soak's time, which begins now. Outside a soak it is never over. */
export class Budget {
  private readonly endMs: number;

  constructor(share = 1) {
    this.endMs = IS_SOAK ? performance.now() + share * SOAK_MS : Infinity;
  }

  get isOver(): boolean {
    return performance.now() >= this.endMs;
  }
}

/** Counts from 0, `usual` times. A soak then continues until this share of its time is over. */
export function* rounds(usual: number, share = 1): Generator<number> {
  const budget = new Budget(share);
  for (let round = 0; round < usual || (IS_SOAK && !budget.isOver); round++) yield round;
}

/** Yields all items in their order. A soak gets as many as fit into this share of its time, in the seed's order. */
export function* sample<T>(items: readonly T[], share = 1): Generator<T> {
  const budget = new Budget(share);
  for (const item of IS_SOAK ? new Random(SEED).shuffle(items) : items) {
    yield item;
    if (budget.isOver) return;
  }
}
