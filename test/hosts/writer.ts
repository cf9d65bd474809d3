/**
 * A client on one of the hosts: inserts one row after the other, wherever the primary is, and reports the
 * acknowledged rows and its longest wait. Arguments: password, table, then HOST:PORT of each compute. SIGTERM ends
 * it. Prints a line when the first row is in, and its result, as JSON, at the end.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';

const CONNECT_MS = 1000;
const QUERY_MS = 3000;
const PAUSE_MS = 20;
const RETRY_MS = 50;

const [password, table, ...places] = process.argv.slice(2);
let stopping = false;
process.once('SIGTERM', () => (stopping = true));

async function toThePrimary(): Promise<pg.Client | null> {
  for (const place of places) {
    const [host, port] = place.split(':') as [string, string];
    const client = new pg.Client({
      host,
      port: Number(port),
      user: 'postgres',
      password,
      database: 'postgres',
      connectionTimeoutMillis: CONNECT_MS,
      query_timeout: QUERY_MS,
    });
    client.on('error', () => undefined); // the query that is under way says it, too
    try {
      await client.connect();
      const { rows } = await client.query<{ replica: boolean }>('select pg_is_in_recovery() as replica');
      if (!rows[0]!.replica) return client;
    } catch {
      // Gone, or on its way: the next one may be the primary now.
    }
    void client.end().catch(() => undefined);
  }
  return null;
}

let client: pg.Client | null = null;
let acknowledged = 0;
let next = 1;
let longestWaitMs = 0;
let lastMs = performance.now();
while (!stopping) {
  client ??= await toThePrimary();
  if (!client) {
    await sleep(RETRY_MS);
    continue;
  }
  try {
    // The row may be there already, from a commit whose answer was lost.
    await client.query(`insert into ${table} values ($1) on conflict do nothing`, [next]);
    if (acknowledged === 0) process.stdout.write('writing\n');
    else longestWaitMs = Math.max(longestWaitMs, performance.now() - lastMs);
    acknowledged = next++;
    lastMs = performance.now();
    await sleep(PAUSE_MS);
  } catch {
    void client.end().catch(() => undefined);
    client = null;
  }
}
process.stdout.write(`${JSON.stringify({ acknowledged, longestWaitMs: Math.round(longestWaitMs) })}\n`);
process.exit(0);
