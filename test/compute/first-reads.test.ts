/**
 * The blocks that one point-in-time session read first are prefetched for the next. The bytes are the same,
 * and nothing is kept for long.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { FirstReads } from '../../src/compute/pagein/first-reads.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { useDirectory } from '../helpers/fixture.js';

const page = (file: string, block: number): Buffer => Buffer.alloc(BLCKSZ, `${file} ${block} `);
const pages = (file: string, first: number, count: number): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, i) => page(file, first + i)));

describe('the first reads of a point-in-time session', () => {
  const temp = useDirectory('for each test');
  let asked: string[] = [];

  beforeEach(() => {
    asked = [];
  });

  const session = async (fails: string | null = null): Promise<FirstReads> => {
    const reads = new FirstReads(temp.dir, (file, first, count) => {
      asked.push(`${file} ${first} ${count}`);
      return file === fails ? Promise.reject(new Error('gone')) : Promise.resolve(pages(file, first, count));
    });
    await reads.begin();
    return reads;
  };

  it('are prefetched for the next one, each block once, even if it is requested in other ranges', async () => {
    const first = await session();
    assert.equal(await first.take('base/5/1259', 0, 3), null);
    assert.equal(await first.take('global/1260', 7, 1), null);
    await first.end();
    assert.deepEqual(asked, []);

    const second = await session();
    assert.deepEqual(asked, ['base/5/1259 0 3', 'global/1260 7 1']);
    assert.deepEqual(await second.take('base/5/1259', 1, 2), pages('base/5/1259', 1, 2));
    assert.deepEqual(await second.take('global/1260', 7, 1), page('global/1260', 7));
    assert.equal(await second.take('global/1260', 7, 1), null, 'it is in a file by now');
    assert.equal(await second.take('base/5/1259', 0, 2), null, 'not all of it came');
    await second.end();
  });

  it('are fetched again on demand when they fail, and an invalid list is ignored', async () => {
    const first = await session();
    await first.take('base/5/1259', 0, 1);
    await first.end();
    assert.equal(await (await session('base/5/1259')).take('base/5/1259', 0, 1), null);

    const [observe] = await fs.readdir(temp.dir);
    for (const text of ['', '{}', '[null, ["x"], ["x", -1, 1], ["x", 0, 1e9]]']) {
      asked = [];
      await fs.writeFile(temp.path(observe!), text);
      await (await session()).end();
      assert.deepEqual(asked, [], text);
    }
  });

  it('are limited in number, and exclude a scan of a large table', async () => {
    const first = await session();
    await first.take('base/5/1259', 0, 1);
    for (let at = 0; at < 4096; at += 128) await first.take('base/5/50000', at, 128);
    await first.end();
    await session();
    const blocks = asked.reduce((sum, text) => sum + Number(text.split(' ')[2]), 0);
    assert.ok(blocks > 1 && blocks <= 512, `${blocks}`);
  });
});
