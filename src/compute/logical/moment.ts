/** A moment of the source: a snapshot, the position of the stream that matches it exactly, and the schema that it shows. */
import { randomBytes } from 'node:crypto';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import { refuseFor } from '../postgres/needs.js';
import {
  isStreamed,
  readFingerprint,
  readingObstacles,
  readRelations,
  type Relation,
  type Scope,
} from './catalog.js';
import type { Connections } from './connections.js';
import { adapt, digestOf, type Adapted } from './definitions.js';
import { dumpSource } from './dump.js';
import { readRoles, type Roles } from './roles.js';
import { wantedOf, type Wanted } from './schema.js';
import type { Session } from './session.js';
import { inSnapshot } from './tables.js';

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

/** It waits for the transactions that are running at the source, and lasts until `connections` is closed. */
export async function takeMoment(connections: Connections): Promise<Moment> {
  const sender = await connections.source(true);
  const slot = `${connections.servers.source!.name}_${randomBytes(4).toString('hex')}`;
  await sender.query('set lock_timeout = 0');
  const [created] = await sender.query(
    `CREATE_REPLICATION_SLOT ${slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT`,
  );
  const timeMs = Date.now();
  const reader = await connections.source();
  // With a snapshot that the reader exports, the slot is no longer needed.
  const name = await reader.value(`${inSnapshot(created![2]!)}; select pg_export_snapshot()`);
  await sender.query(`DROP_REPLICATION_SLOT ${slot}`);
  connections.end(sender);
  return { name: name!, timeMs, reader, lsn: parseLsn(created![1]!) };
}

export interface Schema extends Omit<Adapted, 'entries'> {
  readonly fingerprint: string;
  /** Unlike the fingerprint, it changes only with what main has a copy of. */
  readonly digest: string;
  readonly relations: readonly Relation[];
  readonly streamed: ReadonlyMap<number, Relation>;
  readonly wanted: ReadonlyMap<string, Wanted>;
  readonly roles: Roles;
}

/**
 * Null if it has changed since the moment: pg_dump prints parts of it as they are now. `known` is returned if it is still
 * right. Throws FOLLOW_OBSTACLE.
 */
export async function readSchema(
  connections: Connections,
  { name, reader }: Moment,
  { scope, bindir, known }: { scope: Scope; bindir: string; known: Schema | null },
): Promise<Schema | null> {
  const fingerprint = await readFingerprint(reader, scope);
  const relations = await readRelations(reader, scope);
  const obstacles = await readingObstacles(reader, relations, scope);
  const isKnown = fingerprint === known?.fingerprint;
  const dumping = isKnown || obstacles.length > 0 ? null : dumpSource(bindir, connections, scope, name);
  await Promise.allSettled([dumping]);
  if (fingerprint !== (await connections.during(async (now) => readFingerprint(await now.source(), scope))))
    return null;
  refuseFor(
    obstacles,
    'FOLLOW_OBSTACLE',
    'cannot follow the source',
    'Following continues when that is done.',
  );
  if (dumping === null) return { ...known!, relations };
  const { entries, leftOut, atRelease } = adapt(await dumping, scope);
  const { schemas, tables } = scope.exclusions;
  leftOut.unshift(
    ...schemas.map((pattern) => `schema ${pattern}: it is excluded`),
    ...tables.map((pattern) => `table ${pattern}: it is excluded`),
  );
  const wanted = await wantedOf(entries, new Map(relations.map(({ oid, stamp }) => [oid, stamp])));
  const roles = await readRoles(reader, scope, connections.servers.main!.superuser);
  const configured = await reader.query(
    'select unnest(extconfig)::regclass, extname from pg_extension order by 1',
  );
  for (const [table, extension] of configured)
    if (entries.some(({ kind, name: one }) => kind === 'EXTENSION' && one === extension))
      leftOut.push(`rows that were added to ${table}: it belongs to extension ${extension}`);
  const streamed = new Map(relations.filter(isStreamed).map((table) => [table.oid, table]));
  const digests = [...wanted.values()].map((one) => one.digest);
  const digest = digestOf(digests, roles, atRelease, leftOut, [...streamed.keys()].sort());
  return { fingerprint, digest, relations, streamed, wanted, roles, leftOut, atRelease };
}
