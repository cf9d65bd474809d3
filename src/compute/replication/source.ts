/**
 * The server that a volume follows: the private file that says how to reach it, connections to it, and the
 * follower's replication slot there. The file is on each host, and never in the volume.
 */
import { createHmac } from 'node:crypto';
import { promises as fs } from 'node:fs';
import type net from 'node:net';
import path from 'node:path';
import { unlessAbsent } from '../../engine/absent-files.js';
import { FOLLOWING_REFUSAL } from '../../engine/computes/types.js';
import { parseAncestors, type Timeline } from '../../engine/copies/timeline.js';
import { DbError, errorMessage, isDbError } from '../../engine/errors.js';
import { replaceFile } from '../../engine/replace-file.js';
import { syncPath } from '../../engine/sync-path.js';
import { addressText } from '../../net/routes.js';
import { connect } from '../../psql/connection/connect.js';
import { resolveConnection, type ResolvedConnection } from '../../psql/connection/options.js';
import { sessionOptions } from '../postgres/session-settings.js';
import { sqlstateOf } from '../postgres/some-database.js';
import { ReplicationClient } from './client.js';

/** The follower's application_name. */
export const FOLLOWER_NAME = 'aurora_follower';
/** A cluster's primary has this setting, by which a follower checks that it has the same file secret. */
export const SECRET_CHECK_SETTING = 'aurora.secret_check';

const CONNECT_MS = 10_000;
const ANSWER_MS = 30_000;
const CANNOT_CONNECT_NOW = '57P03';
/** After this time the source frees the slot of a follower whose host is lost, for the one that takes over. */
const SETTINGS = ['wal_sender_timeout=20s', 'idle_session_timeout=0'];

export interface Source {
  /** A connection string, with the password. */
  readonly connection: string;
  readonly slot: string;
  readonly isCluster: boolean;
  /** A promotion creates a slot with which this server can follow in turn. For a cluster it always does. */
  readonly keepsSlot?: boolean;
}

type Address = Pick<Source, 'connection'>;

const fileIn = (directory: string): string => path.join(directory, 'source.json');

/** Null if this host has none. Throws USAGE_CONFIG. */
export async function readSource(directory: string | null): Promise<Source | null> {
  const text = directory === null ? null : await unlessAbsent(fs.readFile(fileIn(directory), 'utf8'), null);
  try {
    return text === null ? null : (JSON.parse(text) as Source);
  } catch {
    // The parser's message would quote the password.
    throw new DbError('USAGE_CONFIG', `"${fileIn(directory!)}" is damaged`, {
      hint: 'Remove it, and give the source again: aurora follow start URL',
    });
  }
}

/** Durably stores the source, or forgets it. */
export async function writeSource(directory: string, source: Source | null): Promise<void> {
  if ((await fs.mkdir(directory, { recursive: true, mode: 0o700 })) !== undefined)
    await syncPath(path.dirname(directory));
  if (source) return replaceFile(fileIn(directory), JSON.stringify(source), { isShared: true });
  await fs.rm(fileIn(directory), { force: true });
  await syncPath(directory);
}

/** `what` completes "cannot". */
export function notWhileFollowing(what: string): DbError {
  return new DbError('VOLUME_FOLLOWING', `cannot ${what} while main follows another server`, {
    reaction: 'usage',
    hint: 'Use a branch, or end following first: aurora follow promote',
  });
}

export function secretCheck(fileSecret: Buffer): string {
  return createHmac('sha256', fileSecret).update(SECRET_CHECK_SETTING).digest('hex').slice(0, 16);
}

/** The hosts and ports, for messages. */
export function sourceName(source: Address): string {
  return targetOf(source).servers.map(addressText).join(',');
}

function targetOf({ connection }: Address): ResolvedConnection {
  const options = { dbname: connection, sessionOptions: sessionOptions(SETTINGS) };
  const target = resolveConnection(options, {}, null);
  const own = { replication: 'true', application_name: FOLLOWER_NAME, keepAlive: true };
  return { ...target, extra: { connectionTimeoutMillis: CONNECT_MS, ...target.extra, ...own } };
}

/**
 * What a server of the source is. standby: it is in recovery, or the gateway of a cluster that follows. down:
 * its host says that nothing listens there. busy: it is starting or stopping. refusing: it does not admit us.
 */
export type ServerState = 'primary' | 'standby' | 'down' | 'busy' | 'refusing' | 'unreachable';

export interface Reached {
  readonly name: string;
  readonly state: ServerState;
  /** Open; null unless the server has admitted us. */
  readonly client: ReplicationClient | null;
  readonly why: string;
}

/** Connects to one server after the other. The caller destroys each client. */
export async function* eachServer(source: Address): AsyncGenerator<Reached> {
  const target = targetOf(source);
  for (const server of target.servers) {
    const name = addressText(server);
    let reached: Reached;
    try {
      const client = await open({ ...target, servers: [server], wish: 'any' });
      const state = client.isStandby ? 'standby' : 'primary';
      reached = { name, state, client: client.client, why: `${name} is a ${state}` };
    } catch (err) {
      if (!isDbError(err)) throw err;
      reached = { name, state: stateAfter(err), client: null, why: err.message.split('\n')[0]! };
    }
    yield reached;
  }
}

async function open(target: ResolvedConnection): Promise<{ client: ReplicationClient; isStandby: boolean }> {
  let isStandby = false;
  const { connection } = await connect(target, {
    neverPassword: true,
    onClient: (attempt) => {
      attempt.on('error', () => undefined); // the replication client sees the same on the socket
      attempt.connection.on('parameterStatus', (said: { parameterName: string; parameterValue: string }) => {
        if (said.parameterName === 'in_hot_standby') isStandby = said.parameterValue === 'on';
      });
    },
  });
  return { client: ReplicationClient.over(connection.stream as net.Socket, ANSWER_MS), isStandby };
}

function stateAfter({ cause, message }: DbError): ServerState {
  const sqlstate = sqlstateOf(cause);
  if (sqlstate === CANNOT_CONNECT_NOW) return message.includes(FOLLOWING_REFUSAL) ? 'standby' : 'busy';
  if (sqlstate !== null) return 'refusing';
  const failures = (cause instanceof AggregateError ? cause.errors : [cause]) as (
    | NodeJS.ErrnoException
    | undefined
  )[];
  if (failures.some((one) => one?.code === 'ECONNREFUSED' || one?.code === 'ENOENT')) return 'down';
  // A server that exits drops the connections which it has not accepted yet.
  const isDropped = failures.some((one) => one?.code === 'ECONNRESET' || one?.code === 'EPIPE');
  return isDropped || errorMessage(cause).includes('terminated unexpectedly') ? 'busy' : 'unreachable';
}

/** Returns a connection to the first server that is a primary, or else what each server is. */
export async function findPrimary(source: Address): Promise<ReplicationClient | Reached[]> {
  const others: Reached[] = [];
  for await (const server of eachServer(source)) {
    if (server.state === 'primary') return server.client!;
    server.client?.destroy();
    others.push(server);
  }
  return others;
}

export function noPrimary(servers: readonly Reached[]): DbError {
  return new DbError('FOLLOW_NO_SOURCE', servers.map(({ why }) => why).join('; '), {
    reaction: 'retry',
    hint: 'The source must be a primary. The role needs the attribute REPLICATION, and a "replication" line in its pg_hba.conf.',
  });
}

/** Throws FOLLOW_NO_SOURCE. */
export async function connectToPrimary(source: Address): Promise<ReplicationClient> {
  const found = await findPrimary(source);
  if (Array.isArray(found)) throw noPrimary(found);
  return found;
}

/** Throws NET_PG_*. */
export async function timelineOfServer(client: ReplicationClient, id: number): Promise<Timeline> {
  if (id === 1) return { id, ancestors: [] };
  const [[, history] = []] = await client.query(`TIMELINE_HISTORY ${id}`);
  return { id, ancestors: parseAncestors(history ?? '') };
}

/** Asking first keeps errors out of the source's log. */
export async function hasSlot(client: ReplicationClient, slot: string): Promise<boolean> {
  const [[type] = []] = await client.query(`READ_REPLICATION_SLOT "${slot}"`);
  return Boolean(type);
}

/**
 * Drops the follower's slot on the servers that are in one of these states. `waits`: for the end of a WAL sender
 * that still uses it; otherwise such a slot stays. Returns the reasons for which a slot may be left.
 */
export async function dropSlot(
  source: Source,
  { on, waits }: { on: readonly ServerState[]; waits: boolean },
): Promise<string[]> {
  const left: string[] = [];
  for await (const { name, state, client, why } of eachServer(source)) {
    try {
      if (!client) left.push(why);
      else if (on.includes(state) && (await hasSlot(client, source.slot)))
        await client.query(`DROP_REPLICATION_SLOT "${source.slot}"${waits ? ' WAIT' : ''}`);
    } catch (err) {
      if (!isDbError(err)) throw err;
      left.push(`${name}: ${err.message}`);
    } finally {
      client?.destroy();
    }
  }
  return left;
}
