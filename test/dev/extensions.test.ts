/** pgvector and PostGIS, which `aurora dev` fetches when a project's file lists them. It needs micromamba. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { condaTool } from '../../src/postgres/machine.js';
import type { UserCluster } from '../mishaps/user-cluster.js';
import { COMMIT, developer, sql } from './shell.js';

const fill = (first: number, last: number): string =>
  `insert into place select n, array[n, n % 7, n % 13]::vector, array[n, n % 7, n % 13]::vector, st_point(n % 100, n / 100)
   from generate_series(${first}, ${last}) n`;
const SCHEMA = `create extension vector; create extension postgis;
  create table place (id int, a vector(3), b vector(3), at geometry); ${fill(1, 3000)};
  create index by_hnsw on place using hnsw (a vector_l2_ops);
  create index by_ivfflat on place using ivfflat (b vector_l2_ops) with (lists = 10);
  create index by_gist on place using gist (at)`;
const QUERIES = {
  by_hnsw: "select id from place order by a <-> '[4000, 3, 9]' limit 1",
  by_ivfflat: "select id from place order by b <-> '[4000, 3, 9]' limit 1",
  by_gist: 'select count(*) from place where at && st_makeenvelope(10, 25, 19, 44)',
};

describe('extensions under aurora dev', function () {
  this.timeout(900_000);
  let user: UserCluster;
  const must = async (line: string): Promise<string> => (await user.must(`cd shop && ${line}`)).trim();

  /** Checks that each index is used, and answers as a scan of the table does. */
  async function answers(): Promise<string[]> {
    const found: string[] = [];
    for (const [index, query] of Object.entries(QUERIES)) {
      const lines = (await must(sql(`set enable_seqscan = off; explain ${query}; ${query}`))).split('\n');
      assert.match(lines.join(), new RegExp(index));
      assert.equal(
        lines.at(-1),
        await must(sql(`set enable_indexscan = off; set enable_bitmapscan = off; ${query}`)),
      );
      found.push(lines.at(-1)!);
    }
    return found;
  }

  before(async () => {
    user = await developer();
    await user.must(
      `git init -q -b main shop && cd shop && ${COMMIT} first && ${sql('create table item as select 1')}`,
    );
    writeFileSync(path.join(user.home, 'shop/aurora-dev.json'), '{"extensions": ["vector", "postgis"]}');
  });
  after(() => user?.destroy());

  it('fetches them for a project that has data already', async () => {
    assert.match((await user.run('cd shop && aurora dev')).stderr, /lacks extension .*\n.*hint: Install/);
    const tool = condaTool();
    assert.ok(tool, 'micromamba is on the PATH');
    const network = Object.entries(process.env).filter(([name]) =>
      /_proxy$|^(CONDA_)?SSL_|_CA_BUNDLE$/i.test(name),
    );
    Object.assign(user.user.env, Object.fromEntries(network));
    await must(`mkdir ../tools && ln -s ${tool} ../tools && PATH=$PATH:$HOME/tools ${sql(SCHEMA)}`);
    assert.deepEqual([...(await answers()), await must(sql('table item'))], ['3000', '3000', '50', '1']);
  });

  it('has their indexes in a branch, after a cold start, and after an undo', async () => {
    await must(`git switch -qc more && ${sql(fill(3001, 5000))}`);
    assert.deepEqual(await answers(), ['4000', '4000', '200']);
    await must('aurora dev stop');
    assert.deepEqual(await answers(), ['4000', '4000', '200']);
    await must('aurora dev undo');
    assert.deepEqual(await answers(), ['3000', '3000', '50']);
  });
});
