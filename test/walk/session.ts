/** SQL sessions in the application's database, on a server of this host. */
import pg from 'pg';
import type { Session } from './state.js';

/** The longest that a command or a statement may take, on a loaded machine and with a fault in its way. */
export const LIMIT_MS = 300_000;

export const DATABASE = 'postgres';

export const urlOf = (port: number): string => `postgresql://postgres@127.0.0.1:${port}/${DATABASE}`;

/** Runs `work` with one connection. */
export async function connected<T>(port: number, work: (session: Session) => Promise<T>): Promise<T> {
  const limits = { connectionTimeoutMillis: LIMIT_MS, query_timeout: LIMIT_MS };
  const client = new pg.Client({ connectionString: urlOf(port), ...limits });
  client.on('error', () => undefined); // the query fails with the same error
  await client.connect();
  try {
    return await work(async (statements) => {
      const values: string[] = [];
      for (const text of statements) {
        const results = [await client.query<unknown[]>({ text, rowMode: 'array' })].flat();
        const value = results.at(-1)!.rows[0]?.[0];
        if (value !== undefined) values.push(String(value));
      }
      return values;
    });
  } finally {
    await client.end();
  }
}

/** Connects for each call. */
export function sessionAt(port: number): Session {
  return (statements) => connected(port, (session) => session(statements));
}

/** Tells whether an error only says that the server is not there, or has gone. */
export function isDisconnection(err: unknown): boolean {
  const { code = '', message } = err as { code?: string; message: string };
  return /^(ECONN|EPIPE|57P0|08)/.test(code) || /Connection terminated|not queryable/.test(message);
}
