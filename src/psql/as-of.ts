/**
 * --as-of: a session with the databases as they were at a point in time, on a server that lives as long as
 * psql does.
 */
import { DbError } from '../base/errors.js';
import { parseConnectionString } from '../pgwire/client/connection-string.js';
import type { ConnectionOptions, DefaultServer } from '../pgwire/client/options.js';
import type { Session } from './session.js';

export interface PointInTimeServer extends DefaultServer {
  /** Messages about the point in time, for an interactive user. */
  readonly about: readonly string[];
}

/** Starts such a server. `warn` receives the messages that matter to a script too. */
export type StartPointInTime = (moment: string, warn: (line: string) => void) => Promise<PointInTimeServer>;

/** For options that are about the cluster of AURORA_HOME. Throws USAGE_CONNECTION when a server is named as well. */
export function assertNoServer(
  option: string,
  { host, port, dbname }: Pick<ConnectionOptions, 'host' | 'port' | 'dbname'>,
): void {
  const named = dbname === undefined ? {} : parseConnectionString(dbname);
  if (host || port || named.host || named.hostaddr || named.port || named.service)
    throw new DbError('USAGE_CONNECTION', `${option} shows the cluster of AURORA_HOME: name no other server`);
}

export function noCluster(option: string): DbError {
  return new DbError('USAGE_NO_CLUSTER', `${option} needs the directory of a cluster`, {
    hint: 'Set AURORA_HOME to it.',
  });
}

/** Throws USAGE_NO_CLUSTER, and the errors of the start. */
export async function connectToPointInTime(
  session: Session,
  moment: string,
  start: StartPointInTime | null,
): Promise<PointInTimeServer> {
  if (!start) throw noCluster('--as-of');
  const server = await start(moment, (line) => session.warning(line));
  session.isPast = true;
  return server;
}

/** Environment variables that name a server. */
export const SERVER_VARIABLES: readonly string[] = ['PGHOST', 'PGHOSTADDR', 'PGPORT', 'PGSERVICE'];

/** Copies the environment without SERVER_VARIABLES. */
export function withoutServer(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([name]) => !SERVER_VARIABLES.includes(name)));
}
