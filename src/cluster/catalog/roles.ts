/**
 * Listing, creating and dropping the roles of a running server, and giving them passwords. A branch with a
 * password of its own also stores those of other roles, so they can be shown again and outlast a reset. Main
 * and other branches store none.
 */
import pg from 'pg';
import { DbError } from '../../base/errors.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { homeOf } from '../branches/registry/branch-directory.js';
import { changeBranch } from '../branches/registry/hosts.js';
import { assertIdentifier, openPassword, sealPassword } from '../branches/passwords/own-password.js';
import { readRegistry, type Branch } from '../branches/registry/registry.js';
import type { OwnPassword, RolePassword } from '../records/branch-entries.js';
import { hasPassword, IS_PRIVILEGED, passwordClause } from '../branches/passwords/set-password.js';
import { sql } from '../computes/wire-sql.js';
import { Cluster } from '../records/cluster.js';
import { inCatalog } from './session.js';

export interface Role {
  readonly name: string;
  readonly canLogin: boolean;
  /** It is, or can become, a role with access to the server's files or programs, and through them to main. */
  readonly isPrivileged: boolean;
}

export interface RoleOptions {
  /**
   * For a caller that must not get into main: throw ROLE_PRIVILEGED for a privileged role, for the role of the
   * branch's own password, and in a branch without one.
   */
  readonly ordinaryOnly?: boolean;
}

/** The registry, which all hosts share, is limited in size. */
const STORED_MAX = 16;

export function superuserOf(root: string): string {
  return Cluster.use(root, ({ manifest }) => manifest.volume.superuser);
}

export function getRole(root: string, name: string): Promise<Role> {
  return inCatalog(root, (wire) => roleNamed(wire, name));
}

export function createRole(
  root: string,
  name: string,
  { canLogin = true, ...options }: RoleOptions & { readonly canLogin?: boolean },
): Promise<Role & { password: string | null }> {
  const role = { name, canLogin, isPrivileged: false };
  return inCatalog(root, async (wire) => {
    if (await findRole(wire, name)) throw new DbError('ROLE_EXISTS', `role "${name}" already exists`);
    assertAllowed(root, role, options);
    const statement = `create role ${pg.escapeIdentifier(name)} createdb`;
    if (canLogin) return { ...role, password: await renew(wire, root, role, `${statement} login`) };
    await sql(wire, statement);
    return { ...role, password: null };
  });
}

export function dropRole(root: string, name: string, options: RoleOptions): Promise<Role> {
  return inCatalog(root, async (wire) => {
    const role = await roleNamed(wire, name);
    assertAllowed(root, role, options);
    await sql(wire, `drop role ${pg.escapeIdentifier(name)}`);
    await store(root, (own) => without(own, name));
    return role;
  });
}

export function resetPassword(
  root: string,
  name: string,
  options: RoleOptions,
): Promise<Role & { password: string }> {
  return inCatalog(root, async (wire) => {
    const role = await roleNamed(wire, name);
    assertAllowed(root, role, options);
    return { ...role, password: await renew(wire, root, role, alter(role)) };
  });
}

/** Gives a password to a role that has none, but never replaces one. Null: it is not known. */
export function passwordOf(root: string, name: string, options: RoleOptions): Promise<string | null> {
  return inCatalog(root, async (wire) => {
    const role = await roleNamed(wire, name);
    assertAllowed(root, role, options);
    const own = entryOf(root)?.password;
    if (!own || !role.canLogin) return null;
    const other = own.others?.find((one) => one.role === name);
    // It would be set again after a restore to a time at which the role was privileged.
    if (options.ordinaryOnly && other?.isOrdinary === false)
      throw withheld(
        name,
        'it got its password while it had rights on the host',
        'Give it a new one with the request reset_password.',
      );
    const stored = own.role === name ? own : other;
    const has = await hasPassword(wire, name, stored);
    if (has === 'another') return null;
    // A role that has become privileged must not get a password that was handed out before.
    if (!stored || (has === 'none' && other?.isOrdinary && role.isPrivileged))
      return renew(wire, root, role, alter(role));
    const home = homeOf(root);
    if (has === 'none') await sql(wire, `${alter(role)} ${await passwordClause(wire, home, stored)}`);
    return openPassword(home, stored);
  });
}

/** Throws ROLE_UNKNOWN, USAGE_NAME. */
export async function roleNamed(wire: Wire, name: string): Promise<Role> {
  const role = await findRole(wire, name);
  if (role) return role;
  throw new DbError('ROLE_UNKNOWN', `role "${name}" does not exist`);
}

async function findRole(wire: Wire, name: string): Promise<Role | undefined> {
  assertIdentifier('role', name);
  return (await rolesOf(wire, `rolname = ${pg.escapeLiteral(name)}`))[0];
}

export async function rolesOf(wire: Wire, condition: string): Promise<Role[]> {
  const rows = await sql(
    wire,
    `select rolname, rolcanlogin, ${IS_PRIVILEGED} from pg_authid r
     where rolname !~ '^pg_' and ${condition} order by rolname`,
  );
  return rows.map(([name, login, more]) => ({
    name: name!,
    canLogin: login === 't',
    isPrivileged: more === 't',
  }));
}

const alter = ({ name }: Role): string => `alter role ${pg.escapeIdentifier(name)}`;

/**
 * Runs CREATE ROLE or ALTER ROLE with a new random password, and returns that. It is stored first, so that the
 * role never has one that a crash has lost.
 */
async function renew(wire: Wire, root: string, role: Role, statement: string): Promise<string> {
  const home = homeOf(root);
  const sealed = sealPassword(home, true, role.name);
  await store(root, (own) =>
    own.role === role.name
      ? { ...own, ...sealed }
      : withOther(own, { ...sealed, isOrdinary: !role.isPrivileged }),
  );
  await sql(wire, `${statement} ${await passwordClause(wire, home, sealed)}`);
  return openPassword(home, sealed);
}

function without(own: OwnPassword, name: string): OwnPassword {
  return { ...own, others: own.others?.filter(({ role }) => role !== name) };
}

function withOther(own: OwnPassword, password: RolePassword): OwnPassword {
  const { others = [] } = without(own, password.role);
  if (others.length < STORED_MAX) return { ...own, others: [...others, password] };
  throw new DbError('ROLE_TOO_MANY', `a branch stores the passwords of at most ${STORED_MAX} further roles`, {
    hint: 'Drop a role, or set the password with ALTER ROLE.',
  });
}

/** Changes the stored passwords, if the branch has any. */
async function store(root: string, change: (own: OwnPassword) => OwnPassword): Promise<void> {
  const entry = entryOf(root);
  if (entry?.password)
    await changeBranch(homeOf(root), entry.volumeId, ({ password }) => ({
      password: password && change(password),
    }));
}

/** Undefined for main. */
export function entryOf(root: string): Branch | undefined {
  const { volumeId } = Cluster.use(root, ({ manifest }) => manifest.volume);
  return readRegistry(homeOf(root)).all.find((one) => one.volumeId === volumeId);
}

function assertAllowed(root: string, { name, isPrivileged }: Role, { ordinaryOnly }: RoleOptions): void {
  if (!ordinaryOnly) return;
  const own = entryOf(root)?.password;
  if (!own)
    throw new DbError('ROLE_PRIVILEGED', "the branch has its parent's passwords, which may open main", {
      hint: 'Create a branch of it through the API, and use that.',
    });
  if (isPrivileged)
    throw withheld(
      name,
      'it has rights on the host, and so can reach main',
      'Name an ordinary role, such as the owner of your database.',
    );
  // That password may also be one that its user has chosen, and uses elsewhere.
  if (own.role === name)
    throw withheld(
      name,
      "it has the branch's own password, which each reset sets again even if the role has become a superuser",
      'Use a key without --restricted. Or create the branch without --role: a restricted key then gets a password for this role.',
    );
}

function withheld(name: string, reason: string, hint: string): DbError {
  return new DbError('ROLE_PRIVILEGED', `role "${name}" is not available to a restricted key: ${reason}`, {
    hint,
  });
}
