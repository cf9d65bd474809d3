/** A moment of the source: a snapshot, the position of the stream that matches it exactly, and the schema that it shows. */
import { randomBytes } from 'node:crypto';
import type { Guard } from '../../engine/copies/logical-state.js';
import type { Trouble } from '../../engine/copies/table-positions.js';
import { DbError, reworded } from '../../base/errors.js';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import type { Entry } from './schema/archive.js';
import {
  isStreamed,
  readExcused,
  readingObstacles,
  readRelations,
  type Relation,
  type Scope,
} from './source/catalog.js';
import type { Connections } from './sessions/connections.js';
import { adapt, digestOf, type Adapted } from './schema/definitions.js';
import { dumpSource } from './schema/dump.js';
import { withEnumOids } from './schema/enums.js';
import { withGuards } from './schema/guards.js';
import { alteredSince, readFingerprint, type Altered } from './source/fingerprint.js';
import { requoted } from './source/keywords.js';
import { stateOfLargeObjects, UNREADABLE_OBJECTS, type LargeObjects } from './large-objects.js';
import { readRoles, type Roles } from './schema/roles.js';
import { wantedOf, type Wanted } from './schema/change.js';
import { readRights, type Rights } from './source/rights.js';
import type { Session } from './sessions/session.js';
import type { Settings } from './sessions/settings.js';
import { inSnapshot, troubleWith } from './tables.js';

/** After a wait of this length for a snapshot, and then at this interval, the stream continues. */
const MEANWHILE_MS = 1500;

export interface Snapshot {
  /** For SET TRANSACTION SNAPSHOT. */
  readonly name: string;
  readonly timeMs: number;
  /** A session that has it. */
  readonly reader: Session;
}

export interface Moment extends Snapshot {
  /** The snapshot sees exactly the transactions that commit before this position. */
  readonly lsn: Lsn;
}

/**
 * It waits for the transactions that are running at the source, and lasts until `connections` is closed. During a long
 * wait, `meanwhile.run` is called with the source's present position. Since the minor releases of November 2026 a slot may
 * also wait after its position is fixed, so the caller must check that the stream has not passed the moment.
 */
export async function takeMoment(
  connections: Connections,
  source: Session,
  meanwhile: { run(before: Lsn): Promise<void>; end(): void },
): Promise<Moment> {
  const sender = await connections.source(true);
  const slot = `${connections.servers.source!.name}_${randomBytes(4).toString('hex')}`;
  const pid = await sender.value('set lock_timeout = 0; select pg_backend_pid()');
  const creating = sender
    .query(`CREATE_REPLICATION_SLOT ${slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT`)
    .then(([row]) => ({ lsn: parseLsn(row![1]!), snapshot: row![2]!, timeMs: Date.now() }));
  while (!(await Promise.race([creating, connections.pause(MEANWHILE_MS)]))) {
    const [end, blockers] = (
      await source.query(`select pg_current_wal_lsn(); select pg_blocking_pids(${pid})`)
    ).flat();
    if (blockers !== '{}') await meanwhile.run(parseLsn(end!));
  }
  meanwhile.end();
  const { lsn, snapshot, timeMs } = await creating;
  const reader = await connections.source();
  // With a snapshot that the reader exports, the slot is no longer needed.
  const name = await reader.value(`${inSnapshot(snapshot)}; select pg_export_snapshot()`);
  await sender.query(`DROP_REPLICATION_SLOT ${slot}`);
  connections.end(sender);
  return { name: name!, timeMs, reader, lsn };
}

/** What stays the same for as long as the fingerprint does. */
interface Definitions extends Omit<Adapted, 'entries'> {
  /** Empty if something was altered while it was read. */
  readonly fingerprint: string;
  readonly wanted: ReadonlyMap<string, Wanted>;
  readonly guards: readonly Guard[];
  readonly roles: Roles;
  readonly rights: Rights;
  /** The oids of the objects that main need not have, because they need something that is never followed. */
  readonly excused: ReadonlySet<number>;
  /** The objects that were altered meanwhile, and of those the relations that are not in `wanted`, by their oids. */
  readonly altered: readonly Trouble[];
  readonly undumped: ReadonlyMap<number, Trouble>;
}

export interface Schema extends Definitions {
  readonly scope: Scope;
  readonly settings: Settings;
  /** Unlike the fingerprint, it changes only with what main has a copy of. */
  readonly digest: string;
  readonly relations: readonly Relation[];
  /** Those that have rows of their own. */
  readonly tables: readonly Relation[];
  readonly unreadable: ReadonlyMap<number, Trouble>;
  readonly largeObjects: LargeObjects;
  /** What main cannot have as of this moment, apart from tables that cannot be copied. */
  readonly troubles: readonly Trouble[];
}

interface SchemaOptions {
  readonly scope: Scope;
  readonly settings: Settings;
  readonly bindir: string;
  /** Its definitions are used if they are still right. */
  readonly known: Schema | null;
}

/** `now`: a session outside the snapshot. Throws SQL_FAILED, with `isLasting` if no change at the source explains it. */
export async function readSchema(
  connections: Connections,
  snapshot: Snapshot,
  now: Session,
  options: SchemaOptions,
): Promise<Schema> {
  const { reader } = snapshot;
  const { scope, settings, known } = options;
  const fingerprint = (await readFingerprint(reader, scope)).definitions;
  const relations = await readRelations(reader, scope);
  const largeObjects = await stateOfLargeObjects(reader);
  const definitions =
    fingerprint === known?.fingerprint
      ? known
      : await readDefinitions(connections, snapshot, now, { ...options, fingerprint, relations });
  const tables = relations.filter(({ kind }) => kind === 'r');
  const unreadable = new Map<number, Trouble>();
  for (const table of tables) {
    const obstacle = readingObstacles([table], scope)[0];
    if (obstacle) unreadable.set(table.oid, troubleWith(table, 'lasting', obstacle));
  }
  const { wanted, roles, atRelease, leftOut, altered } = definitions;
  const digests = [...wanted.values()].map((one) => one.digest);
  const streamed = tables.flatMap((table) => (isStreamed(table) ? table.oid : []));
  const digest = digestOf(
    digests,
    roles,
    atRelease,
    leftOut,
    settings,
    streamed.sort(),
    [...unreadable.keys()].sort(),
    largeObjects,
    definitions.guards,
  );
  const troubles = [...altered, ...(largeObjects === 'unreadable' ? [UNREADABLE_OBJECTS] : [])];
  return { ...definitions, scope, settings, digest, relations, tables, unreadable, largeObjects, troubles };
}

type DumpOptions = SchemaOptions & { fingerprint: string; relations: readonly Relation[] };

async function readDefinitions(
  connections: Connections,
  snapshot: Snapshot,
  now: Session,
  options: DumpOptions,
): Promise<Definitions> {
  const { scope, fingerprint } = options;
  const roles = await readRoles(snapshot.reader, scope, connections.servers.main?.superuser ?? '');
  const configured = await snapshot.reader.query(
    `select c.oid::regclass, extname from pg_extension e
      join pg_depend on refclassid = 'pg_extension'::regclass and refobjid = e.oid and deptype = 'e'
      join pg_class c on classid = c.tableoid and objid = c.oid and (relkind = 'r' or c.oid = any (extconfig)) order by 1`,
  );
  const parameters =
    scope.major < 15 ? [] : await snapshot.reader.query('select parname from pg_parameter_acl order by 1');
  const { dumped, altered, skipped } = await dumpAround(connections, snapshot, now, options);
  const quoted = dumped.map((entry) => ({ ...entry, create: requoted(entry.create, scope.major) }));
  const { entries, leftOut, atRelease } = adapt(await withEnumOids(snapshot.reader, quoted), scope);
  const { schemas, tables } = scope.exclusions;
  leftOut.unshift(
    ...schemas.map((pattern) => `schema ${pattern}: it is excluded`),
    ...tables.map((pattern) => `table ${pattern}: it is excluded`),
  );
  for (const [table, extension] of configured)
    if (entries.some(({ kind, name }) => kind === 'EXTENSION' && name === extension))
      leftOut.push(`rows that were added to ${table}: it belongs to extension ${extension}`);
  for (const [name] of parameters)
    leftOut.push(`privileges on parameter ${name}: they are the server's, like its settings`);
  const guarded = await withGuards(snapshot.reader, scope.major, entries, options.relations);
  const troubleOf = ({ object, isDropped }: Altered): Trouble =>
    isDropped
      ? { object, kind: 'dropped', reason: 'the source has dropped it since' }
      : { object, kind: 'busy', reason: 'the source keeps changing its definition' };
  return {
    fingerprint: altered.length + skipped.length > 0 ? '' : fingerprint,
    wanted: await wantedOf(guarded.entries),
    guards: guarded.guards,
    roles,
    rights: await readRights(snapshot.reader, scope),
    excused: await readExcused(snapshot.reader, scope),
    leftOut,
    atRelease,
    altered: [...skipped, ...altered].map(troubleOf),
    undumped: new Map(skipped.map((one) => [one.relation!.oid, troubleOf(one)])),
  };
}

/**
 * The server prints definitions by its present catalogs, so pg_dump can be wrong about what has been altered since the
 * snapshot, or fail at it. It is then run again without the relations whose rows main could not keep anyway. That ends,
 * because each run skips more of them.
 */
async function dumpAround(
  connections: Connections,
  { name, reader }: Snapshot,
  now: Session,
  { scope, bindir, fingerprint, relations }: DumpOptions,
): Promise<{ dumped: Entry[]; altered: Altered[]; skipped: Altered[] }> {
  const shapesOf = (all: readonly Relation[]): Map<number, string> =>
    new Map(all.map(({ oid, shape }) => [oid, shape]));
  for (let skipped: Altered[] = []; ;) {
    const names = skipped.map(({ relation }) => relation!.name);
    const [dump] = await Promise.allSettled([dumpSource(bindir, connections, scope, name, names)]);
    const isSame = fingerprint === (await readFingerprint(now, scope)).definitions;
    const altered = isSame ? [] : await alteredSince(reader, now, scope);
    if (dump.status === 'fulfilled') return { dumped: dump.value, altered, skipped };
    const [before, after] = [shapesOf(relations), shapesOf(await readRelations(now, scope))];
    const lost = altered.filter(
      ({ relation: one }) => one && (!'rp'.includes(one.kind) || before.get(one.oid) !== after.get(one.oid)),
    );
    if (lost.length > skipped.length) {
      skipped = lost;
      continue;
    }
    const err: unknown = dump.reason;
    if (!(err instanceof DbError) || altered.length > 0 || err.details?.['isInterrupted'] !== false)
      throw err;
    throw reworded(err, err.message, {
      ...(err.hint && { hint: err.hint }),
      details: { ...err.details, isLasting: true },
    });
  }
}
