/** How many connections to the source may be ours, so that its applications keep theirs. */
import type { Scope } from './catalog.js';
import { LANES } from '../sessions/connections.js';
import { identifier, type Session } from '../sessions/session.js';

/** One reads the catalogs, one watches for locks, and one keeps the snapshot. Each table that is copied takes another. */
const BESIDE_LANES = 3;
export const CONNECTIONS_MAX = BESIDE_LANES + LANES;
/** With one lane, and one for a session that is just ending. */
export const CONNECTIONS_MIN = BESIDE_LANES + 2;

export interface Allowance {
  /** The connections that others than the follower do not use, under the tightest limit. */
  readonly free: number;
  /** So many tables may be copied at once. */
  readonly lanes: number;
  /** Names that limit, and says how to raise it. */
  readonly advice: string;
}

export async function readAllowance(source: Session, { name, role, service }: Scope): Promise<Allowance> {
  const used = (where: string): string => `(select count(*) from pg_stat_activity
    where ${where} and datid is not null and usesysid is not null and not starts_with(application_name, '${name}'))`;
  const isLimited = "current_setting('is_superuser') = 'off'";
  const [limit, count] = (
    await source.query(`select 'server', current_setting('max_connections')::int - ${used('true')} - (
        select sum(setting::int) from pg_settings where name like '%reserved\\_connections' and vartype = 'integer')
      union all select 'role', rolconnlimit - ${used('usesysid = oid')} from pg_roles
        where rolname = session_user and rolconnlimit >= 0 and ${isLimited}
      union all select 'database', datconnlimit - ${used('datid = oid')} from pg_database
        where datname = current_database() and datconnlimit >= 0 and ${isLimited}
      order by 2 limit 1`)
  )[0]!;
  const free = Math.max(0, Number(count));
  const advice = {
    server: service.changeSetting('max_connections'),
    role: `raise the CONNECTION LIMIT of role ${identifier(role)}, or follow with a role of its own`,
    database: 'raise the CONNECTION LIMIT of the database',
  }[limit!]!;
  // Beyond the first lane, half of them are left to the applications.
  return { free, advice, lanes: Math.max(1, Math.min(LANES, Math.floor(free / 2) - BESIDE_LANES)) };
}

/** Null if there are enough. */
export const shortageOf = ({ free, advice }: Allowance): string | null =>
  free < CONNECTIONS_MIN
    ? `${CONNECTIONS_MIN} free connections are needed, and there are ${free}: ${advice}`
    : null;
