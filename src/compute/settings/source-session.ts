/** Ordinary sessions of the replication role with the server that a volume follows. */
import type pg from 'pg';
import { connect } from '../../pgwire/client/connect.js';
import { resolveConnection } from '../../pgwire/client/options.js';
import { sessionOptions } from '../../postgres/session-settings.js';
import type { Source } from '../replication/source.js';

const SESSION = ['search_path=pg_catalog', 'default_transaction_read_only=on'];
const CONNECT_MS = 10_000;
const ANSWER_MS = 300_000;

/** Connects to the primary, by default in the database of the connection string. Throws PSQL_CONNECT. */
export async function openSession(
  { connection }: Pick<Source, 'connection'>,
  database?: string,
): Promise<pg.Client> {
  const common = { applicationName: 'aurora follow', sessionOptions: sessionOptions(SESSION) };
  const target = resolveConnection({ ...common, dbname: connection }, {}, null);
  const extra = { connectionTimeoutMillis: CONNECT_MS, query_timeout: ANSWER_MS, ...target.extra };
  const client = await connect(
    { ...target, extra, database: database ?? target.database, wish: 'primary' },
    { neverPassword: true },
  );
  client.on('error', () => undefined); // the query in progress throws the same error
  return client;
}
