/**
 * The server that a volume follows: the private file that says how to reach it, connections to it, and the
 * follower's replication slot there. The file is on each host, and never in the volume.
 */
import { createHmac } from 'node:crypto';
import type net from 'node:net';
import { FOLLOWING_REFUSAL } from '../../engine/computes/types.js';
import { parseAncestors, type Timeline } from '../../engine/copies/timeline.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import { TEXT } from '../../base/rules.js';
import { withFields } from '../../base/stored-json.js';
import { addressText } from '../../net/routes.js';
import { connect, isForWantOfPassword } from '../../pgwire/client/connect.js';
import { resolveConnection, type ResolvedConnection } from '../../pgwire/client/options.js';
import type { ParameterStatus } from '../../pgwire/client/wire-types.js';
import { sourceFileIn } from '../dirs.js';
import { sessionOptions } from '../../postgres/session-settings.js';
import { sqlstateOf } from '../../postgres/some-database.js';
import { ReplicationClient } from './client.js';
import { readPrivate, writePrivate } from './private-files.js';

/** The follower's application_name. */
export const FOLLOWER_NAME = 'aurora_follower';
/** A cluster's primary has this setting, by which a follower checks that it has the same file secret. */
export const SECRET_CHECK_SETTING = 'aurora.secret_check';

const CONNECT_MS = 10_000;
const ANSWER_MS = 30_000;
/** Once a primary has answered, the other servers get this long to show that they have replaced it. */
const OTHERS_MS = 1000;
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

/** Null if this host has none. Throws USAGE_CONFIG. */
export async function readSource(directory: string | null): Promise<Source | null> {
  if (directory === null) return null;
  const schema = withFields({ connection: TEXT, slot: TEXT });
  const hint = 'Remove it, and give the source again: aurora follow start URL';
  return (await readPrivate<Source>(sourceFileIn(directory), schema, hint)) ?? null;
}

/** Durably stores the source, or forgets it. */
export async function writeSource(directory: string, source: Source | null): Promise<void> {
  await writePrivate(sourceFileIn(directory), source && JSON.stringify(source));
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
  /** What would make it a source; null for a primary. */
  readonly hint: string | null;
  readonly wantsPassword?: boolean;
}

/** A primary that has admitted us. */
export interface Primary {
  readonly name: string;
  readonly client: ReplicationClient;
  readonly timeline: number;
}

const HINTS: Readonly<Record<ServerState, string | null>> = {
  primary: null,
  standby: 'The source must be a primary. List all its servers in the URL.',
  down: 'Start the source, or check the host and port of the URL, and its listen_addresses.',
  busy: 'Wait until the source has started.',
  refusing: "The source's log has the reason.",
  unreachable: "Check the network, and the URL's host and TLS settings.",
};
const PASSWORD_HINT = 'Give the right password, in PGPASSWORD or at the prompt: aurora follow start URL';
/** By SQLSTATE. */
const REFUSAL_HINTS: Readonly<Record<string, string>> = {
  '28P01': PASSWORD_HINT,
  '28000':
    'The role must exist, be allowed to log in, and have a "replication" line in the pg_hba.conf of the source.',
  '42501': 'The role needs the attribute REPLICATION.',
  '53300': 'Raise max_wal_senders on the source, which also needs wal_level = replica or logical.',
};

/** Connects to one server after the other. The caller destroys each client. */
export async function* eachServer(source: Address): AsyncGenerator<Reached> {
  const target = targetOf(source);
  for (const server of target.servers) yield await reach(target, server);
}

/** Connects to one server of the source again. The caller destroys the client. Throws FOLLOW_NO_SOURCE. */
export async function connectAgain(source: Address, name: string): Promise<ReplicationClient> {
  const target = targetOf(source);
  const reached = await reach(
    target,
    target.servers.find((server) => addressText(server) === name)!,
  );
  if (reached.state === 'primary') return reached.client!;
  reached.client?.destroy();
  throw noPrimary([reached]);
}

async function reach(
  target: ResolvedConnection,
  server: ResolvedConnection['servers'][number],
): Promise<Reached> {
  const name = addressText(server);
  try {
    const { client, isStandby } = await open({ ...target, servers: [server], wish: 'any' });
    const state = isStandby ? 'standby' : 'primary';
    return { name, state, client, why: `${name} is a ${state}`, hint: HINTS[state] };
  } catch (err) {
    if (!isDbError(err)) throw err;
    const state = stateAfter(err);
    const wantsPassword = isForWantOfPassword(err);
    const hint = wantsPassword ? PASSWORD_HINT : (REFUSAL_HINTS[sqlstateOf(err.cause) ?? ''] ?? HINTS[state]);
    return { name, state, client: null, why: err.message.split('\n')[0]!, hint, wantsPassword };
  }
}

async function open(target: ResolvedConnection): Promise<{ client: ReplicationClient; isStandby: boolean }> {
  let isStandby = false;
  const { connection } = await connect(target, {
    neverPassword: true,
    onClient: (attempt) => {
      attempt.on('error', () => undefined); // the replication client sees the same on the socket
      attempt.connection.on('parameterStatus', (said: ParameterStatus) => {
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

/**
 * Asks all servers at once, because a former primary may run beside its successor. The primaries come with the newest
 * timeline first, and the caller destroys their clients. Without any, `others` has all servers.
 */
export async function findPrimaries(source: Address): Promise<{ primaries: Primary[]; others: Reached[] }> {
  const target = targetOf(source);
  const answers: (Primary | Reached)[] = [];
  let isOver = false;
  let timer: NodeJS.Timeout | undefined;
  await new Promise<unknown>((resolve, reject) => {
    const asked = target.servers.map(async (server, i) => {
      const answer = await identified(await reach(target, server));
      if (isOver) return answer.client?.destroy();
      answers[i] = answer;
      if ('timeline' in answer) timer ??= setTimeout(resolve, OTHERS_MS);
    });
    Promise.all(asked).then(resolve, reject);
  }).finally(() => {
    isOver = true;
    clearTimeout(timer);
  });
  return {
    primaries: answers.filter((one) => 'timeline' in one).sort((a, b) => b.timeline - a.timeline),
    others: answers.filter((one) => 'state' in one),
  };
}

/** Only a primary stays connected. */
async function identified(server: Reached): Promise<Primary | Reached> {
  const { name, state, client } = server;
  try {
    if (state === 'primary')
      return { name, client: client!, timeline: (await client!.identifySystem()).timeline };
  } catch (err) {
    const why = `${name}: ${errorMessage(err)}`;
    server = { ...server, state: 'unreachable', why, hint: HINTS.unreachable };
  }
  client?.destroy();
  return { ...server, client: null };
}

export function noPrimary(servers: readonly Reached[]): DbError {
  return new DbError('FOLLOW_NO_SOURCE', servers.map(({ why }) => why).join('; '), {
    reaction: 'retry',
    hint: [...new Set(servers.flatMap(({ hint }) => hint ?? []))].join(' '),
  });
}

/** Connects to the primary with the newest timeline. Throws FOLLOW_NO_SOURCE. */
export async function connectToPrimary(source: Address): Promise<ReplicationClient> {
  const { primaries, others } = await findPrimaries(source);
  if (primaries.length === 0) throw noPrimary(others);
  for (const { client } of primaries.slice(1)) client.destroy();
  return primaries[0]!.client;
}

/** The primary's client_encoding for a client that asks for none; SQL_ASCII unless it is set. Throws PSQL_CONNECT. */
export async function defaultClientEncoding(source: Address): Promise<string> {
  let encoding = 'SQL_ASCII';
  const client = await connect(
    { ...targetOf(source), wish: 'primary' },
    {
      neverPassword: true,
      clientEncoding: null,
      onClient: (attempt) => {
        attempt.on('error', () => undefined); // a failed login is thrown
        attempt.connection.on('parameterStatus', (said: ParameterStatus) => {
          if (said.parameterName === 'client_encoding') encoding = said.parameterValue;
        });
      },
    },
  );
  await client.end();
  return encoding;
}

/** Whether a server with this synchronous_standby_names may make its commits wait for the follower. */
export function mayWaitForFollower(standbyNames: string): boolean {
  const names = standbyNames.toLowerCase().split(/[\s,()"]+/);
  return names.includes('*') || names.includes(FOLLOWER_NAME);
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

/** The position from which a slot keeps WAL; null if it keeps none, or does not exist. */
export async function slotPosition(client: ReplicationClient, slot: string): Promise<Lsn | null> {
  const [[, position] = []] = await client.query(`READ_REPLICATION_SLOT "${slot}"`);
  return position ? parseLsn(position) : null;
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
