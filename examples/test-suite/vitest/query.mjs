// Runs SQL in a session of its own, which has ended afterwards: a database in use cannot be copied.
import pg from 'pg';

export async function query(url, sql) {
  const client = new pg.Client(url);
  await client.connect();
  return client.query(sql).finally(() => client.end());
}
