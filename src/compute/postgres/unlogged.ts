/**
 * The unlogged tables and sequences whose contents the end of a primary's run would destroy. Every start resets
 * them to their init forks. The files are looked at first, so a database without such relations costs no session.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../engine/absent-files.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { isSequencePage } from '../../engine/page/sequence.js';
import { printable } from '../../engine/printable.js';
import { untilStopped } from '../../net/time/waiting.js';
import type { VolumeSessions } from './sessions.js';
import { sqlstateOf } from './some-database.js';

const INIT = '_init';
/** The row of a sequence in its page (sequence.c): last_value, log_cnt and is_called. */
const ROW = { at: 8160, bytes: 17, isCalledAt: 16 };

/** An invalid database is one that DROP DATABASE has begun to remove. */
const DATABASES = 'select oid, datname, datallowconn from pg_database where datconnlimit <> -2 order by oid';

const TABLES = `select oid, oid::regclass::text as name, pg_relation_filepath(oid) as file
  from pg_class where relpersistence = 'u' and relkind = 'r' order by oid`;

/** ALTER SEQUENCE rewrites the init fork. */
const SEQUENCES = `select oid::regclass::text as name,
    pg_read_binary_file(pg_relation_filepath(oid) || '${INIT}', ${ROW.at}, ${ROW.bytes}, true) as initial
  from pg_class where relpersistence = 'u' and relkind = 'S' order by oid`;

interface Sequence {
  name: string;
  /** Null if it was dropped meanwhile. */
  initial: Buffer | null;
}

/** What the files of one database show. */
interface Suspects {
  /** Main forks that are longer than their init forks, relative to the data directory. */
  readonly grown: Set<string>;
  hasSequence: boolean;
}

interface Database extends Suspects {
  readonly name: string;
  readonly allowsConnections: boolean;
}

/** One relation that would lose its contents, or a database whose unlogged relations could not be checked. */
export type UnloggedData = { readonly database: string } & (
  | { readonly kind: 'table' | 'sequence'; readonly name: string }
  | { readonly kind: 'unchecked' }
);

/** All methods throw PostgreSQL's error, the file system's, and COMPUTE_STOPPED once `signal` has fired. */
export class UnloggedRelations {
  constructor(
    private readonly sessions: Pick<VolumeSessions, 'run'>,
    private readonly dataDir: string,
    private readonly signal: AbortSignal,
  ) {}

  /** Finds at most `limit`. A database that is not done when the signal fires is unchecked, and comes last. */
  async find(limit: number): Promise<UnloggedData[]> {
    const found: UnloggedData[] = [];
    for (const one of await this.databases()) {
      const database = printable(one.name);
      const add = (kind: 'table' | 'sequence', all: readonly { name: string }[]): void => {
        for (const { name } of all) found.push({ database, kind, name: printable(name) });
      };
      try {
        if (!one.allowsConnections) found.push({ database, kind: 'unchecked' });
        else {
          add('table', await this.filledTables(one));
          if (one.hasSequence && found.length < limit) add('sequence', await this.movedSequences(one));
        }
      } catch (err) {
        if (!this.signal.aborted && sqlstateOf(err) === null) throw err;
        found.push({ database, kind: 'unchecked' });
      }
      if (found.length >= limit || this.signal.aborted) break;
    }
    return found.slice(0, limit);
  }

  /** The cumulative statistics survive a clean stop, and would go on counting the rows that do not. */
  async resetStatistics(): Promise<void> {
    for (const database of await this.databases()) {
      const oids = database.allowsConnections
        ? (await this.filledTables(database)).map(({ oid }) => oid)
        : [];
      if (oids.length > 0)
        await this.ask(
          `select pg_stat_reset_single_table_counters(unnest('{${oids.join()}}'::oid[]))`,
          database.name,
        );
    }
  }

  /** This takes no lock on a table. */
  private async filledTables({ name, grown }: Database): Promise<{ oid: number; name: string }[]> {
    if (grown.size === 0) return [];
    const tables = await this.ask<{ oid: number; name: string; file: string }>(TABLES, name);
    return tables.filter(({ file }) => grown.has(file));
  }

  /** The current values may be in shared buffers only, so each sequence is read. */
  private async movedSequences({ name: database }: Database): Promise<Sequence[]> {
    const all = (await this.ask<Sequence>(SEQUENCES, database)).filter(({ initial }) => initial !== null);
    if (all.length === 0) return [];
    const tests = all.map(({ name, initial }) => {
      const [value, isCalled] = [initial!.readBigInt64LE(0), initial![ROW.isCalledAt] !== 0];
      return `(select last_value <> '${value}' or is_called <> ${isCalled} from ${name})`;
    });
    const rows = await this.ask<{ moved: boolean }>(
      `select unnest(array[${tests.join()}]) as moved`,
      database,
    );
    return all.filter((_, i) => rows[i]!.moved);
  }

  private async databases(): Promise<Database[]> {
    const suspects = await untilStopped(suspectsIn(this.dataDir, this.signal), this.signal);
    if (suspects.size === 0) return [];
    const all = await this.ask<{ oid: number; datname: string; datallowconn: boolean }>(DATABASES);
    return all.flatMap(({ oid, datname, datallowconn }) => {
      const own = suspects.get(oid);
      return own ? [{ ...own, name: datname, allowsConnections: datallowconn }] : [];
    });
  }

  private async ask<Row>(sql: string, database?: string): Promise<Row[]> {
    return (await untilStopped(this.sessions.run(sql, database), this.signal)) as Row[];
  }
}

/** By the database's OID. A database gets its directory at its first use: one without has not changed. */
async function suspectsIn(dataDir: string, signal: AbortSignal): Promise<Map<number, Suspects>> {
  const list = (directory: string): Promise<string[]> =>
    unlessAbsent(fs.readdir(path.join(dataDir, directory)), []);
  const sizeOf = async (file: string): Promise<number> =>
    (await unlessAbsent(fs.stat(path.join(dataDir, file)), null))?.size ?? 0;
  const suspects = new Map<number, Suspects>();
  const tablespaces: string[] = [];
  for (const oid of await list('pg_tblspc'))
    for (const version of await list(`pg_tblspc/${oid}`)) tablespaces.push(`pg_tblspc/${oid}/${version}`);
  for (const parent of ['base', ...tablespaces])
    for (const oid of (await list(parent)).filter((name) => /^\d+$/.test(name))) {
      const own = suspects.get(Number(oid)) ?? { grown: new Set<string>(), hasSequence: false };
      for (const init of (await list(`${parent}/${oid}`)).filter((name) => name.endsWith(INIT))) {
        signal.throwIfAborted();
        const file = `${parent}/${oid}/${init.slice(0, -INIT.length)}`;
        const [size, initSize] = await Promise.all([sizeOf(file), sizeOf(file + INIT)]);
        if (size > initSize) own.grown.add(file);
        else if (size === BLCKSZ && !own.hasSequence) {
          const page = await unlessAbsent(fs.readFile(path.join(dataDir, file)), null);
          own.hasSequence = page?.length === BLCKSZ && isSequencePage(page);
        }
      }
      if (own.grown.size > 0 || own.hasSequence) suspects.set(Number(oid), own);
    }
  return suspects;
}
