/**
 * Makes main's schema that of the source, by one rule: drop what differs, and create what is missing. A dump of main says
 * what a DROP ... CASCADE has taken along, so nothing here needs to know what depends on what.
 */
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError } from '../../../base/errors.js';
import { inParallel } from '../../../base/time/in-parallel.js';
import type { Entry } from './archive.js';
import { LANES, type Connections } from '../sessions/connections.js';
import { creation, digestOf, isProperty, keyOf, labelOf, removal } from './definitions.js';
import { ancestorsOf, attachment, descendantsOf, isInherited } from './inheritance.js';
import { privilegeChanges, withholding, withholdingNew } from './privileges.js';
import { isRefusal, isUndefined, reasonOf, sqlstate, type Session } from '../sessions/session.js';

const FOREIGN_KEY_VIOLATION = '23503';
const INSUFFICIENT_PRIVILEGE = '42501';
/** No policy, view or function gives anything else for the sake of these, or is dropped with them. */
const HARMLESS =
  /^(?:COMMENT|STORAGE SETTINGS|STATISTICS|DEFAULT ACL|INDEX(?: ATTACH)?|(?:CHECK|FK) CONSTRAINT|(?:EVENT )?TRIGGER)$/;
/** Main has objects or rows that it should not have. */
const CONTRADICTION = /^(?:23...|42710|42P0[67]|42723|42P16)$/;
const ENTRIES_PER_TURN = 500;

/** An object that main is to have. */
export interface Wanted extends Entry {
  /** Of its definition and identity at the source. */
  readonly digest: string;
  /** The digest that earlier releases have recorded, if it was another. */
  readonly formerDigest?: string;
}

export async function wantedOf(entries: readonly Entry[]): Promise<Map<string, Wanted>> {
  const wanted = new Map<string, Wanted>();
  const attached = new Set(entries.flatMap(({ kind, needs }) => (kind === 'INDEX ATTACH' ? needs : [])));
  for (const entry of entries) {
    const { id, kind, oid, create, owner } = entry;
    // The last part keeps the records of earlier releases valid, except those of tables.
    const digestWith = (identity: number): string => digestOf(keyOf(entry), identity, create, owner, false);
    // REINDEX CONCURRENTLY gives an index another oid, and that of a partition can be dropped only with the partition.
    const digests =
      kind === 'INDEX' && attached.has(id)
        ? { digest: digestWith(0), formerDigest: digestWith(oid) }
        : { digest: digestWith(oid) };
    if (wanted.set(keyOf(entry), { ...entry, ...digests }).size % ENTRIES_PER_TURN === 0) await turn();
  }
  return wanted;
}

/** The two definitions are not compared with each other, because versions of PostgreSQL print them differently. */
const recordOf = (digest: string, { oid, create, owner }: Entry): string =>
  digestOf(digest, oid, create, owner);

/** A table's text is part of it, since a DROP ... CASCADE can take a column or a default along. */
const acceptance = (entry: Entry): string =>
  digestOf(keyOf(entry), entry.kind !== 'FUNCTION' && entry.create);

export class SchemaChange {
  /** See LogicalState. */
  readonly leftOut: string[] = [];
  /** Those lines of `leftOut` that name an object which main lacks, each with the oids of it and of what it needs. */
  readonly lacking = new Map<string, readonly number[]>();
  /** Why tables cannot be created or attached, by the source's oids. */
  readonly refusedTables = new Map<number, string>();
  /** The tables whose rows or objects contradict a new object, with its label. */
  readonly contradicted = new Map<number, string>();
  /** Objects have been dropped, so those that replace them have other oids. */
  hasDropped = false;
  /** Functions have been replaced or dropped, so what main has computed with them may be wrong. */
  hasChangedFunctions = false;
  /** What has been found up to date, or replaced in place, although it has no record. */
  private readonly accepted = new Set<string>();
  private readonly byId: ReadonlyMap<number, Wanted>;
  /** The keys of the objects that main has, and that are up to date. */
  private kept = new Set<string>();
  private readonly unfinished = new Set<Wanted>();
  /** The records that were last given, and the keys of the privileges that have been set since. */
  private known: ReadonlySet<string> = new Set();
  private readonly granted = new Set<string>();
  /** The ids of indexes whose functions need privileges that are withheld. Null once nothing is withheld. */
  private waiting: Set<number> | null = new Set();
  /** Main's last dump, while it still shows the relations, functions and privileges that main has. */
  private present: readonly Entry[] | null = null;

  constructor(
    private readonly wanted: ReadonlyMap<string, Wanted>,
    private readonly main: Session,
    private readonly dump: () => Promise<Entry[]>,
    private readonly log: Logger,
    /** Is called before anything that could let a role read or run more than it may. */
    private readonly withhold: () => Promise<void>,
  ) {
    this.byId = new Map([...wanted.values()].map((entry) => [entry.id, entry]));
  }

  /** The source's oids of the tables whose rows stay. */
  get keptTables(): Set<number> {
    return new Set([...this.kept].map((key) => this.wanted.get(key)!).flatMap(tableOid));
  }

  /** The source's oids of the relations whose rows must meet a constraint or an index that is yet to be created. */
  get constrained(): Set<number> {
    const judges = ({ kind, create }: Entry): boolean =>
      kind.endsWith('CONSTRAINT') ||
      kind === 'TABLE ATTACH' ||
      (kind === 'INDEX' && /^CREATE UNIQUE|\(.*\(/.test(create));
    const { missing } = this;
    // A foreign key of a partitioned table judges the rows of its partitions, also of each that is attached later.
    const attaching = missing.flatMap(({ kind, needs }) => (kind === 'TABLE ATTACH' ? needs : []));
    const parents = ancestorsOf(attaching, this.byId);
    const keys = [...this.byId.values()].filter(({ kind }) => kind === 'FK CONSTRAINT');
    const keyed = keys.filter((key) => !this.kept.has(keyOf(key)) || key.needs.some((id) => parents.has(id)));
    // A default partition must not have rows that belong into a new one.
    const defaults = [...this.byId.values()].filter(
      ({ kind, create, needs }) =>
        kind === 'TABLE ATTACH' && / DEFAULT;\s*$/.test(create) && needs.some((id) => parents.has(id)),
    );
    const ids = [
      ...missing.filter(judges).flatMap(({ needs }) => needs),
      ...descendantsOf(
        defaults.flatMap(({ needs }) => needs.filter((id) => !parents.has(id))),
        this.byId,
      ),
      ...descendantsOf(
        keyed.flatMap(({ needs }) => needs),
        this.byId,
      ),
    ];
    return new Set(ids.flatMap((id) => this.byId.get(id)?.oid ?? []));
  }

  /** Keeps the objects that have the same text in both dumps, although they have no record. */
  async keepIdentical(): Promise<void> {
    for (const entry of await this.dump()) {
      const wanted = this.wanted.get(keyOf(entry));
      if (wanted?.create === entry.create && wanted.owner === entry.owner)
        this.accepted.add(acceptance(entry));
    }
  }

  /** Names the objects that main lacks, has in another form, or should not have. Changes nothing. */
  async differences(records: readonly string[]): Promise<string[]> {
    const present = await this.dump();
    await this.findKept(present, records, []);
    const stale = present.filter((entry) => !this.kept.has(keyOf(entry)));
    // A dump has no entry for privileges that are the default, nor always one for the schema public and its comment.
    const counts = ({ kind, name }: Entry): boolean => kind !== 'SCHEMA' && name !== 'SCHEMA public';
    const missing = this.missing.filter((entry) => !isProperty(entry) || this.hasObjectOf(entry));
    return [...new Set([...stale, ...missing].filter(counts).map(labelOf))];
  }

  /** `records` are those of an earlier records(). The tables in `suspects` are dropped in any case. Throws FOLLOW_COPY_FAILED. */
  async dropStale(records: readonly string[], suspects: readonly number[]): Promise<void> {
    const tried = new Set<string>();
    for (;;) {
      const present = (this.present = await this.dump());
      await this.findKept(present, records, suspects);
      const staysAnyway = (entry: Entry): boolean =>
        entry.kind === 'ACL' || (entry.kind === 'SCHEMA' && this.wanted.has(keyOf(entry)));
      const stale = present.filter((entry) => !this.kept.has(keyOf(entry)) && !staysAnyway(entry)).reverse();
      if (await this.changeFunctions(stale, present, tried)) continue;
      this.hasDropped ||= stale.some((entry) => !isProperty(entry));
      const untried = (entry: Entry): string[] => removal(entry).filter((statement) => !tried.has(statement));
      const way = waysToDrop(stale, present).find((entries) =>
        entries.some((one) => untried(one).length > 0),
      );
      if (!way) {
        const left = stale.find((entry) => !isProperty(entry));
        if (left) throw contradiction(`${labelOf(left)} cannot be dropped`);
        return;
      }
      if (way.some(({ kind }) => !HARMLESS.test(kind))) await this.beforeHarm();
      await this.withholdParents(way, present);
      const statements = new Set(way.flatMap(untried));
      for (const statement of statements) tried.add(statement);
      await this.drop(statements);
    }
  }

  /** These tables are not created. */
  omit(tables: Iterable<number>): void {
    const oids = new Set(tables);
    for (const entry of this.missing)
      if (tableOid(entry).some((oid) => oids.has(oid))) this.unfinished.add(entry);
  }

  /** Drops these tables. Tables that go with them stay away too, since they would be empty. */
  async leaveOut(tables: readonly number[]): Promise<void> {
    const { keptTables } = this;
    if (!tables.some((oid) => keptTables.has(oid))) return;
    await this.dropStale(await this.records(), tables);
    this.omit(keptTables);
  }

  /** Creates the constraints with these oids, which the apply worker needs to find rows. */
  async createKeys(keys: readonly number[]): Promise<void> {
    const oids = new Set(keys);
    for (const entry of this.missing)
      if (entry.kind === 'CONSTRAINT' && oids.has(entry.oid)) await this.create(this.main, entry);
  }

  /** Creates what must exist before the rows are copied. Row security is on by then, without policies. */
  async createTables(): Promise<void> {
    // A new child table would inherit these as valid, although its rows may violate them. They are added again later.
    const children = this.missing.filter(
      ({ kind, create }) => kind === 'TABLE' && create.includes('\nINHERITS ('),
    );
    const parents = ancestorsOf(
      children.map(({ id }) => id),
      this.byId,
    );
    for (const entry of this.byId.values())
      if (isInherited(entry) && entry.needs.some((id) => parents.has(id)) && this.kept.delete(keyOf(entry)))
        await this.drop(removal(entry));
    for (const entry of this.missing)
      if (entry.isPostData ? entry.kind === 'ROW SECURITY' : entry.kind !== 'TABLE ATTACH')
        await this.create(this.main, entry);
  }

  /** Partitions are attached only now. Otherwise they would get their parent's indexes, under other names. */
  async createIndexes(connections: Connections): Promise<void> {
    const { missing } = this;

    const byTable = new Map<number, Wanted[]>();
    for (const entry of missing) {
      const table = entry.needs.find((id) => this.byId.get(id)?.kind === 'TABLE');
      if (table === undefined || !entry.isPostData || !['INDEX', 'CONSTRAINT'].includes(entry.kind)) continue;
      byTable.set(table, [...(byTable.get(table) ?? []), entry]);
    }
    await connections.during((inner) =>
      inParallel([...byTable.values()], LANES, () => {
        let session: Session | undefined;
        return async (entries) => {
          for (const entry of entries) await this.create((session ??= await inner.main()), entry);
        };
      }),
    );
    // A partition's indexes are attached with it, and would count as stale without their own records.
    for (const kind of ['TABLE ATTACH', 'INDEX ATTACH'])
      for (const entry of missing) if (entry.kind === kind) await this.create(this.main, entry);
  }

  /** Creates foreign keys, policies and all else but privileges. The tables must have their rows. */
  async createRest(): Promise<void> {
    for (const entry of this.missing) await this.create(this.main, entry);
  }

  /**
   * Replaces the privileges that differ, those on each object in one transaction. If that fails, they stay as they are.
   * `isLast`: no further call will try them again.
   */
  async setPrivileges(
    isDue: (object: Entry | null, acl: Entry) => boolean,
    { isLast = true } = {},
  ): Promise<void> {
    const changes = privilegeChanges([...this.wanted.values()], this.present ?? (await this.dump()));
    for (const { object, present, wanted, reset } of changes) {
      const acl = wanted[0] ?? present[0]!;
      const isRight = present.length === wanted.length && present.every((one) => this.isGranted(one));
      if (isRight || !isDue(object, acl)) continue;
      this.present = null;
      const grants = wanted.map(({ create }) => create).join('\n');
      const refusal = await this.refusalOf(this.main, `${reset};\n${grants}`);
      const mayBeGrantor = refusal && !isUndefined(refusal) && asOwner(grants) !== grants;
      if (mayBeGrantor && !(await this.refusalOf(this.main, `${reset};\n${asOwner(grants)}`)))
        this.leftOut.push(`${labelOf(acl)}: a grantor could not grant it now, so the owner has`);
      else if (refusal) {
        if (isLast && (object || !isUndefined(refusal))) this.lack(acl, reasonOf(refusal));
        continue;
      }
      for (const entry of wanted) this.granted.add(keyOf(entry));
    }
  }

  /** Creates the indexes that had to wait for privileges. */
  async createWaiting(): Promise<void> {
    this.waiting = null;
    await this.createRest();
  }

  /** Describes the objects that are now up to date. */
  async records(): Promise<string[]> {
    const records: string[] = [];
    for (const entry of await this.dump()) {
      const wanted = this.wanted.get(keyOf(entry));
      const isInPlace = entry.kind === 'ACL' ? this.isGranted(entry) : this.kept.has(keyOf(entry));
      if (!wanted || !isInPlace || this.unfinished.has(wanted)) continue;
      if (records.push(recordOf(wanted.digest, entry)) % ENTRIES_PER_TURN === 0) await turn();
    }
    return records;
  }

  private get missing(): Wanted[] {
    return [...this.wanted].flatMap(([key, one]) =>
      one.kind === 'ACL' || this.kept.has(key) || this.unfinished.has(one) ? [] : one,
    );
  }

  private isRecorded({ digest, formerDigest = digest }: Wanted, entry: Entry): boolean {
    return this.known.has(recordOf(digest, entry)) || this.known.has(recordOf(formerDigest, entry));
  }

  /** Privileges may have been withheld since they were found up to date, so only their present text counts. */
  private isGranted(entry: Entry): boolean {
    const wanted = this.wanted.get(keyOf(entry));
    return this.granted.has(keyOf(entry)) || (wanted !== undefined && this.isRecorded(wanted, entry));
  }

  /** A property of an object that is left out needs no mention of its own. */
  private hasObjectOf({ needs }: Entry): boolean {
    const objects = needs.flatMap((id) => this.byId.get(id) ?? []);
    return objects.length > 0 && objects.every((object) => this.kept.has(keyOf(object)));
  }

  private lack(
    entry: Entry,
    reason: string,
    oids = [entry.oid, ...entry.needs.flatMap((id) => this.byId.get(id)?.oid ?? [])],
  ): void {
    const line = `${labelOf(entry)}: ${reason}`;
    this.leftOut.push(line);
    this.lacking.set(line, oids);
  }

  /** They would keep answering, without the rows of the tables that are dropped. */
  private async withholdParents(dropped: readonly Entry[], present: readonly Entry[]): Promise<void> {
    const ids = dropped.flatMap(({ id, kind }) => (kind.endsWith('TABLE') ? id : []));
    if (ids.length === 0) return;
    const byId = new Map(present.map((entry) => [entry.id, entry]));
    const oids = [...ancestorsOf([...descendantsOf(ids, byId)], byId)].map((id) => byId.get(id)!.oid);
    await this.main.query(withholding('pg_class', `oid in (${oids.join()})`));
  }

  private async beforeHarm(): Promise<void> {
    this.present = null;
    await this.withhold();
  }

  /** Null if the statements have succeeded. */
  private refusalOf(session: Session, statements: string): Promise<DbError | null> {
    return session.query(statements).then(
      () => null,
      (err: unknown) => (isRefusal(err) ? err : Promise.reject(err)),
    );
  }

  private async findKept(
    present: Entry[],
    records: readonly string[],
    suspects: readonly number[],
  ): Promise<void> {
    const doomed = new Set(suspects);
    this.known = new Set(records);
    this.kept = new Set();
    for (const [i, entry] of present.entries()) {
      const wanted = this.wanted.get(keyOf(entry));
      const isSuspect = wanted && tableOid(wanted).some((oid) => doomed.has(oid));
      if (wanted && !isSuspect && (this.isRecorded(wanted, entry) || this.accepted.has(acceptance(entry))))
        this.kept.add(keyOf(entry));
      if (i % ENTRIES_PER_TURN === 0) await turn();
    }
  }

  private async drop(statements: Iterable<string>): Promise<void> {
    for (const statement of statements)
      await this.main.query(statement).catch((err: unknown) => {
        if (!isRefusal(err)) throw err;
        // It may be gone already. If not, the next dump has it.
        this.log.debug({ statement, err: err.message }, 'an object was not dropped');
      });
  }

  /**
   * DROP FUNCTION would take the defaults, checks and columns along that call it. So a function is replaced if it can be,
   * after the indexes that it has computed are dropped. Returns whether there was any.
   */
  private async changeFunctions(
    stale: readonly Entry[],
    present: readonly Entry[],
    tried: Set<string>,
  ): Promise<boolean> {
    const functions = stale.filter((entry) => entry.kind === 'FUNCTION' && !tried.has(keyOf(entry)));
    if (functions.length === 0) return false;
    this.hasChangedFunctions = true;
    await this.beforeHarm();
    const oids = new Set((await this.main.query(indexesCalling(functions))).flat().map(Number));
    const indexes = present.filter(
      ({ kind, oid }) => ['INDEX', 'CONSTRAINT'].includes(kind) && oids.has(oid),
    );
    this.hasDropped ||= indexes.length > 0;
    await this.drop(indexes.flatMap(removal));
    for (const entry of functions) {
      tried.add(keyOf(entry));
      const wanted = this.wanted.get(keyOf(entry));
      if (!wanted) continue;
      const replacement = statementsOf(wanted).replace(/^CREATE /, 'CREATE OR REPLACE ');
      const err = await this.refusalOf(this.main, replacement);
      if (err) this.log.debug({ err: err.message }, 'a function cannot be replaced, so it is dropped');
      else this.accepted.add(acceptance(entry));
    }
    return true;
  }

  /** Anything may need what was excluded or left out, or an extension that this host lacks. */
  private async create(session: Session, entry: Wanted): Promise<void> {
    const tables = entry.needs
      .flatMap((id) => this.byId.get(id) ?? [])
      .filter(({ kind }) => kind === 'TABLE');
    // The parts of a table that is left out need no mention of their own.
    if (entry.isPostData && tables.length > 0 && tables.every((table) => this.unfinished.has(table)))
      return void this.unfinished.add(entry);
    const mayWait = entry.kind === 'CONSTRAINT' || HARMLESS.test(entry.kind);
    const waiting = mayWait ? this.waiting : null;
    if (waiting && [entry.id, ...entry.needs].some((id) => waiting.has(id)))
      return void waiting.add(entry.id);
    if (!mayWait) await this.beforeHarm();
    const err = await this.refusalOf(
      session,
      entry.kind === 'TABLE ATTACH' ? attachment(entry, this.byId) : statementsOf(entry),
    );
    if (!err) return void this.kept.add(keyOf(entry));
    const state = sqlstate(err)!;
    if (waiting && state === INSUFFICIENT_PRIVILEGE) return void waiting.add(entry.id);
    const table = entry.kind.startsWith('TABLE') && this.wanted.get(keyOf({ ...entry, kind: 'TABLE' }));
    this.unfinished.add(entry);
    if (table) this.refusedTables.set(table.oid, `it cannot be created here: ${reasonOf(err)}`);
    else if (state === FOREIGN_KEY_VIOLATION) {
      await session.query(entry.create.replace(/;\s*$/, ' NOT VALID'));
      this.lack(entry, 'rows of the source violate it, so it is NOT VALID');
    } else if (entry.kind === 'POLICY' && entry.create.startsWith(restrictive(entry))) {
      // If one of its roles does not exist here, it must apply to all.
      const [head] = entry.create.slice(restrictive(entry).length).split(/ (?:USING|WITH CHECK) \(|;\s*$/);
      const denial = `${restrictive(entry)}${head} ${head!.startsWith(' FOR INSERT') ? 'WITH CHECK' : 'USING'} (false)`;
      if (await this.refusalOf(session, denial)) await session.query(`${restrictive(entry)} USING (false)`);
      this.lack(entry, `${reasonOf(err)}. It is restrictive, so here no row passes it`, []);
    } else if (!isProperty(entry) || !isUndefined(err) || this.hasObjectOf(entry)) {
      this.lack(entry, reasonOf(err));
      if (CONTRADICTION.test(state)) for (const { oid } of tables) this.contradicted.set(oid, labelOf(entry));
    }
  }
}

const statementsOf = (entry: Entry): string =>
  entry.kind === 'CHECK CONSTRAINT'
    ? withoutValidation(entry)
    : `${creation(entry)};${withholdingNew(entry)}`;

/** How the statement that creates this policy begins, if the policy is restrictive. */
const restrictive = ({ drop }: Entry): string => drop.replace(/^DROP (.*);\s*$/s, 'CREATE $1 AS RESTRICTIVE');

const tableOid = ({ kind, oid }: Entry): number[] => (kind === 'TABLE' ? [oid] : []);

/** A query for their oids, or those of their constraints. No catalog has the calls in a body, so any mention counts. */
const indexesCalling = (functions: readonly Entry[]): string => `with recursive calling (oid, name) as (
    select oid, proname from pg_proc where oid = any ('{${functions.map(({ oid }) => oid).join()}}')
    union select p.oid, proname from pg_proc p join calling c on p.oid >= 16384
      and (strpos(lower(prosrc), lower(name)) > 0 or strpos(prosqlbody::text, 'funcid ' || c.oid) > 0))
  select coalesce(k.oid, objid) from pg_depend join pg_index on classid = 'pg_class'::regclass and indexrelid = objid
    left join pg_constraint k on conindid = objid and contype = 'x'
  where refclassid = 'pg_proc'::regclass and refobjid in (select oid from calling)`;

const asOwner = (grants: string): string => grants.replace(/^(?:RE)?SET SESSION AUTHORIZATION.*$/gm, '');

/** The rows have passed the check at the source, when it may have meant something else. */
function withoutValidation({ create }: Entry): string {
  if (/ NOT (?:VALID|ENFORCED);\s*$/.test(create)) return create;
  return `${create.replace(/;\s*$/, ' NOT VALID')};
    update pg_constraint set convalidated = true where contype = 'c' and xmin = pg_current_xact_id()::xid`;
}

/**
 * What to drop in order to be rid of `stale`, the least costly way first. What cannot be dropped by itself goes with what it
 * belongs to: the attachment of a partition with the partition, which has its name, and only in the end with the parent.
 */
function waysToDrop(stale: readonly Entry[], present: readonly Entry[]): (readonly Entry[])[] {
  const byId = new Map(present.map((entry) => [entry.id, entry]));
  const holders = ({ needs }: Entry): Entry[] =>
    needs.flatMap((id) => byId.get(id) ?? []).filter(({ kind }) => kind !== 'SCHEMA');
  const objects = stale.filter((entry) => !isProperty(entry));
  return [
    stale,
    objects.flatMap((one) =>
      holders(one).filter(({ schema, name }) => schema === one.schema && name === one.name),
    ),
    objects.filter(({ kind }) => !kind.endsWith(' ATTACH')).flatMap(holders),
    objects.flatMap(holders),
  ];
}

/** The follower answers it by dropping and copying everything. */
function contradiction(message: string): DbError {
  return new DbError('FOLLOW_COPY_FAILED', message, { details: { needsNewCopy: true } });
}
