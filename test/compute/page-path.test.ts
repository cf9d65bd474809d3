/**
 * Conversion between paths in a data directory and page keys. Anything that is not a page file is refused.
 */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { parseDataPath } from '../../src/compute/pagein/page-path.js';
import { isDbError } from '../../src/base/errors.js';
import { SLRU_PAGES_PER_SEGMENT, type SlruName } from '../../src/engine/page/slru.js';
import { databaseDir, relationPath } from '../../src/engine/wal/relation-path.js';
import { TEST_MAJOR } from '../helpers/major.js';
import { MAJORS } from '../../src/engine/majors.js';
import { slruSegmentPath } from '../../src/engine/page/slru.js';

describe('the conversion of page paths', () => {
  it('uses the same names as PostgreSQL', () => {
    const rel = (path: string): unknown => {
      const { kind, ...rest } = parseDataPath(path) as ReturnType<typeof parseDataPath> & {
        kind: 'relation';
      };
      return { kind, ...rest.rel, fork: rest.fork, firstBlock: rest.firstBlock };
    };
    const base = { kind: 'relation', spcOid: 1663, dbOid: 5, relNumber: 1259, fork: 0, firstBlock: 0 };
    assert.deepEqual(rel('base/5/1259'), base);
    assert.deepEqual(rel('base/5/1259_fsm'), { ...base, fork: 1 });
    assert.deepEqual(rel('base/5/1259_vm.2'), { ...base, fork: 2, firstBlock: 2 * 131072 });
    assert.deepEqual(rel('base/5/1259_init'), { ...base, fork: 3 });
    assert.deepEqual(rel('global/1260.1'), {
      ...base,
      spcOid: 1664,
      dbOid: 0,
      relNumber: 1260,
      firstBlock: 131072,
    });
    assert.deepEqual(rel('pg_tblspc/16384/PG_18_202506291/5/7'), { ...base, spcOid: 16384, relNumber: 7 });
    assert.deepEqual(parseDataPath('pg_xact/000A'), { kind: 'slru', slru: 'xact', firstBlock: 320 });
    assert.deepEqual(parseDataPath('pg_multixact/members/14078'), {
      kind: 'slru',
      slru: 'multixact_members',
      firstBlock: 0x14078 * 32,
    });
  });

  it('round-trips', async () => {
    const oid = fc.integer({ min: 1, max: 0xffffffff });
    await fc.assert(
      fc.property(fc.constantFrom(1663, 1664, 16500), oid, oid, fc.nat(3), (spcOid, db, relNumber, fork) => {
        const rel = { spcOid, dbOid: spcOid === 1664 ? 0 : db, relNumber };
        const parsed = parseDataPath(relationPath(rel, fork, TEST_MAJOR));
        assert.deepEqual(parsed, { kind: 'relation', rel, fork, firstBlock: 0 });
        assert.ok(
          relationPath(rel, fork, TEST_MAJOR).startsWith(`${databaseDir(spcOid, rel.dbOid, TEST_MAJOR)}/`),
        );
      }),
    );
    const slrus: SlruName[] = ['xact', 'multixact_offsets', 'multixact_members', 'commit_ts'];
    await fc.assert(
      fc.property(fc.constantFrom(...slrus), fc.nat(0xffff_ff), (slru, pageno) => {
        const firstBlock = pageno - (pageno % SLRU_PAGES_PER_SEGMENT);
        for (const major of MAJORS)
          assert.deepEqual(parseDataPath(slruSegmentPath(slru, pageno, major)), {
            kind: 'slru',
            slru,
            firstBlock,
          });
      }),
    );
  });

  it('refuses everything else', () => {
    const others = [
      '',
      'PG_VERSION',
      'base/5/PG_VERSION',
      'base/5/t3_1259',
      'base/5/pg_filenode.map',
      'global/pg_control',
      'base/5/../5/1',
      '/base/5/1',
      'base/5/1259_xyz',
      'base/5/1259.',
      'base/5/1259 ',
      'pg_wal/000000010000000000000001',
      'pg_subtrans/0000',
      'pg_xact/000a',
      'pg_xact/0',
      'pg_tblspc/1/PG_17_1/5/7',
      'pg_notify/0000',
      'base/5/1\n',
    ];
    for (const path of others)
      assert.throws(
        () => parseDataPath(path),
        (err) => isDbError(err, 'COMPUTE_BAD_PATH'),
        JSON.stringify(path),
      );
  });
});
