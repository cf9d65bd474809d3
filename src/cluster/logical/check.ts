/** Examines a database before it is followed by logical replication: what prevents that, and what its owner must know first. */
import {
  readingObstacles,
  readRelations,
  like,
  scopeOf,
  split,
  type Relation,
  type Scope,
} from '../../compute/logical/source/catalog.js';
import {
  CONNECTIONS_MAX,
  CONNECTIONS_MIN,
  readAllowance,
  shortageOf,
} from '../../compute/logical/source/connection-limits.js';
import { Connections } from '../../compute/logical/sessions/connections.js';
import { stateOfLargeObjects, UNREADABLE_OBJECTS } from '../../compute/logical/large-objects.js';
import { readSchema } from '../../compute/logical/moment.js';
import { createGuard, GUARD_LIMIT, UNGUARDED } from '../../compute/logical/source/publication.js';
import { matches } from '../../compute/logical/source/services.js';
import { identifier, isFrom, textArray, type Session } from '../../compute/logical/sessions/session.js';
import { isForWantOfPassword } from '../../pgwire/client/connect.js';
import type { PgInstall } from '../../postgres/install.js';
import { inventoryOf, LIBC_LOCALE } from '../../postgres/inventory.js';
import { mayWaitForFollower } from '../../compute/replication/source.js';
import { FOLLOWER_SLOT_PREFIX } from '../../engine/control/slots.js';
import { someNames, type Exclusions } from '../../engine/copies/logical-state.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { majorWith, notYetSupported } from '../../engine/majors.js';
import { assertNoObstacles } from '../follow/survey.js';

const OLDEST_MAJOR = 14;
/** One for the stream, and one for a snapshot. */
const SLOTS = 2;

export interface CheckOptions {
  readonly connection: string;
  /** Of what is created at the source. */
  readonly name: string;
  readonly exclusions: Exclusions;
  /** False if they are those of an earlier start, whose tables may have been dropped since. */
  readonly areExclusionsGiven: boolean;
  /** The programs of main, given the source's major version. */
  installFor(sourceMajor: number): Promise<PgInstall>;
  /** False if the cluster exists, and so has its locale. */
  readonly isNew: boolean;
  readonly ignoresCollations: boolean;
}

export interface Checked {
  /** Main's. */
  readonly postgresMajor: number;
  readonly systemId: string;
  readonly database: string;
  /** They give a new cluster the database's encoding and locale. */
  readonly initdbArgs: string[];
  /** Lines about risks, and about what main will lack. */
  readonly notice: string[];
}

interface Facts {
  readonly major: number;
  readonly walLevel: string;
  readonly standbys: string;
  readonly walLimit: string;
  readonly freeSlots: number;
  readonly freeSenders: number;
  readonly mayCreate: boolean;
  /** Its row of pg_database, whose columns differ between versions. */
  readonly database: Readonly<Record<string, string | null | undefined>>;
}

const facts = (name: string): string => `select current_setting('server_version_num')::int / 10000 as major,
  current_setting('wal_level') as "walLevel", current_setting('synchronous_standby_names') as standbys,
  current_setting('max_slot_wal_keep_size', true) as "walLimit",
  current_setting('max_replication_slots')::int -
    (select count(*) from pg_replication_slots where slot_name::text !~ '^${name}') as "freeSlots",
  current_setting('max_wal_senders')::int -
    (select count(*) from pg_stat_replication where application_name <> '${name}') as "freeSenders",
  has_database_privilege(current_database(), 'create') as "mayCreate",
  (select to_json(d) from pg_database d where datname = current_database()) as database`;

/** The follower ends the sessions that have its own name, since they may be those of a predecessor. */
const connectionsOf = (connection: string, name: string): Connections =>
  new Connections({ source: { connection, name: `${name}_command` } });

/** It asks with an ordinary connection: the services refuse one for physical replication before any password. */
export function wantsPassword(connection: string): Promise<boolean> {
  return connectionsOf(connection, `${FOLLOWER_SLOT_PREFIX}check`)
    .during((connections) => connections.source())
    .then(
      () => false,
      isForWantOfPassword, // the check reports any other error
    );
}

/** Leaves the source as it was. Throws FOLLOW_OBSTACLE, FOLLOW_NO_SOURCE. */
export function checkSource(options: CheckOptions): Promise<Checked> {
  const { connection, name, exclusions, areExclusionsGiven } = options;
  return connectionsOf(connection, name).during(async (connections) => {
    const source = await connections.source();
    const found = (await source.objects<Facts>(facts(name)))[0]!;
    const install = await options.installFor(found.major);
    const newest = Number.parseInt(install.version, 10);
    if (found.major < OLDEST_MAJOR || found.major > newest)
      assertNoObstacles([
        notYetSupported(found.major) ??
          `it has PostgreSQL ${found.major}, and ${OLDEST_MAJOR} to ${newest} can be followed` +
            (found.major > newest ? `. For this one, main needs: aurora upgrade --to ${found.major}` : ''),
      ]);
    const scope = await scopeOf(source, name, exclusions);
    const relations = await readRelations(source, scope);
    const obstacles = settingObstacles(found, scope);
    const allowance = await readAllowance(source, scope);
    const shortage = shortageOf(allowance);
    if (shortage !== null) assertNoObstacles([...obstacles, shortage]);
    const systemId = await connections
      .during(async (inner) => (await inner.source(true)).value('IDENTIFY_SYSTEM'))
      .catch((err: unknown) => {
        if (!isFrom('the source', err)) throw err;
        obstacles.push(
          `the role cannot replicate: ${scope.service.allowReplication(scope.role)} (${errorMessage(err)})`,
        );
        return null;
      });
    const host = await checkHost(source, { ...options, install, scope, relations, found });
    obstacles.push(...readingObstacles(relations, scope), ...host.obstacles);
    if ((await stateOfLargeObjects(source)) === 'unreadable') obstacles.push(UNREADABLE_OBJECTS.reason);
    const needless = await unmatched(source, exclusions);
    assertNoObstacles([...obstacles, ...(areExclusionsGiven ? needless : [])]);
    const unread = await trySchema(connections, source, scope, install);
    const risks = [
      (await createGuard(source, name, 'rollback')) ? GUARD_LIMIT : UNGUARDED,
      ...(areExclusionsGiven ? [] : needless),
      unread,
      scope.service.risk,
      allowance.free < 2 * CONNECTIONS_MAX &&
        `copies take ${CONNECTIONS_MIN} or more of the ${allowance.free} connections that are free, which the source's applications may need: ${allowance.advice}`,
      found.walLimit === '-1' &&
        `while this cluster is stopped or behind, the slot keeps WAL without a limit, and can fill the source's disk: ${scope.service.changeSetting('max_slot_wal_keep_size')}`,
    ].flatMap((risk) => (risk ? `warning: ${risk}` : []));
    const notice = [...risks, ...host.notice, ...(await describe(source, scope, relations))];
    return {
      postgresMajor: newest,
      systemId: systemId!,
      database: found.database['datname']!,
      initdbArgs: host.initdbArgs,
      notice,
    };
  });
}

/** Runs pg_dump as the follower will. Returns a warning if the source was too busy for that. Throws FOLLOW_OBSTACLE. */
async function trySchema(
  all: Connections,
  source: Session,
  scope: Scope,
  { bindir }: PgInstall,
): Promise<string | null> {
  try {
    await all.during(async (connections) => {
      const reader = await connections.source();
      const name = await reader.value('begin isolation level repeatable read; select pg_export_snapshot()');
      const snapshot = { name: name!, timeMs: Date.now(), reader };
      await readSchema(connections, snapshot, source, { scope, bindir, settings: {}, known: null });
    });
    return null;
  } catch (err) {
    if (!isDbError(err, 'SQL_FAILED')) throw err;
    const failure = `the schema could not be read from ${err.message}`;
    if (err.details?.['isLasting'] === true)
      assertNoObstacles([err.hint ? `${failure}. ${err.hint}` : failure]);
    return failure;
  }
}

function settingObstacles(found: Facts, { service, role }: Scope): string[] {
  const database = found.database['datname']!;
  return [
    found.walLevel !== 'logical' &&
      !(found.walLevel === 'replica' && majorWith('postgresMajor', found.major)?.decodesOnDemand) &&
      `wal_level is ${found.walLevel}: ${service.enableLogical}`,
    found.freeSlots < SLOTS &&
      `${SLOTS} free replication slots are needed: ${service.changeSetting('max_replication_slots')}`,
    found.freeSenders < SLOTS &&
      `${SLOTS} free WAL senders are needed: ${service.changeSetting('max_wal_senders')}`,
    mayWaitForFollower(found.standbys) &&
      `its commits could wait for this cluster: name the standbys instead of "*", and ${service.changeSetting('synchronous_standby_names')}`,
    !found.mayCreate &&
      `the role cannot create a publication: run GRANT CREATE ON DATABASE ${identifier(database)} TO ${identifier(role)}`,
    /^template[01]$|[\n\r]/.test(database) &&
      `a database with the name ${JSON.stringify(database)} cannot be created here`,
  ].filter((line) => line !== false);
}

/** A misspelt exclusion would copy what was to stay at the source. */
async function unmatched(source: Session, { schemas, tables }: Exclusions): Promise<string[]> {
  const lines: string[] = [];
  const check = async (option: string, pattern: string, rows: string): Promise<void> => {
    if ((await source.value(`select exists (select from ${rows})`)) === 'f')
      lines.push(`--exclude-${option} ${JSON.stringify(pattern)} matches nothing`);
  };
  for (const pattern of schemas)
    await check('schema', pattern, `pg_namespace where ${like('nspname', [pattern])}`);
  for (const pattern of tables) {
    const [schema, name] = split(pattern);
    const where = `${like('nspname', [schema])} and ${like('relname', [name])}`;
    await check('table', pattern, `pg_class join pg_namespace n on n.oid = relnamespace where ${where}`);
  }
  return lines;
}

/** Looks for the database's locale and extensions on this host. */
async function checkHost(
  source: Session,
  options: CheckOptions & { install: PgInstall; scope: Scope; relations: readonly Relation[]; found: Facts },
): Promise<{ obstacles: string[]; notice: string[]; initdbArgs: string[] }> {
  const { scope, relations, found, install, isNew, ignoresCollations } = options;
  const {
    datcollate,
    datctype,
    datlocprovider: provider,
    datlocale,
    daticulocale,
    daticurules,
  } = found.database;
  const libc = [datcollate!, datctype!];
  const inventory = await inventoryOf(install, isNew ? libc.map((locale) => LIBC_LOCALE + locale) : []);
  const isMissing = (locale: string): boolean => isNew && !(LIBC_LOCALE + locale in inventory.collations);
  const instead = scope.encoding === 'UTF8' ? 'C.UTF-8' : 'C';
  const [collate, ctype] = libc.map((locale) => (isMissing(locale) ? instead : locale));
  const initdbArgs = [
    ...[`--encoding=${scope.encoding}`, `--locale=${ctype}`, `--lc-collate=${collate}`, '--lc-messages=C'],
    ...(provider === 'i' ? ['--locale-provider=icu', `--icu-locale=${datlocale ?? daticulocale}`] : []),
    ...(provider === 'b' ? ['--locale-provider=builtin', `--builtin-locale=${datlocale}`] : []),
    ...(daticurules ? [`--icu-rules=${daticurules}`] : []),
  ];
  const [obstacles, notice]: [string[], string[]] = [[], []];
  for (const locale of new Set(libc.filter(isMissing)))
    if (ignoresCollations)
      notice.push(`warning: this host lacks the locale ${locale}, so text sorts as in ${instead}`);
    else
      obstacles.push(
        `this host lacks the locale ${locale}: install it, or use ${instead} with --ignore-collations`,
      );
  const extensions = await source.objects<{ name: string; users: string[] }>(`select extname as name, array(
      select distinct attrelid::regclass::text from pg_depend join pg_type t on classid = t.tableoid and objid = t.oid
        join pg_attribute on atttypid in (t.oid, t.typarray)
      where refobjid = e.oid and deptype = 'e'
        and attrelid = any ('{${relations.flatMap(({ kind, oid }) => (kind === 'r' ? oid : [])).join()}}')) as users
    from pg_extension e where extname <> all (${textArray(inventory.extensions)}) order by 1`);
  for (const { name, users } of extensions)
    if (users.length > 0)
      obstacles.push(
        `this host lacks extension ${name}, whose types are in ${someNames(users)}: install it, or exclude them`,
      );
    else if (!matches(scope.service.extensions, name))
      notice.push(`warning: this host lacks extension ${name}; it is left out, with all that needs it`);
  return { obstacles, notice, initdbArgs };
}

async function describe(source: Session, scope: Scope, relations: readonly Relation[]): Promise<string[]> {
  const { service, role } = scope;
  const tables = (is: (table: Relation) => boolean): string[] =>
    relations.filter((one) => one.kind === 'r' && is(one)).map(({ name }) => name);
  const named = async (catalog: string, column: string, patterns: readonly string[]): Promise<string[]> =>
    (await source.query(`select ${column} from ${catalog} where ${like(column, patterns)} order by 1`)).map(
      ([name]) => name!,
    );
  const line = (text: string, names: readonly string[]): string[] =>
    names.length > 0 ? [`${text}: ${someNames(names)}`] : [];
  const refreshed = 'copied again at intervals instead of being streamed';
  return [
    ...line(
      `note: ${refreshed}, for lack of a key`,
      tables(({ canStream, isUnlogged }) => !canStream && !isUnlogged),
    ),
    ...line(
      `note: ${refreshed}, and logged here`,
      tables(({ isUnlogged }) => isUnlogged),
    ),
    ...line(
      `warning: ${refreshed}, because only a member of their owners can publish them`,
      tables(({ canStream, mayPublish, isPublished }) => canStream && !mayPublish && !isPublished),
    ),
    ...line(
      `note: these roles of ${service.name} are left out, and what they own goes to ${identifier(role)}`,
      (await named('pg_roles', 'rolname', service.roles)).filter(
        (name) => name !== role && !scope.groups.includes(name),
      ),
    ),
    ...line(
      `note: these roles of ${service.name} are copied for the rights of their members, and cannot log in`,
      scope.groups,
    ),
    ...line(
      `note: these extensions of ${service.name} are left out`,
      await named('pg_extension', 'extname', service.extensions),
    ),
    ...line(
      `note: these schemas of ${service.name} are left out`,
      await named('pg_namespace', 'nspname', service.schemas),
    ),
    'note: while a table is copied, VACUUM at the source keeps dead rows, and a statement that locks the table waits about 0.2 s for the copy to give way',
  ];
}
