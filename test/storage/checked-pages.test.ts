// A fill's choice among holders that fail, or differ.
import assert from 'node:assert/strict';
import { DbError, isDbError } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import type { FillStep } from '../../src/engine/pages/upkeep/fill.js';
import { imageCrc, type ScrubRun } from '../../src/engine/pages/upkeep/scrub.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { fetchChecked, type Sources } from '../../src/storage/node/placement/checked-pages.js';

const AT = lsn(100);
const STEP: FillStep = {
  kind: 'pages',
  rel: { spcOid: 1, dbOid: 2, relNumber: 3, fork: 0, nblocks: 4 },
  group: 0,
  first: 0,
  count: 4,
  lsn: AT,
  next: { round: 0, fork: 0, blkno: 4 },
};

/** `pages`: the letter that each page is filled with; '0': never written; '!': unreadable. Null: no answer. */
function clientOf(pages: string | null): StorageClient {
  const run = (first: number, count: number): { blkno: number; letter: string }[] => {
    if (pages === null) throw new DbError('NET_TIMEOUT', 'no answer');
    return [...pages].map((letter, blkno) => ({ blkno, letter })).slice(first, first + count);
  };
  const imageOf = (letter: string): Buffer => Buffer.alloc(letter === '0' ? 0 : BLCKSZ, letter);
  const client: Pick<StorageClient, 'basePages' | 'pageDigests'> = {
    basePages: async ({ blkno: first, count }) => {
      const written = run(first, count).filter(({ letter }) => letter !== '0');
      if (written.some(({ letter }) => letter === '!')) throw new DbError('PAGE_STORE_DAMAGED', 'unreadable');
      return written.map(({ blkno, letter }) => ({ blkno, version: AT, image: imageOf(letter) }));
    },
    pageDigests: async ({ first, count }: ScrubRun) => ({
      crcs: Uint32Array.from(run(first, count), ({ letter }) => imageCrc(imageOf(letter))),
      unreadable: new Set(run(first, count).flatMap(({ blkno, letter }) => (letter === '!' ? [blkno] : []))),
    }),
  };
  return client as StorageClient;
}

async function copied(holders: (string | null)[], givenUp: number[] = []): Promise<string> {
  const sources: Sources = {
    holdersOf: () =>
      holders.map((_, i) => ({ id: String(i), isSound: true, appliedLsn: AT, keptFrom: new Map() })),
    isLost: ({ id }) => givenUp.includes(Number(id)),
    ask: ({ id }, request) => request(clientOf(holders[Number(id)]!)),
  };
  const letters = [...'0000'];
  for (const { blkno, image } of await fetchChecked(sources, STEP, [], () => undefined))
    letters[blkno] = image.toString('latin1', 0, 1);
  return letters.join('');
}

const code = (expected: string) => (err: unknown) => isDbError(err, expected);

describe('storage: the pages of a fill', () => {
  it("are the majority's, even if each holder has a wrong one", async () => {
    assert.equal(await copied(['xb0d', 'ax0d', 'ab0x']), 'ab0d');
    assert.equal(await copied(['0bxd', 'ab0d', 'ab0d']), 'ab0d');
  });

  it('are not stored without a majority', async () => {
    await assert.rejects(copied(['abcd', 'abcx']), code('FILL_DISPUTED'));
    await assert.rejects(copied(['abcd', 'abcx', 'abcy']), code('FILL_DISPUTED'));
    await assert.rejects(copied(['abcx', 'abcd', null]), code('FILL_DISPUTED'));
  });

  it('come from whichever holder can read them', async () => {
    assert.equal(await copied([null, 'abcd', 'abcd']), 'abcd');
    assert.equal(await copied(['!bc!', 'a!cd']), 'abcd');
    await assert.rejects(copied(['!bcd', '!bcd']), code('PAGE_STORE_DAMAGED'));
    await assert.rejects(copied([]), code('FILL_NO_SOURCE'));
  });

  it('stay unchecked only if there is no second holder, or it has long been silent', async () => {
    assert.equal(await copied(['abcd']), 'abcd');
    await assert.rejects(copied(['abcd', null]), code('NET_TIMEOUT'));
    assert.equal(await copied(['abcd', null], [1]), 'abcd');
  });
});
