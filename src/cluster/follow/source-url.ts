/** Turns the URL that a user gives into a connection string that a daemon can use without the user's environment. */
import { createHmac } from 'node:crypto';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { SHIPPER_NAME } from '../../compute/postgres/settings.js';
import { eachServer, SECRET_CHECK_SETTING, secretCheck } from '../../compute/replication/source.js';
import type { ReplicationClient } from '../../compute/replication/client.js';
import { FOLLOWER_SLOT_PREFIX } from '../../engine/control/slots.js';
import { DbError, isDbError } from '../../base/errors.js';
import { loadSecret } from '../../net/security/secret.js';
import { connectionString, isConnectionString } from '../../pgwire/client/connection-string.js';
import { resolveConnection } from '../../pgwire/client/options.js';
import { passwordFromFile } from '../../pgwire/client/passfile.js';
import { revocationFile } from '../../pgwire/client/tls-options.js';
import type { ClusterLayout } from '../directory/layout.js';

const UNDEFINED_OBJECT = '42704';
/** Parameters with which a user demands security, besides sslmode and its files. */
const DEMANDS = [
  'channel_binding',
  'require_auth',
  'requirepeer',
  'sslcertmode',
  'sslnegotiation',
  'sslsni',
  'ssl_min_protocol_version',
  'ssl_max_protocol_version',
] as const;

export interface SourceOptions {
  /** The environment in which to look for PGPASSWORD and libpq's other variables. Default: none. */
  readonly env?: NodeJS.ProcessEnv;
  /** Is called if the source wants a password, and none was found. */
  readonly askPassword?: (user: string) => Promise<string>;
  readonly warn?: (line: string) => void;
}

/** Throws USAGE_CONNECTION. */
export async function resolveSource(
  url: string,
  options: SourceOptions,
  wantsPassword = replicationWantsPassword,
): Promise<string> {
  const { env = {}, askPassword, warn = () => undefined } = options;
  if (!isConnectionString(url))
    throw new DbError('USAGE_CONNECTION', 'the source must be given as a URL or a connection string', {
      hint: 'For example: postgresql://replicator@db.example/postgres',
    });
  const target = resolveConnection({ dbname: url }, env, null);
  const { servers, user, parameters: given } = target;
  if (given.sslpassword !== undefined)
    throw new DbError('USAGE_CONNECTION', 'sslpassword is not supported for a source', {
      hint: 'Use a key without a passphrase, in a file that only this account can read.',
    });
  const dbname = given.dbname ?? 'postgres';
  const absolute = (file: string | undefined): string | undefined => file && path.resolve(file);
  const stored = servers.flatMap((server) =>
    [dbname, 'replication'].map((database) => ({ ...server, database, user })),
  );
  const revoked = revocationFile(given, env);
  const parameters = {
    host: servers.map(({ host }) => host).join(','),
    port: servers.map(({ port }) => port).join(','),
    hostaddr: given.hostaddr,
    user,
    dbname,
    connect_timeout: given.connect_timeout,
    sslmode: target.ssl,
    ...Object.fromEntries(DEMANDS.map((name) => [name, given[name]])),
    sslrootcert: given.sslrootcert === 'system' ? 'system' : absolute(given.sslrootcert),
    sslcrl: absolute(given.sslcrl ?? (revoked && existsSync(revoked) ? revoked : undefined)),
    sslcrldir: absolute(given.sslcrldir),
    sslcert: absolute(given.sslcert),
    sslkey: absolute(given.sslkey),
    password: stored.reduce<string | undefined>(
      (found, place) => found ?? passwordFromFile(place, given.passfile, env, warn) ?? undefined,
      target.password,
    ),
  };
  const connection = connectionString(parameters);
  if (parameters.password !== undefined || !askPassword || !(await wantsPassword(connection)))
    return connection;
  return connectionString({ ...parameters, password: await askPassword(user) });
}

async function replicationWantsPassword(connection: string): Promise<boolean> {
  for await (const { client, wantsPassword } of eachServer({ connection })) {
    client?.destroy();
    if (client || wantsPassword) return !client;
  }
  return false;
}

/** All hosts of a cluster arrive at the same name, and a copy of its directory at another. */
export function ownSlot({ secret }: ClusterLayout): string {
  const digest = createHmac('sha256', loadSecret(secret)).update(FOLLOWER_SLOT_PREFIX).digest('hex');
  return FOLLOWER_SLOT_PREFIX + digest.slice(0, 12);
}

/**
 * Returns whether the source is a cluster's primary. Its settings are signed messages in its WAL, which storage nodes
 * with another secret would ignore. Throws FOLLOW_OBSTACLE if `fileSecret` is not that cluster's.
 */
export async function checkSecret(client: ReplicationClient, fileSecret: Buffer | null): Promise<boolean> {
  // Asking a plain PostgreSQL for the other setting would put an error into its log.
  if ((await client.query('SHOW synchronous_standby_names'))[0]?.[0] !== SHIPPER_NAME) return false;
  const [[check] = []] = await client.query(`SHOW ${SECRET_CHECK_SETTING}`).catch((err: unknown) => {
    if (isDbError(err) && err.details?.['sqlstate'] === UNDEFINED_OBJECT) return [];
    throw err;
  });
  if (!check) return false;
  if (fileSecret !== null && check === secretCheck(fileSecret)) return true;
  const why = fileSecret === null ? 'its secret is needed' : 'this is not its secret';
  throw new DbError('FOLLOW_OBSTACLE', `the source is an OpenAurora cluster, and ${why}`, {
    reaction: 'usage',
    hint: 'Copy the file "secret" from its directory, and make the first copy with --source-secret FILE.',
  });
}
