/** Sets of groups as short strings, for placements and statuses. */
import { DbError } from '../../base/errors.js';
import type { Striping } from './striping.js';

/** Hexadecimal digits: bit b of digit d stands for group 4d + b. Equal sets have equal masks; '' is the empty set. */
export type GroupMask = string;

export function maskOf(groups: Iterable<number>): GroupMask {
  const digits: (number | undefined)[] = [];
  for (const group of groups) digits[group >> 2] = (digits[group >> 2] ?? 0) | (1 << (group & 3));
  return Array.from(digits, (digit = 0) => digit.toString(16)).join('');
}

export function hasGroup(mask: GroupMask, group: number): boolean {
  return ((parseInt(mask[group >> 2] ?? '0', 16) >> (group & 3)) & 1) === 1;
}

/** In ascending order. */
export function groupsIn(mask: GroupMask): number[] {
  return allGroups({ groups: 4 * mask.length }).filter((group) => hasGroup(mask, group));
}

export function allGroups({ groups }: Pick<Striping, 'groups'>): number[] {
  return Array.from({ length: groups }, (_, group) => group);
}

/** Throws WIRE_BAD_VALUE. */
export function parseMask(value: unknown, { groups }: Striping): GroupMask {
  const isMask =
    typeof value === 'string' && value.length <= Math.ceil(groups / 4) && /^[\da-f]*$/.test(value);
  const members = isMask ? groupsIn(value) : null;
  if (members?.every((group) => group < groups)) return maskOf(members);
  throw new DbError('WIRE_BAD_VALUE', `invalid set of groups: there are ${groups}`);
}
