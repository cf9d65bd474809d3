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

function combine(a: GroupMask, b: GroupMask, digitOf: (x: number, y: number) => number): GroupMask {
  let mask = '';
  for (let i = 0; i < Math.max(a.length, b.length); i++)
    mask += digitOf(parseInt(a[i] ?? '0', 16), parseInt(b[i] ?? '0', 16)).toString(16);
  return mask.replace(/0+$/, '');
}
