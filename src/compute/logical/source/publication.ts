/**
 * All that is created at the source: the slot, a publication for each table, and the event triggers that guard
 * applications against those. ALTER PUBLICATION locks the whole publication, so migrations would wait for each other if
 * their tables shared one. The publication with the slot's own name stays empty, and identifies the stream.
 */
import { CAN_STREAM, readRelations, type Relation, type Scope } from './catalog.js';
import {
  identifier,
  isLockTimeout,
  isRefusal,
  literal,
  sqlstate,
  type Session,
} from '../sessions/session.js';

const INSUFFICIENT_PRIVILEGE = '42501';

export const publicationOf = (name: string, table: number): string => `${name}_${table}`;
const isOfTable = (name: string): string => `starts_with(pubname, '${name}_')`;

/**
 * PostgreSQL refuses UPDATE and DELETE on a published table without a replica identity, and SET UNLOGGED on any. So these
 * triggers take the table out of its publication, in the transaction that changes it. They never fail. Above READ
 * COMMITTED their queries see the catalogs of an old snapshot, so they take out all tables that may have been changed.
 */
export function guardStatements(name: string): string {
  return `create schema ${name};
    create function ${name}.guard() returns event_trigger language plpgsql security definer
      set search_path = pg_catalog, pg_temp as $guard$
    declare lost regclass;
    begin
      if tg_tag !~ '^(ALTER (TABLE|TYPE)|DROP (?!PUBLICATION))' then return; end if;
      if tg_event = 'ddl_command_start' and current_query() !~* 'set([[:space:]]|/[*][^/]*/|--[^[:cntrl:]]*)+unlogged' then return; end if;
      for lost in select c.oid from pg_publication p join pg_publication_rel r on r.prpubid = p.oid
            join pg_class c on c.oid = r.prrelid
          where tg_event = 'ddl_command_start' and ${isOfTable(name)}
            and strpos(lower(current_query()), lower(replace(c.relname, '"', '""'))) > 0
        union select relation from pg_locks
          where tg_event = 'ddl_command_end' and pid = pg_backend_pid() and locktype = 'relation'
            and mode = 'AccessExclusiveLock' and pg_relation_is_publishable(relation)
            and (current_setting('transaction_isolation') !~ '^read' or exists (
              select from pg_publication_rel r join pg_class c on c.oid = r.prrelid
              where c.oid = relation and not ${CAN_STREAM}))
      loop
        begin
          execute format('alter publication ${name}_%s drop table only %s', lost::oid, lost);
        exception when undefined_object then null;
        end;
      end loop;
    exception when others then
      raise warning 'a publication of ${name} could not be updated: %', sqlerrm;
    end $guard$;
    create event trigger ${name}_start on ddl_command_start when tag in ('ALTER TABLE') execute function ${name}.guard();
    create event trigger ${name}_end on ddl_command_end execute function ${name}.guard();
    alter event trigger ${name}_start enable always;
    alter event trigger ${name}_end enable always`;
}

export const GUARD_LIMIT =
  'ALTER TABLE ... SET UNLOGGED fails on a replicated table within a function, and in a REPEATABLE READ transaction that is older than its publication';

export const UNGUARDED =
  'the role may not create event triggers. So if a replicated table loses its primary key, UPDATE and DELETE on it fail at the source until this cluster has noticed, and SET UNLOGGED fails on any such table';

export async function isGuarded(source: Session, name: string): Promise<boolean> {
  const found = `select count(*) from pg_event_trigger where evtname in ('${name}_start', '${name}_end') and evtenabled <> 'D'`;
  return (await source.value(found)) === '2';
}

/** False if the role may not. No catalog says so, because the services allow it by means of their own. */
export async function createGuard(
  source: Session,
  name: string,
  end: 'commit' | 'rollback',
): Promise<boolean> {
  if (await isGuarded(source, name)) return true;
  try {
    await source.query(`begin; drop schema if exists ${name} cascade; ${guardStatements(name)}; ${end}`);
    return true;
  } catch (err) {
    if (sqlstate(err) !== INSUFFICIENT_PRIVILEGE) throw err;
    await source.query('rollback');
    return false;
  }
}

/** Identifies the publication as it was created; null if it is missing, or the slot cannot be used. */
export function readPublication(source: Session, name: string): Promise<string | null> {
  return source.value(`select oid || '/' || xmin from pg_publication where pubname = '${name}' and exists (
    select from pg_replication_slots
    where slot_name = '${name}' and wal_status <> 'lost' and confirmed_flush_lsn is not null)`);
}

/** Replaces both. The publication comes first, because the slot reads the catalogs as they were at each change. */
export async function createPublication(source: Session, name: string): Promise<void> {
  await dropSlot(source, name);
  await source.query(`drop publication if exists ${name}; create publication ${name}`);
  // It waits for the transactions that are running, and blocks none.
  await source.query(
    `set local lock_timeout = 0; select pg_create_logical_replication_slot('${name}', 'pgoutput')`,
  );
}

/**
 * Publishes the tables that can be streamed, and no others. Each has a transaction of its own, so that no deadlock with a
 * migration is possible. Returns the oids of those that another session has kept locked.
 */
export async function updatePublication(source: Session, scope: Scope): Promise<Set<number>> {
  const relations = await readRelations(source, scope);
  const wanted = relations.filter(({ canStream }) => canStream).map(({ oid }) => oid);
  const unwanted = await source.query(`select pubname from pg_publication p
    where ${isOfTable(scope.name)} and not exists (select from pg_publication_rel
      where prpubid = p.oid and pubname = '${scope.name}_' || prrelid and prrelid = any ('{${wanted.join()}}'))`);
  const change = async (statements: () => Promise<unknown>): Promise<boolean> => {
    try {
      await statements();
      return true;
    } catch (err) {
      // The table may have been changed since it was listed, or the source may forbid it. It is then named as refreshed.
      if (!isLockTimeout(err) && !isRefusal(err)) throw err;
      await source.query('rollback');
      return false;
    }
  };
  for (const [name] of unwanted)
    await change(() => source.query(`begin; drop publication ${identifier(name!)}; commit`));
  const postponed = new Set<number>();
  for (const { oid, name } of relations.filter((table) => isMisplaced(table) && !table.isPublished)) {
    const add = async (): Promise<void> => {
      // Only with the lock is it certain that the table still has its name and its key.
      const canStream = await source.value(`begin;
        create publication ${publicationOf(scope.name, oid)} for table only ${name};
        select oid = ${oid} and ${CAN_STREAM} from pg_class c where oid = ${literal(name)}::regclass`);
      await source.query(canStream === 't' ? 'commit' : 'rollback');
    };
    if (!(await change(add))) postponed.add(oid);
  }
  return postponed;
}

/** Whether it must be published, or no longer be. */
export const isMisplaced = (table: Relation): boolean =>
  table.isPublished ? !table.canStream : table.canStream && table.mayPublish;

/** Ends the other sessions with this application_name. Those of a follower that was killed may hold its slot. */
export async function endSessions(session: Session, name: string): Promise<void> {
  await session.query(`select pg_terminate_backend(pid, 5000) from pg_stat_activity
    where application_name = ${literal(name)} and usename = session_user and pid <> pg_backend_pid()`);
}

async function dropSlot(source: Session, name: string): Promise<void> {
  await source.query(
    `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = '${name}'`,
  );
}

/** The guard goes last, since it is needed for as long as a publication exists. */
export async function removeAll(source: Session, name: string): Promise<void> {
  await endSessions(source, name);
  await dropSlot(source, name);
  for (const [one] of await source.query(`select pubname from pg_publication where ${isOfTable(name)}`))
    await source.query(`drop publication if exists ${identifier(one!)}`);
  await source.query(`drop publication if exists ${name}; drop schema if exists ${name} cascade`);
}

/** What removeAll() does, for a person. */
export function removalAdvice(name: string): string {
  const each = `FOR p IN SELECT pubname FROM pg_publication WHERE starts_with(pubname, '${name}')`;
  const publications = `DO $$ DECLARE p name; BEGIN ${each} LOOP EXECUTE format('DROP PUBLICATION %I', p); END LOOP; END $$`;
  return `SELECT pg_drop_replication_slot('${name}'); ${publications}; DROP SCHEMA IF EXISTS ${name} CASCADE;`;
}
