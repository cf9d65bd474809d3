/** The statements that create and remove the objects of a dump, and the few ways in which main's differ from the source's. */
import { createHash } from 'node:crypto';
import pg from 'pg';
import { FOLLOWER_SLOT_PREFIX } from '../../../engine/control/slots.js';
import type { Entry } from './archive.js';
import type { Scope } from '../source/catalog.js';
import { matches } from '../source/services.js';
import { STORAGE_SETTINGS } from './storage-settings.js';

const { escapeIdentifier: identifier } = pg;

export const digestOf = (...parts: unknown[]): string =>
  createHash('sha256').update(JSON.stringify(parts)).digest('base64').slice(0, 12);

/** The same in the dumps of both sides. Operators and default privileges have no name that is unique. */
export function keyOf({ kind, schema, name, owner, drop }: Entry): string {
  const more = kind === 'DEFAULT ACL' ? owner : kind.startsWith('OPERATOR') ? drop : '';
  return [kind, schema, name, more].join('\0');
}

export const labelOf = ({ kind, schema, name }: Entry): string =>
  `${kind.toLowerCase()} ${schema && `${schema}.`}${name.replace(/^USER MAPPING /, '')}`;

/** Comments, privileges and storage settings. They can be set again at any time, and no object is dropped for their sake. */
export const isProperty = ({ kind }: Entry): boolean =>
  ['ACL', 'DEFAULT ACL', 'COMMENT', STORAGE_SETTINGS].includes(kind);

const ROLE = '("(?:[^"]|"")+"|[^\\s"]+)';
const PRIVILEGE = new RegExp(
  `^(ALTER DEFAULT PRIVILEGES .*? )?(GRANT|REVOKE) (.*) (?:TO|FROM) ${ROLE}(?: WITH GRANT OPTION)?;$`,
);
const GRANTOR = new RegExp(`^SET SESSION AUTHORIZATION ${ROLE};$`);
const FIRES_ON_REPLICA = /^(ALTER (?:FOREIGN )?TABLE .*) ENABLE (ALWAYS|REPLICA) ((?:TRIGGER|RULE) .*;)$/m;

export interface Adapted {
  readonly entries: Entry[];
  /** See LogicalState. */
  readonly leftOut: string[];
  readonly atRelease: string[];
}

/** Turns the source's dump into what main is to have. */
export function adapt(
  dumped: readonly Entry[],
  { service, role, groups }: Pick<Scope, 'service' | 'role' | 'groups'>,
): Adapted {
  const isOfService = (name: string): boolean => name !== role && matches(service.roles, name);
  const isTheirs = (name: string): boolean => isOfService(name) && !groups.includes(name);
  const partitions = partitionsOf(dumped);
  const adapted: Adapted = { entries: [], leftOut: [], atRelease: [] };
  const omitted = new Set<number>();
  for (const entry of dumped) {
    const { kind, name, owner } = entry;
    let { create } = entry;
    if (kind === 'USER MAPPING') adapted.leftOut.push(`${labelOf(entry)}: it may hold a password`);
    if (kind === 'ACL' || kind === 'DEFAULT ACL') {
      // A service may let its roles call functions such as pg_read_file(), which it restricts by other means.
      const isLeftOut = entry.schema === 'pg_catalog' ? isOfService : isTheirs;
      const isWanted = (line: string): boolean =>
        !isLeftOut((PRIVILEGE.exec(line)?.[4] ?? GRANTOR.exec(line)?.[1] ?? '').replace(/^"|"$/g, ''));
      create = create.split('\n').filter(isWanted).join('\n');
    }
    const isOwnIdentity =
      kind === 'SEQUENCE' &&
      create.startsWith('ALTER TABLE ') &&
      entry.needs.some((id) => partitions.has(id));
    if (isOwnIdentity)
      adapted.leftOut.push(
        `${labelOf(entry)}: since PostgreSQL 17, a partition has no identity but that of its parent`,
      );
    if (
      kind === 'USER MAPPING' ||
      isOwnIdentity ||
      (kind === 'EXTENSION' && matches(service.extensions, name)) ||
      (kind === 'EVENT TRIGGER' && (name.startsWith(FOLLOWER_SLOT_PREFIX) || isOfService(owner))) ||
      (kind === 'DEFAULT ACL' && isTheirs(owner)) ||
      (isProperty(entry) && (create.trim() === '' || entry.needs.some((id) => omitted.has(id))))
    ) {
      omitted.add(entry.id);
      continue;
    }
    // Storage has no rows of unlogged tables, so branches would not either.
    if (kind === 'TABLE' || kind === 'SEQUENCE')
      create = create.replace(/^CREATE UNLOGGED /, 'CREATE ').replace(/^ {4}UNLOGGED\n/m, '');
    // What these do at the source arrives with the rows, and must not be done a second time.
    if (kind === 'TRIGGER' || kind === 'RULE')
      create = create.replace(FIRES_ON_REPLICA, (statement, table: string, mode: string, what: string) => {
        adapted.atRelease.push(statement);
        return `${table} ${mode === 'ALWAYS' ? 'ENABLE' : 'DISABLE'} ${what}`;
      });
    // A login trigger would fail on the read-only main, and any would record what the source has not done.
    if (kind === 'EVENT TRIGGER') {
      const alter = `ALTER EVENT TRIGGER ${identifier(name)}`;
      const mode = / (DISABLE|ENABLE(?: ALWAYS| REPLICA)?);\s*$/.exec(create)?.[1] ?? 'ENABLE';
      if (mode !== 'DISABLE') {
        adapted.atRelease.push(`${alter} ${mode};`);
        create += `${alter} DISABLE;\n`;
      }
    }
    if (kind === 'SCHEMA') create = `CREATE SCHEMA IF NOT EXISTS ${identifier(name)};`;
    adapted.entries.push({ ...entry, create, owner: isTheirs(owner) ? role : owner });
  }
  return adapted;
}

/** The ids of the tables that are attached to another. */
function partitionsOf(entries: readonly Entry[]): Set<number> {
  const keys = new Set(
    entries.flatMap((one) => (one.kind === 'TABLE ATTACH' ? keyOf({ ...one, kind: 'TABLE' }) : [])),
  );
  return new Set(entries.flatMap((one) => (one.kind === 'TABLE' && keys.has(keyOf(one)) ? one.id : [])));
}

/** The kinds that have an owner of their own. Event triggers and foreign-data wrappers need a superuser, and keep ours. */
const OWNED =
  /^(?:AGGREGATE|COLLATION|CONVERSION|DOMAIN|FOREIGN TABLE|FUNCTION|MATERIALIZED VIEW|OPERATOR.*|PROCEDURAL LANGUAGE|PROCEDURE|SEQUENCE|SERVER|STATISTICS|TABLE|TEXT SEARCH (?:CONFIGURATION|DICTIONARY)|TYPE|VIEW)$/;

export function creation({ kind, name, create, drop, owner, accessMethod }: Entry): string {
  const method = accessMethod && `SET LOCAL default_table_access_method = ${identifier(accessMethod)};`;
  const named = OWNED.test(kind) ? /^DROP (.*?)(?: CASCADE)?;\s*$/s.exec(drop)?.[1] : undefined;
  const object = kind === 'SCHEMA' ? `SCHEMA ${identifier(name)}` : named;
  return `${method}${create}\n${object && owner ? `ALTER ${object} OWNER TO ${identifier(owner)}` : ''}`;
}

/** The statements that remove an object with all that depends on it; none if it cannot be removed by itself. */
export function removal({ kind, name, create, drop }: Entry): string[] {
  // A dump has an entry for it only while it has another owner.
  if (kind === 'SCHEMA' && name === 'public') return ['ALTER SCHEMA public OWNER TO pg_database_owner'];
  if (kind === 'COMMENT') {
    const usual = name === 'SCHEMA public' ? "'standard public schema'" : 'NULL';
    return [create.replace(/ IS E?'.*/s, ` IS ${usual}`)];
  }
  if (kind === 'ACL' || kind === 'DEFAULT ACL')
    return create
      .split('\n')
      .reverse()
      .flatMap((line) => {
        const [, prefix = '', verb, what, role] = PRIVILEGE.exec(line) ?? [];
        if (verb === undefined) return [];
        return (
          prefix + (verb === 'GRANT' ? `REVOKE ${what} FROM ${role} CASCADE` : `GRANT ${what} TO ${role}`)
        );
      });
  if (/^DROP /.test(drop) || (/^ALTER /.test(drop) && kind.endsWith('CONSTRAINT')))
    return [drop.replace(/(?: CASCADE)?;\s*$/, ' CASCADE')];
  return /^(?:ALTER|CREATE) /.test(drop) ? [drop] : [];
}
