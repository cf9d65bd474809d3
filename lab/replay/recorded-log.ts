/** WAL of many small changes, and the database that it follows: the input of a storage node. */
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import type { Bench } from '../../src/experiment/index.js';

const run = promisify(execFile);

export interface RecordedLog {
  /** The data directory of a server that was stopped cleanly. */
  readonly base: string;
  /** The pg_wal that the same server has written since. */
  readonly wal: string;
}

const ROWS = 60_000;
/** The table's first rows, which get a third of the changes: the chains of their pages become long. */
const HOT_ROWS = 1500;

/** Records the WAL, once for all points of a group. */
export function recordedLog(bench: Bench): Promise<RecordedLog> {
  return bench.shared('recorded log', async () => {
    const directory = await bench.folder();
    const base = path.join(directory, 'base');
    let wal = '';
    let starts = 0;
    const server = await bench.postgres({
      // As on our computes: pages are built from changes, not from full-page images in the WAL.
      settings: { full_page_writes: 'off', autovacuum: 'off', synchronous_commit: 'off' },
      environment: async (dataDir) => {
        wal = path.join(dataDir, 'pg_wal');
        if (++starts === 2) await run('cp', ['-a', dataDir, base]);
        return {};
      },
    });
    const changes = bench.plan.quick ? 20_000 : 200_000;
    const first = await server.client();
    await first.query(`create table item (id int primary key, n int not null, name text) with (fillfactor = 70);
      insert into item select i, 0, md5(i::text) from generate_series(1, ${ROWS}) i`);
    await server.restart({});
    const client = await server.client();
    await client.query(`do $$ begin
      for i in 1..${changes} loop
        update item set n = n + 1 where id = 1 + (hashint4(i) & 2147483647) % case i % 3 when 0 then ${HOT_ROWS} else ${ROWS} end;
        commit;
      end loop; end $$`);
    await client.query('select pg_switch_wal()'); // puts all of it into files
    await server.close();
    return { base, wal };
  });
}
