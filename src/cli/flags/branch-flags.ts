/** Flags, arguments and table columns that the branch commands share. */
import { Args, Flags } from '@oclif/core';
import { isDbError } from '../../base/errors.js';
import { parseMoment } from '../../engine/moment.js';
import type { ListedBranch } from '../../cluster/branches/list/list.js';
import { asleepText } from '../output/compute-table.js';
import { DAY_MS, durationOf, silentFlag, timeoutFlag } from './flags.js';
import { localTime } from '../../cluster/point-in-time/start.js';
import { shortBytes } from '../../terminal/units.js';
import type { Column } from '../../terminal/table.js';

const NEVER = 'never';

export const branchArg = {
  name: Args.string({ description: 'name of the branch', required: true }),
};

/** The time at which a branch expires; null: never. */
export const lifetimeFlag = Flags.custom<Date | null>({
  description:
    'delete it after this time or at this date, e.g. 30m, 7d or "2026-02-01 10:00" (default: never)',
  helpValue: 'TIME',
  parse: async (input) => parseLifetime(input),
});

/**
 * Parses a lifetime, and returns the time at which it ends. If this throws, oclif prints the message after
 * the name of the flag or argument.
 */
export function parseLifetime(input: string, now = new Date()): Date | null {
  if (input === NEVER) return null;
  const duration = durationOf(input);
  const isDate = Number.isNaN(duration);
  const ms = isDate ? timeOf(input, now) - now.getTime() : duration;
  if (isDate && ms <= 0) throw new Error(`invalid lifetime "${input}": that time has passed`);
  if (!(ms >= (isDate ? 0 : 60_000) && ms <= 3660 * DAY_MS))
    throw new Error(
      `invalid lifetime "${input}": use 30m, 8h, 7d, 2w, a time such as "2026-02-01 10:00", or ${NEVER}`,
    );
  return new Date(now.getTime() + ms);
}

/** Returns milliseconds since 1970, or NaN if the text is not a time. */
function timeOf(text: string, now: Date): number {
  try {
    const moment = parseMoment(text, now);
    return moment.kind === 'time' ? Number(moment.micros / 1000n) : NaN;
  } catch (err) {
    if (isDbError(err)) return NaN;
    throw err;
  }
}

export const initSqlFlag = (description: string) => Flags.string({ description, helpValue: 'FILE' });

/** Flags of the commands that reset or restore a branch. */
export const setBackFlags = {
  'preserve-under-name': Flags.string({
    description: 'keep its previous state as a branch of this name',
    helpValue: 'NAME',
  }),
  'init-sql': initSqlFlag("SQL that replaces the branch's init SQL, now and at later resets"),
  ...timeoutFlag('seconds to wait for its server'),
  ...silentFlag,
};

/** The parent id of a branch that was main before a restore: it was not made from another branch. */
const NO_PARENT = '';

export const BRANCH_COLUMNS: readonly Column<ListedBranch>[] = [
  { title: 'branch', cell: ({ name }) => name },
  {
    title: 'made from',
    rank: 2,
    cell: ({ parent, parentId }) => parent ?? (parentId === NO_PARENT ? '-' : '(deleted)'),
  },
  {
    title: 'as of',
    rank: 4,
    cell: ({ parentId, lsn, committedAt }) =>
      parentId === NO_PARENT ? '-' : committedAt === null ? lsn : localTime(committedAt),
  },
  { title: 'state', cell: stateOf },
  { title: 'port', align: 'right', cell: ({ port }) => String(port ?? '-') },
  { title: 'own data', rank: 3, align: 'right', cell: ({ bytes }) => shortBytes(bytes) },
  { title: 'expires', rank: 2, cell: ({ expiresAt }) => (expiresAt === null ? NEVER : localTime(expiresAt)) },
  { title: 'version', rank: 3, align: 'right', cell: ({ postgresMajor }) => String(postgresMajor) },
];

function stateOf({ state, pid, isProtected, asleepSince }: ListedBranch): string {
  const server = asleepSince ? asleepText(asleepSince) : pid === null ? 'stopped' : 'running';
  const now = state === 'ready' ? server : `${state}, unfinished`;
  return isProtected ? `${now}, protected` : now;
}
