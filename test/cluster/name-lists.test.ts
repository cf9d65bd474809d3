import assert from 'node:assert/strict';
import { NAME_LISTS } from '../../src/cluster/computes/settings.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';

describe('the settings that are lists of names', () => {
  let server: PlainPostgres;

  before(async () => void (server = await startPlainPostgres()));
  after(() => server.destroy());

  it('are those whose elements PostgreSQL quotes', async () => {
    const client = await server.client();
    const errorOf = (sql: string): Promise<string | null> => client.query(sql).then(() => null, String);
    const { rows } = await client.query<{ name: string }>(
      `select name from pg_settings where vartype = 'string' and context <> 'internal' order by 1`,
    );
    const quoted: string[] = [];
    for (const { name } of rows) {
      // No catalog has this flag. The value shows it, in the file or in the error that refuses it.
      const refusal = await errorOf(`alter system set "${name}" to 'A b', 'c'`);
      const stored = await client.query(
        'select setting from pg_file_settings where name = $1 order by seqno desc',
        [name],
      );
      if (/"A b", c/.test(refusal ?? String(stored.rows[0]?.setting))) quoted.push(name);
      if (refusal === null) await client.query(`alter system reset "${name}"`);
    }
    await client.end();
    assert.ok(quoted.includes('search_path'));
    assert.deepEqual(
      quoted,
      [...NAME_LISTS].filter((known) => rows.some(({ name }) => name === known)).sort(),
    );
  });
});
