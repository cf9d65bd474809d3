/** Cold reads of a real PostgreSQL that are no forward scan: they overlap, or share fetches. */
import assert from 'node:assert/strict';
import { ColdPostgres } from '../helpers/cold-postgres.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';

/** With one row each. */
const BLOCKS = 3000;
/** VACUUM skips no fewer than 32 blocks. */
const STRIDE = 40;
const SCATTERED = `id = any (array(select generate_series(${STRIDE}, ${BLOCKS}, ${STRIDE})))`;
/** Three I/O workers and the session could wait for four fetches by themselves. */
const OVERLAP_MIN = 8;

describe('cold reads that are no forward scan', function () {
  this.timeout(60_000);
  let plain: PlainPostgres;
  let cold: ColdPostgres | undefined;

  before(async function () {
    if (process.platform !== 'linux') this.skip();
    plain = await startPlainPostgres({ settings: { autovacuum: 'off' } });
    for (const text of [
      'create extension pg_prewarm',
      'create table item (id int primary key, filler char(1000)) with (fillfactor = 10)',
      `insert into item select g, '' from generate_series(1, ${BLOCKS}) g`,
      'vacuum (freeze, analyze) item',
      `update item set filler = 'x' where ${SCATTERED}`,
    ])
      await plain.sql(text);
    await plain.stop();
  });
  after(() => plain?.destroy());
  afterEach(async () => {
    await cold?.destroy();
    cold = undefined;
  });

  async function start(method = 'worker'): Promise<ColdPostgres> {
    const settings = {
      effective_io_concurrency: '16',
      maintenance_io_concurrency: '16',
      enable_seqscan: 'off',
      enable_sort: 'off',
      io_method: method,
    };
    cold = await ColdPostgres.create(plain.install, plain.dataDir, { settings });
    await cold.start();
    return cold;
  }

  /** Returns the statement's rows, and the most fetches that were under way at once. */
  async function overlapOf(server: ColdPostgres, text: string): Promise<[unknown[], number]> {
    Object.assign(server.source, { delayMs: 30, mostDelayed: 0 });
    return [await server.sql(text), server.source.mostDelayed];
  }

  for (const method of ['worker', 'sync'])
    it(`overlap in a bitmap heap scan, with io_method=${method}`, async () => {
      const server = await start(method);
      const query = `select count(*)::int as n from item where ${SCATTERED} and filler = 'x'`;
      await server.sql(`select pg_prewarm('item_pkey', 'read'); explain ${query}`);
      const [rows, overlap] = await overlapOf(server, `set enable_indexscan = off; ${query}`);
      assert.deepEqual(rows, [{ n: BLOCKS / STRIDE }]);
      assert.ok(overlap >= OVERLAP_MIN, `${overlap} fetches at once`);
      assert.deepEqual(server.source.repeated(), []);
    });

  for (const text of ['vacuum item', 'set default_statistics_target = 1; analyze item'])
    it(`overlap in "${text}"`, async () => {
      const server = await start();
      await server.sql(text.replace('item', 'pg_am')); // reads the catalogs without a delay
      const [, overlap] = await overlapOf(server, text);
      assert.ok(overlap >= OVERLAP_MIN, `${overlap} fetches at once`);
    });

  it("share fetches in a backward scan, and in pg_prewarm's mode prefetch", async () => {
    const server = await start();
    const fetchesOf = async (text: string, expected: number): Promise<number> => {
      await server.sql(`explain ${text}`);
      const before = server.source.fetches;
      assert.deepEqual(await server.sql(text), [{ n: expected }]);
      return server.source.fetches - before;
    };
    await server.sql(`select pg_prewarm('item_pkey'), pg_prewarm('item', 'prefetch', 'main', 0, 0)`);
    const backward =
      'select sum(id)::int as n from (select * from item where id <= 400 order by id desc offset 0) s where filler is not null';
    assert.ok((await fetchesOf(backward, 200 * 401)) <= 40);
    const prefetch = `select (pg_prewarm('item', 'prefetch', 'main', 1000, 1199) + pg_prewarm('item', 'read', 'main', 1199, 1199))::int as n`;
    assert.ok((await fetchesOf(prefetch, 201)) <= 30);
  });
});
