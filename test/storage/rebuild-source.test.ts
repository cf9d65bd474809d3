// What a rebuild asks of damaged peers, and when damaged pages that were set aside are wanted again.
import assert from 'node:assert/strict';
import { pino } from 'pino';
import { DbError } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import type { RebuildStep } from '../../src/engine/pages/upkeep/rebuild.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import type { Peers } from '../../src/storage/volume/members/peers.js';
import { RebuildSource } from '../../src/storage/volume/repair/rebuild-source.js';

interface Said {
  applied?: number;
  /** Its own pages are damaged. */
  damaged?: boolean;
  /** Its answer to a request for these pages. */
  pages?: (blknos: number[]) => unknown[];
}

/** The source of node 2, whose peers say this of themselves. */
function source(peers: Record<string, Said>, nothingToLose = true): RebuildSource {
  const all = Object.entries(peers).map(([id, { applied = 1000, damaged = false, pages }]) => ({
    id,
    client: {
      renewLease: async () => ({ ttlMs: 1000 }),
      basePages: async ({ blkno, count }: { blkno: number; count: number }) =>
        pages!(Array.from({ length: count }, (_, i) => blkno + i)),
    },
    lastError: null,
    status: {
      voter: true,
      state: 'running',
      damaged: [],
      appliedLsn: applied,
      commitLsn: 1000,
      rebuild: damaged ? { cause: 'a checksum' } : null,
      ingestError: null,
    } as unknown as NodeStatus,
  }));
  return new RebuildSource(
    () => ({ all, connected: all }) as unknown as Peers,
    { nodeId: '2', nothingToLose: () => nothingToLose, groups: () => [0] },
    pino({ level: 'silent' }),
  );
}

describe('a run of pages that only damaged peers hold', () => {
  const fail = (code: 'PAGE_NOT_HERE' | 'PAGE_STORE_DAMAGED' | 'PAGE_GONE_BY_GC'): never => {
    throw new DbError(code, code);
  };
  const holder = (parity: number, otherwise: 'PAGE_NOT_HERE' | 'PAGE_STORE_DAMAGED'): Said => ({
    damaged: true,
    pages: (blknos) => (blknos.every((blkno) => blkno % 2 === parity) ? blknos : fail(otherwise)),
  });
  const rebuiltLater: Said = { pages: () => fail('PAGE_GONE_BY_GC') };
  const step = { kind: 'rel', rel: {}, first: 0, count: 5 } as unknown as RebuildStep;

  for (const code of ['PAGE_NOT_HERE', 'PAGE_STORE_DAMAGED'] as const)
    it(`is put together after ${code}, although a healthy peer has no such history`, async () => {
      const peers = source({ 1: holder(0, code), 3: holder(1, code), 4: rebuiltLater });
      assert.deepEqual(await peers.fetch(step, lsn(1000)), [0, 1, 2, 3, 4]);
    });

  it('is gone if one of its pages is', async () => {
    const peers = source({ 1: holder(0, 'PAGE_NOT_HERE'), 4: rebuiltLater });
    assert.equal(await peers.fetch(step, lsn(1000)), null);
  });
});

describe('a rebuild that meets a page which no peer can read', () => {
  it('begins again at the LSN of a damaged peer that stays behind', () => {
    const peers = source({ 1: { damaged: true }, 3: { damaged: true, applied: 500 } });
    assert.equal(peers.stuckBefore(lsn(1000)), null, 'one look does not show that it stays there');
    assert.equal(peers.stuckBefore(lsn(1000)), '3');
    assert.equal(peers.stuckBefore(lsn(500)), null);
  });

  it('waits for a sound peer that is behind', () => {
    const peers = source({ 1: { damaged: true }, 3: { applied: 500 } });
    assert.deepEqual([peers.stuckBefore(lsn(1000)), peers.stuckBefore(lsn(1000))], [null, null]);
  });
});

describe('pages that were set aside', () => {
  const wanted = (peers: Record<string, Said>, unreadable = true): boolean =>
    source(peers).needsWhatIsAside(unreadable);

  it('stay aside while a peer seems whole: a failed read will show if it is not', () => {
    assert.equal(wanted({ 1: { damaged: true }, 3: {} }), false);
    assert.equal(wanted({ 1: {}, 3: {} }), false);
  });

  it('are taken back when no node has pages', () => {
    assert.equal(wanted({ 1: { applied: 0 }, 3: { applied: 0 } }, false), true);
    assert.equal(wanted({ 1: { applied: 0 }, 3: {} }, false), false);
  });

  it('are taken back when a page can be read nowhere and another node has set its own aside', () => {
    assert.equal(wanted({ 1: { applied: 0 }, 3: {} }), true);
  });

  it('are taken back when a page can be read nowhere and no peer is whole: one that is behind may have it', () => {
    assert.equal(wanted({ 1: { damaged: true, applied: 500 }, 3: { damaged: true } }), true);
    assert.equal(wanted({ 1: { damaged: true, applied: 500 }, 3: { damaged: true } }, false), false);
  });
});
