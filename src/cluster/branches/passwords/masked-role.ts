/** The role in the URL of a masked branch. A superuser could read what was masked, so it is one only if the user names it. */
import pg from 'pg';
import { DbError } from '../../../base/errors.js';
import type { Wire } from '../../../pgwire/client/wire.js';
import { sql } from '../../computes/wire-sql.js';
import { lineageOf, type Entry } from '../../records/branch-entries.js';
import type { Branch } from '../registry/registry.js';
import type { OwnPassword } from '../../records/branch-entries.js';
import { DEFAULT_DATABASE } from '../url.js';
import { IS_PRIVILEGED } from './set-password.js';

export type MaskedRole = Pick<Branch, 'password' | 'ordinaryOwner'>;

/** Earlier releases did not record the choice, and the superuser was their default. */
function isNamed({ role, choice }: OwnPassword, superuser: string): boolean {
  return choice === 'named' || (choice === undefined && role !== superuser);
}

/**
 * Finds the owner of the branch's database, and gives it the password unless the user has named a role. Returns the
 * changes of the branch's entry. Throws USAGE_PASSWORD if that owner is privileged, too.
 */
export async function chooseMaskedRole(wire: Wire, branch: Branch, superuser: string): Promise<MaskedRole> {
  const { password, database = DEFAULT_DATABASE } = branch;
  const [row] = await sql(
    wire,
    `select rolname from pg_database join pg_authid r on r.oid = datdba
     where datname = ${pg.escapeLiteral(database)} and rolname !~ '^pg_' and not ${IS_PRIVILEGED}`,
  );
  const ordinaryOwner = row?.[0] ?? null;
  if (!password || password.choice === 'withheld' || isNamed(password, superuser)) return { ordinaryOwner };
  if (password.others?.some(({ role }) => role === ordinaryOwner)) return { ordinaryOwner };
  if (ordinaryOwner !== null)
    return { ordinaryOwner, password: { ...password, role: ordinaryOwner, choice: 'owner' } };
  throw new DbError(
    'USAGE_PASSWORD',
    `the password of a masked branch needs an ordinary role, and none owns database "${database}"`,
    {
      hint: `Create the branch with --role, or with -d and a database that an ordinary role owns. With --role ${superuser}, its users can read what was masked.`,
    },
  );
}

/** The default role of a masked branch's URL; '' if no ordinary one is known, so that the URL has none. */
export function maskedRole(entries: readonly Entry[], branch: Branch, superuser: string): string {
  const { password } = branch;
  if (password && (password.choice === 'owner' || isNamed(password, superuser))) return password.role;
  return (
    lineageOf(entries, branch.volumeId).find((one) => one.ordinaryOwner !== undefined)?.ordinaryOwner ?? ''
  );
}
