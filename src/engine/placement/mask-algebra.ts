/** Intersection, union and difference of sets of groups (group-mask.ts). Equal sets, the usual case, cost nothing. */
import type { GroupMask } from './group-mask.js';

export function both(a: GroupMask, b: GroupMask): GroupMask {
  return a === b || a === '' ? a : combine(a, b, (x, y) => x & y);
}

export function either(a: GroupMask, b: GroupMask): GroupMask {
  if (a === b || b === '') return a;
  return a === '' ? b : combine(a, b, (x, y) => x | y);
}

/** The groups of `a` that are not in `b`. */
export function without(a: GroupMask, b: GroupMask): GroupMask {
  if (a === b) return '';
  return a === '' || b === '' ? a : combine(a, b, (x, y) => x & ~y);
}

function combine(a: GroupMask, b: GroupMask, bitsOf: (x: bigint, y: bigint) => bigint): GroupMask {
  const digits = Math.max(a.length, b.length);
  const bits = bitsOf(BigInt(`0x${a.padEnd(digits, '0')}`), BigInt(`0x${b.padEnd(digits, '0')}`));
  const mask = bits.toString(16).padStart(digits, '0');
  let end = digits;
  while (mask[end - 1] === '0') end--;
  return mask.slice(0, end);
}
