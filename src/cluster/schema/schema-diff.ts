/**
 * Schema diff: the schemas of two branches as pg_dump prints them, and the patch from the first to the
 * second.
 */
import { createTwoFilesPatch } from 'diff';
import type { DefaultServer } from '../../pgwire/client/options.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { splitBranchAt } from '../branches/registry/branch-at.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { homeOf, rootOfBranch } from '../branches/registry/branch-directory.js';
import { ensureRunning } from '../branches/start.js';
import { assertDatabase } from '../catalog/databases.js';
import { findProgram } from '../client-program.js';
import { defaultServer } from '../default-server.js';
import type { Operation } from '../operation/operation.js';
import { startSessionPointInTime } from '../point-in-time/start.js';
import { inSession } from '../computes/own-session.js';
import { serverMajor, sql, stopConverting } from '../computes/wire-sql.js';
import { dumpSchema, withoutVersion } from './schema-dump.js';

export interface DiffedDatabase {
  readonly database: string;
  /** In the form of `diff -u`; empty: there is no difference. */
  readonly patch: string;
}

export interface DumpOptions extends Operation {
  /** Leave out subscriptions and user mappings, which may contain passwords. */
  readonly withoutSecrets?: boolean;
}

export interface DiffOptions extends DumpOptions {
  /** BRANCH, BRANCH@TIME or BRANCH@LSN. */
  readonly from: string;
  readonly to: string;
  /** Default: all databases that accept connections, except templates. */
  readonly database?: string;
}

/** A branch, and a point in time as the user wrote it. */
interface Side {
  readonly name: string;
  readonly asOf: string | null;
}

/** Throws BRANCH_UNKNOWN, DATABASE_UNKNOWN, SQL_FAILED, MOMENT_*, CLUSTER_NOT_RUNNING, CLUSTER_NO_PROGRAM. */
export async function schemaDiff(options: DiffOptions): Promise<DiffedDatabase[]> {
  const done = new AbortController();
  try {
    return await compare(options, done.signal);
  } finally {
    done.abort();
  }
}

/** `branch`: BRANCH, BRANCH@TIME or BRANCH@LSN. Throws as schemaDiff. */
export async function schemaOf(branch: string, database: string, options: DumpOptions): Promise<string> {
  const done = new AbortController();
  try {
    const server = await serverOf(await splitBranchAt(options.root, branch), options, done.signal);
    await assertDatabase(server, database);
    const pgDump = await pgDumpFor([server], options.root);
    return await dumpSchema(pgDump, server, database, options.withoutSecrets ?? false);
  } finally {
    done.abort();
  }
}

async function compare(options: DiffOptions, done: AbortSignal): Promise<DiffedDatabase[]> {
  const { root, from, to, database = null, withoutSecrets = false } = options;
  const sides = [await splitBranchAt(root, from), await splitBranchAt(root, to)];
  const servers = await Promise.all(sides.map((side) => serverOf(side, options, done)));
  const pgDump = await pgDumpFor(servers, root);
  const lists = await Promise.all(servers.map((server) => inSession(server, null, databasesOf)));
  const names = database === null ? [...new Set(lists.flat())].sort() : [database];
  // It may be a template, which the lists leave out.
  if (database !== null && !lists.flat().includes(database))
    for (const server of servers) await assertDatabase(server, database);
  const diffs: DiffedDatabase[] = [];
  for (const name of names) {
    const texts = await Promise.all(
      servers.map((server, i) =>
        // A database that only one side has is all difference.
        lists[i]!.includes(name) || !lists.flat().includes(name)
          ? dumpSchema(pgDump, server, name, withoutSecrets).then(withoutVersion)
          : '',
      ),
    );
    const [before, after] = sides.map(
      (side) => `${name} in ${side.name}${side.asOf ? ` at ${side.asOf.trim()}` : ''}`,
    );
    const patch = texts[0] === texts[1] ? '' : createTwoFilesPatch(before!, after!, texts[0]!, texts[1]!);
    diffs.push({ database: name, patch });
  }
  return diffs;
}

/** That of the latest version among them, which reads them all, and prints the same schema in the same way. */
async function pgDumpFor(servers: readonly DefaultServer[], root: string): Promise<string> {
  const majors = await Promise.all(servers.map((server) => inSession(server, null, serverMajor)));
  return findProgram('pg_dump', root, Math.max(...majors.map(({ postgresMajor }) => postgresMajor)));
}

/** Returns a running server for one side. If that is a point-in-time compute, it stops when `done` fires. */
async function serverOf(
  { name, asOf }: Side,
  { root: home, cancellation, warn }: DumpOptions,
  done: AbortSignal,
): Promise<DefaultServer> {
  if (asOf === null) return defaultServer(await ensureRunning(home, name, undefined, cancellation))!;
  await syncBranches(homeOf(home));
  const server = await startSessionPointInTime({
    root: rootOfBranch(home, name),
    asOf,
    warn,
    cancellation,
    done,
  });
  if (server.past.clockWarning !== undefined) warn(server.past.clockWarning);
  return server;
}

/** Databases that take connections, without templates. */
async function databasesOf(wire: Wire): Promise<string[]> {
  await stopConverting(wire);
  const rows = await sql(
    wire,
    'select datname from pg_catalog.pg_database where datallowconn and not datistemplate order by datname',
  );
  return rows.map(([name]) => name!);
}
