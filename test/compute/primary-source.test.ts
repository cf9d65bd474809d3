/**
 * The blocks that a primary prefetches for its first clients come from storage, and are dropped before they
 * could be stale.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import pino from 'pino';
import type { ReadRouter } from '../../src/compute/nodes/read-router.js';
import { PrimarySource } from '../../src/compute/pagein/primary-source.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { eventually } from '../helpers/cluster.js';
import { useDirectory } from '../helpers/fixture.js';

const CATALOG = 'base/5/1259';
const TABLE = 'base/5/16400';
const START = lsn(1000);
const LATER = lsn(2000);

describe('the blocks that a primary reads first', () => {
  const temp = useDirectory('for each test');
  let asked: string[];
  let sources: PrimarySource[];

  beforeEach(() => {
    [asked, sources] = [[], []];
  });
  afterEach(() => {
    for (const source of sources) source.close();
  });

  interface Run {
    relNumber: number;
    blkno: number;
    count: number;
    lsn: Lsn;
  }
  /** A block is filled with the thousands of the LSN that it was asked as of. */
  const start = (): PrimarySource => {
    const reader = {
      getPages: (_: string, { relNumber, blkno, count, lsn }: Run): Promise<Buffer> => {
        asked.push(`${relNumber} ${blkno} ${count}`);
        return Promise.resolve(Buffer.alloc(count * BLCKSZ, lsn / 1000));
      },
    };
    const source = new PrimarySource(
      reader as unknown as ReadRouter,
      START,
      () => Promise.resolve(),
      temp.dir,
      pino({ level: 'silent' }),
    );
    sources.push(source);
    return source;
  };
  const observe = async (): Promise<void> => {
    const source = start();
    for (const [file, block] of [
      [CATALOG, 0],
      [TABLE, 0],
      [CATALOG, 1],
      [CATALOG, 2],
    ] as const)
      await source.fetch(file, block, 1);
    source.moveTo(LATER);
    await eventually('they are noted', () => existsSync(temp.path('first-reads.json')));
    asked = [];
  };

  it('are prefetched with the first request, each once, if they belong to catalogs', async () => {
    await observe();
    const source = start();
    assert.deepEqual(asked, [], 'PostgreSQL does not run yet');
    assert.equal((await source.fetch(CATALOG, 0, 1))[0], 1);
    await eventually('the others are asked for', () => asked.length >= 2);
    assert.deepEqual(asked, ['1259 0 1', '1259 0 3']);
    await source.fetch(CATALOG, 1, 1);
    assert.equal(asked.length, 2);
    await source.fetch(CATALOG, 1, 1);
    assert.equal(asked.length, 3);
  });

  it('are requested again once changed blocks may be evicted', async () => {
    await observe();
    const source = start();
    await source.fetch(CATALOG, 0, 1);
    await eventually('the others are asked for', () => asked.length >= 2);
    source.moveTo(LATER);
    assert.equal((await source.fetch(CATALOG, 2, 1))[0], 2);
  });
});
