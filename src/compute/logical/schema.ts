/**
 * Makes main's schema that of the source, by one rule: drop what differs, and create what is missing. A dump of main says
 * what a DROP ... CASCADE has taken along, so nothing here needs to know what depends on what.
 */
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError } from '../../engine/errors.js';
import type { Entry } from './archive.js';
import { inLanes, type Connections } from './connections.js';
import { creation, digestOf, isProperty, keyOf, labelOf, removal } from './definitions.js';
import { isRefusal, sqlstate, type Session } from './session.js';

const FOREIGN_KEY_VIOLATION = '23503';
/** Something that the statement names does not exist here. */
const UNDEFINED = /^(?:42P01|42883|42704|42703|3F000|0A000|58P01)$/;
/** Main has objects or rows that it should not have. */
const CONTRADICTION = /^(?:23...|42710|42P0[67]|42723|42P16)$/;
const ENTRIES_PER_TURN = 500;

/** An object that main is to have. */
export interface Wanted extends Entry {
  /** Of its definition and identity at the source. */
  readonly digest: string;
}

/** `stamps`: by the oids of tables. */
export async function wantedOf(
  entries: readonly Entry[],
  stamps: ReadonlyMap<number, string>,
): Promise<Map<string, Wanted>> {
  const wanted = new Map<string, Wanted>();
  for (const entry of entries) {
    const { kind, oid, create, owner } = entry;
    const digest = digestOf(keyOf(entry), oid, create, owner, kind === 'TABLE' && stamps.get(oid));
    if (wanted.set(keyOf(entry), { ...entry, digest }).size % ENTRIES_PER_TURN === 0) await turn();
  }
  return wanted;
}

/** The two definitions are not compared with each other, because versions of PostgreSQL print them differently. */
const recordOf = (wanted: Wanted, { oid, create, owner }: Entry): string =>
  digestOf(wanted.digest, oid, create, owner);

export class SchemaChange {
  /** See LogicalState. */
  readonly leftOut: string[] = [];
  /** The keys of the objects that main has, and that are up to date. */
  private kept = new Set<string>();
  private readonly unfinished = new Set<Wanted>();

  constructor(
    private readonly wanted: ReadonlyMap<string, Wanted>,
    private readonly main: Session,
    private readonly dump: () => Promise<Entry[]>,
    private readonly log: Logger,
  ) {}

  /** The source's oids of the tables whose rows stay. */
  get keptTables(): Set<number> {
    return new Set([...this.kept].map((key) => this.wanted.get(key)!).flatMap(tableOid));
  }

  /** Names the objects that main lacks, has in another form, or should not have. Changes nothing. */
  async differences(records: readonly string[]): Promise<string[]> {
    const present = await this.dump();
    await this.findKept(present, records, []);
    const stale = present.filter((entry) => !this.kept.has(keyOf(entry)));
    const isObject = (entry: Entry): boolean => !isProperty(entry) && entry.kind !== 'SCHEMA';
    return [...new Set([...stale, ...this.missing].filter(isObject).map(labelOf))];
  }

  /** `records` are those of an earlier records(). Throws FOLLOW_COPY_FAILED. */
  async dropStale(records: readonly string[], suspects: readonly number[]): Promise<void> {
    const tried = new Set<string>();
    for (;;) {
      const present = await this.dump();
      await this.findKept(present, records, suspects);
      const staysAnyway = (entry: Entry): boolean =>
        entry.kind === 'SCHEMA' && (this.wanted.has(keyOf(entry)) || entry.name === 'public');
      const stale = present.filter((entry) => !this.kept.has(keyOf(entry)) && !staysAnyway(entry)).reverse();
      const statements = waysToDrop(stale, present)
        .map((way) => new Set(way.flatMap(removal).filter((statement) => !tried.has(statement))))
        .find(({ size }) => size > 0);
      if (!statements) {
        const left = stale.find((entry) => !isProperty(entry));
        if (left) throw contradiction(`${labelOf(left)} cannot be dropped`);
        return;
      }
      for (const statement of statements) tried.add(statement);
      for (const statement of statements)
        await this.main.query(statement).catch((err: unknown) => {
          if (!isRefusal(err)) throw err;
          // It may be gone already. If not, the next dump has it.
          this.log.debug({ statement, err: err.message }, 'an object was not dropped');
        });
    }
  }

  /** Creates what must exist before the rows are copied. Throws FOLLOW_OBSTACLE, FOLLOW_COPY_FAILED. */
  async createTables(): Promise<void> {
    for (const entry of this.missing)
      if (!entry.isPostData && entry.kind !== 'TABLE ATTACH') await this.create(this.main, entry);
  }

  /** Partitions are attached only now. Otherwise they would get their parent's indexes, under other names. */
  async createIndexes(connections: Connections): Promise<void> {
    const { missing } = this;
    const tables = new Set([...this.wanted.values()].flatMap(({ kind, id }) => (kind === 'TABLE' ? id : [])));
    const byTable = new Map<number, Wanted[]>();
    for (const entry of missing) {
      const table = entry.needs.find((id) => tables.has(id));
      if (table === undefined || !entry.isPostData || !['INDEX', 'CONSTRAINT'].includes(entry.kind)) continue;
      byTable.set(table, [...(byTable.get(table) ?? []), entry]);
    }
    await connections.during((inner) =>
      inLanes([...byTable.values()], () => {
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

  /** Creates foreign keys, triggers and all else. The tables must have their rows. */
  async createRest(): Promise<void> {
    for (const entry of this.missing) await this.create(this.main, entry);
  }

  /** Describes the objects that are now up to date, except the tables with these oids. */
  async records(without: ReadonlySet<number>): Promise<string[]> {
    const records: string[] = [];
    for (const entry of await this.dump()) {
      const wanted = this.wanted.get(keyOf(entry));
      if (!wanted || !this.kept.has(keyOf(entry)) || this.unfinished.has(wanted)) continue;
      if (tableOid(wanted).some((oid) => without.has(oid))) continue;
      if (records.push(recordOf(wanted, entry)) % ENTRIES_PER_TURN === 0) await turn();
    }
    return records;
  }

  private get missing(): Wanted[] {
    return [...this.wanted].flatMap(([key, one]) =>
      this.kept.has(key) || this.unfinished.has(one) ? [] : one,
    );
  }

  private async findKept(
    present: Entry[],
    records: readonly string[],
    suspects: readonly number[],
  ): Promise<void> {
    const known = new Set(records);
    this.kept = new Set();
    for (const [i, entry] of present.entries()) {
      const wanted = this.wanted.get(keyOf(entry));
      const isSuspect = wanted && tableOid(wanted).some((oid) => suspects.includes(oid));
      if (wanted && !isSuspect && known.has(recordOf(wanted, entry))) this.kept.add(keyOf(entry));
      if (i % ENTRIES_PER_TURN === 0) await turn();
    }
  }

  /** Only a table is indispensable. Anything else may need what was excluded, or an extension that this host lacks. */
  private async create(session: Session, entry: Wanted): Promise<void> {
    try {
      await session.query(creation(entry));
      this.kept.add(keyOf(entry));
    } catch (err) {
      if (!isRefusal(err)) throw err;
      const state = sqlstate(err)!;
      const failure = `${labelOf(entry)} cannot be created on ${err.message}`;
      this.unfinished.add(entry);
      if (state === FOREIGN_KEY_VIOLATION) {
        await session.query(entry.create.replace(/;\s*$/, ' NOT VALID'));
        this.leftOut.push(`${labelOf(entry)}: rows of the source violate it, so it is NOT VALID`);
      } else if (CONTRADICTION.test(state) || entry.kind === 'TABLE ATTACH') throw contradiction(failure);
      else if (entry.kind === 'TABLE')
        throw new DbError('FOLLOW_OBSTACLE', failure, {
          hint: 'Install what it needs on this host, or run "aurora follow start --logical URL" with --exclude-table.',
        });
      else if (!isProperty(entry) || !UNDEFINED.test(state))
        this.leftOut.push(`${labelOf(entry)}: ${reasonOf(err)}`);
    }
  }
}

const tableOid = ({ kind, oid }: Entry): number[] => (kind === 'TABLE' ? [oid] : []);

/** The users of masked branches see it, so it must not quote a row. */
export function reasonOf(err: DbError): string {
  const state = sqlstate(err)!;
  return UNDEFINED.test(state) || state.startsWith('42')
    ? String(err.details!['message'])
    : `error ${state}, whose text is in "aurora logs postgresql"`;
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
