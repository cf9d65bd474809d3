/**
 * The operations of a ClusterManager on roles. They need a server that runs or sleeps, and can throw
 * PSQL_CONNECT and SQL_FAILED; those that name a role, ROLE_UNKNOWN.
 */
import type { Role, RoleOptions } from '../catalog/roles.js';
import type { Scope } from './operation.js';

export type { RoleOptions };

export class Roles {
  constructor(private readonly scope: Scope) {}

  /** The name of the role that initdb has created. This alone needs no server. */
  async superuser(): Promise<string> {
    return (await import('../catalog/roles.js')).superuserOf(this.scope.root);
  }

  async get(name: string): Promise<Role> {
    return (await import('../catalog/roles.js')).getRole(this.scope.root, name);
  }

  /** Creates a role that may create databases. If it can log in, it gets a random password. Throws ROLE_EXISTS. */
  async create(
    name: string,
    options: RoleOptions & { readonly canLogin?: boolean } = {},
  ): Promise<Role & { password: string | null }> {
    return (await import('../catalog/roles.js')).createRole(this.scope.root, name, options);
  }

  async delete(name: string, options: RoleOptions = {}): Promise<Role> {
    return (await import('../catalog/roles.js')).dropRole(this.scope.root, name, options);
  }

  /**
   * Returns a role's password in a branch that has a password of its own; a role without one gets a random one
   * now. Null in main and other branches, and if the password was set by SQL.
   */
  async password(name: string, options: RoleOptions = {}): Promise<string | null> {
    return (await import('../catalog/roles.js')).passwordOf(this.scope.root, name, options);
  }

  /** Sets a new random password. */
  async resetPassword(name: string, options: RoleOptions = {}): Promise<Role & { password: string }> {
    return (await import('../catalog/roles.js')).resetPassword(this.scope.root, name, options);
  }
}
