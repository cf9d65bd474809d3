/**
 * The daemon's own sessions with its PostgreSQL. They are open only while in use, because they would block
 * DROP DATABASE and a smart shutdown. They connect as WAL senders, whose slots are separate from
 * max_connections. So ALTER SYSTEM can still fix "too many clients already", and no library in
 * session_preload_libraries can interfere. An ordinary session is the fallback.
 */
import pg from 'pg';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import { sessionOptions, SUPERUSER_SESSION_SETTINGS } from '../../postgres/session-settings.js';
import { inSomeDatabase, openDatabase, sqlstateOf } from '../../postgres/some-database.js';

const CONNECT_MS = 30_000;
/** Settings of our sessions, which override those of a role or database. */
const SESSION_SETTINGS = [
  ...SUPERUSER_SESSION_SETTINGS,
  // A user who could replay a file's signed content into the WAL could restore that file, so no log or view
  // may show it.
  'log_statement=none',
  'log_min_duration_statement=-1',
  'log_min_duration_sample=-1',
  'log_transaction_sample_rate=0',
  'log_min_error_statement=panic',
  'log_replication_commands=off',
  'track_activities=off',
  'compute_query_id=off',
  'auto_explain.log_min_duration=-1',
];
const TOO_MANY_CONNECTIONS = '53300';

export interface SessionServer {
  socketDir: string;
  port: number;
  superuser: string;
  log: Logger;
}

export class VolumeSessions {
  private readonly open = new Set<pg.Client>();
  private closed = false;

  constructor(private readonly server: SessionServer) {}

  /**
   * A statement without parameters: a WAL sender takes no others. Returns its rows. `database`: by default
   * any. Throws PostgreSQL's error, COMPUTE_STOPPED.
   */
  run(sql: string, database?: string): Promise<unknown[]> {
    return this.inSession(
      async (client) => (await client.query<Record<string, unknown>>(sql)).rows,
      database,
    );
  }

  /**
   * Logs a message that no replication slot decodes (preload/wal/messages.h), and returns its end once
   * a write quorum has it. Throws as run().
   */
  logMessage(prefix: `aurora.${string}`, content: Buffer): Promise<Lsn> {
    return this.inSession(async (client) => {
      await client.query(`notify "${prefix}", '${content.toString('hex')}'`);
      const { rows } = await client.query<{ 'aurora.logged': string }>('show aurora.logged');
      return parseLsn(rows[0]!['aurora.logged']);
    });
  }

  /** Ends the sessions, also those that are still connecting. Safe to repeat. */
  async close(): Promise<void> {
    this.closed = true;
    const open = [...this.open];
    for (const client of open) client.connection.stream.destroy();
    await Promise.all(open.map((client) => this.end(client)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Like run(), for several statements. */
  async inSession<T>(use: (client: pg.Client) => Promise<T>, database?: string): Promise<T> {
    const client = await (database === undefined
      ? inSomeDatabase(
          (name) => this.connect(name),
          () => openDatabase(this.address),
        )
      : this.connect(database));
    try {
      return await use(client);
    } finally {
      await this.end(client);
    }
  }

  private async connect(database: string, asSender = true): Promise<pg.Client> {
    if (this.closed) throw new DbError('COMPUTE_STOPPED', 'the compute is stopping');
    const client = this.client(database, asSender);
    this.open.add(client);
    try {
      await this.opened(client);
      return client;
    } catch (err) {
      await this.end(client);
      if (asSender && sqlstateOf(err) === TOO_MANY_CONNECTIONS) return this.connect(database, false);
      throw err;
    }
  }

  /** The driver's own promise never settles when the client is ended meanwhile. */
  private opened(client: pg.Client): Promise<void> {
    return new Promise((resolve, reject) => {
      client.once('end', () => reject(new DbError('COMPUTE_STOPPED', 'the session was ended')));
      client.connect().then(() => resolve(), reject);
    });
  }

  private get address(): pg.ClientConfig {
    const { socketDir: host, port, superuser: user } = this.server;
    return { host, port, user, application_name: 'aurora', connectionTimeoutMillis: CONNECT_MS };
  }

  private client(database: string, asSender: boolean): pg.Client {
    const { log } = this.server;
    const config = {
      ...this.address,
      database,
      options: sessionOptions(SESSION_SETTINGS),
      ...(asSender && { replication: 'database' }),
    };
    const client = new pg.Client(config);
    client.on('error', (err) =>
      log.debug({ err: errorMessage(err) }, 'the session for settings files was lost'),
    );
    return client;
  }

  private async end(client: pg.Client): Promise<void> {
    this.open.delete(client);
    await client
      .end()
      .catch((err: unknown) => this.server.log.debug({ err: errorMessage(err) }, 'session already gone'));
  }
}
