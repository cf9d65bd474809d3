/** Sessions with the laboratory's servers, which end with their server or after one statement. */
import type pg from 'pg';
import type { Reader, Server } from '../../src/experiment/index.js';
import type { PgbenchTarget } from '../workloads/pgbench.js';
import { clientOf } from '../workloads/target.js';

export class Sessions {
  private readonly open = new Set<pg.Client>();

  async connect(target: PgbenchTarget, database = 'postgres'): Promise<pg.Client> {
    const client = clientOf(target, database);
    client.on('error', () => this.open.delete(client)); // a server that ends takes its sessions along; the next query says so
    client.once('end', () => this.open.delete(client));
    await client.connect();
    this.open.add(client);
    return client;
  }

  /** For sessions whose server was killed. Their backends may hang, and would never answer their end. */
  forget(): void {
    this.open.clear();
  }

  async end(): Promise<void> {
    const clients = [...this.open];
    this.forget();
    // A session whose server has died cannot be ended cleanly; there is nothing to report about that.
    await Promise.allSettled(clients.map((client) => client.end()));
  }
}

/** Runs one statement in a session of its own, and returns its rows. */
export async function sql<Row extends object>(server: Pick<Server, 'client'>, text: string): Promise<Row[]> {
  const client = await server.client();
  try {
    return (await client.query<Row>(text)).rows;
  } finally {
    await client.end();
  }
}

/** A reader that has answered its first query, as plain data. */
export interface AddedReader extends Pick<Reader, 'createdMs' | 'createdBytes'> {
  readonly name: string;
  readonly host: string;
  readonly port: number;
}

/** Runs a new reader's first query, and returns the time of its answer. */
export async function firstQuery(at: PgbenchTarget, query: string): Promise<number> {
  const client = await new Sessions().connect(at);
  try {
    await client.query(query);
    return performance.now();
  } finally {
    await client.end();
  }
}

/** The size of the database `postgres`. */
export async function databaseBytes(server: Pick<Server, 'client'>): Promise<number> {
  const [row] = await sql<{ size: number }>(
    server,
    'select pg_database_size(current_database())::float8 as size',
  );
  return row!.size;
}
