/**
 * The survey of a running PostgreSQL server, with which an import, a first copy and an upgrade begin. It only reads:
 * first what all databases share, then each database. Its callers add their own questions, and judge the answers.
 */
import { collationLocales, databaseLocales, type Query, type UsedLocale } from '../postgres/needs.js';
import type { Role } from '../engine/copies/superuser.js';
import { isDbError } from '../base/errors.js';
import { majorWith, type Major } from '../engine/majors.js';

export interface Database {
  readonly oid: number;
  /** As it is stored, which need not be UTF-8. */
  readonly name: string;
  readonly encoding: string;
}

export interface SurveyedDatabase extends Database {
  readonly extensions: readonly string[];
  /** Its own, and those of the collations that it uses. */
  readonly locales: readonly UsedLocale[];
}

export interface Server {
  readonly version: number;
  /** Undefined for a version that we do not serve. That has other catalogs, so no locales are read. */
  readonly major: Major | undefined;
  /** The role that initdb made. `platform`: the server's version(). */
  readonly superuser: Role & { readonly name: string; readonly platform: string };
  /** Those of all databases, also of the ones that accept no connections. */
  readonly locales: readonly UsedLocale[];
}

export interface Surveyor<Session extends { readonly query: Query }, S, D> {
  /** Runs `work` in a new session; null means any database. */
  inSession<T>(database: Database | null, work: (session: Session) => Promise<T>): Promise<T>;
  ofServer(session: Session, server: Server): Promise<S>;
  ofDatabase(session: Session, database: Database, server: Server): Promise<D>;
  /** If this is given, a database that refuses the connection is left out. */
  onRefused?(database: Database, err: Error): void;
  /** See collationLocales(). */
  readonly inExpressions?: boolean;
}

const VERSION = "select current_setting('server_version_num')::int / 10000 as version";
const SUPERUSER = `select rolname::text as name, rolsuper as "isSuperuser", rolcanlogin as "canLogIn", version() as platform
  from pg_roles where oid = 10`;
/** A connection limit of -2 marks a database whose DROP was interrupted. */
const DATABASES = `select oid, datname as name, pg_encoding_to_char(encoding) as encoding from pg_database
  where datallowconn and datconnlimit <> -2 order by datname`;

/** Throws what the surveyor throws. */
export async function readServer<Session extends { readonly query: Query }, S, D>(
  surveyor: Surveyor<Session, S, D>,
): Promise<Server & S & { databases: (SurveyedDatabase & D)[] }> {
  const { server, own, all } = await surveyor.inSession(null, async (session) => {
    const { query } = session;
    const { version } = (await query<{ version: number }>(VERSION))[0]!;
    const major = majorWith('postgresMajor', version);
    const superuser = (await query<Server['superuser']>(SUPERUSER))[0]!;
    const found = { version, major, superuser, locales: major ? await databaseLocales(query) : [] };
    return {
      server: found,
      own: await surveyor.ofServer(session, found),
      all: await query<Database>(DATABASES),
    };
  });
  const databases: (SurveyedDatabase & D)[] = [];
  for (const database of all)
    await surveyor
      .inSession(database, async (session) => {
        const collations = server.major
          ? await collationLocales(session.query, database.name, surveyor.inExpressions)
          : [];
        databases.push({
          ...database,
          extensions: await column(session.query, 'select extname from pg_extension order by 1'),
          locales: [...server.locales.filter(({ oid }) => oid === database.oid), ...collations],
          ...(await surveyor.ofDatabase(session, database, server)),
        });
      })
      .catch((err: unknown) => {
        if (!surveyor.onRefused || !isDbError(err, 'PSQL_CONNECT')) throw err;
        surveyor.onRefused(database, err);
      });
  return { ...server, ...own, databases };
}

/** The first column of each row. */
export async function column(query: Query, sql: string): Promise<string[]> {
  return (await query<Record<string, string>>(sql)).map((row) => Object.values(row)[0]!);
}
