// A node's identity: promises need no new space on the disk, each start writes all of it again, and one that
// an earlier release made is migrated, completely or not at all.
import assert from 'node:assert/strict';
import { rmSync, statSync } from 'node:fs';
import { openSqlite } from '../../src/base/sqlite.js';
import { lsn } from '../../src/engine/lsn.js';
import { WHOLE } from '../../src/engine/repair/condition.js';
import { IDENTITY_FILE, Identity } from '../../src/storage/identity.js';
import { useDirectory } from '../helpers/fixture.js';

const NODE = { nodeId: 'node-1', volumeId: 'volume-1' };

describe('Identity', () => {
  const scratch = useDirectory('for each test');

  it('has a journal with space for every page from its start on', () => {
    Identity.create(scratch.dir, { ...NODE, importLsn: lsn(5000) }, false);
    const first = Identity.open(scratch.dir, NODE)!;
    // A record as long as a volume of many members and disk generations makes it: several pages.
    const record = { ...first.record(), promisedTo: 'w'.repeat(30_000) };
    first.save(record, lsn(6000));
    first.close();
    rmSync(scratch.path(`${IDENTITY_FILE}-journal`));
    const again = Identity.open(scratch.dir, NODE)!;
    assert.deepEqual(again.record(), record);
    const room = (): number => statSync(scratch.path(`${IDENTITY_FILE}-journal`)).size;
    const atStart = room();
    for (const letter of ['v', 'u', 't']) {
      again.save({ ...record, promisedTo: letter.repeat(30_000) }, lsn(7000));
      assert.equal(room(), atStart);
    }
    again.close();
  });

  /** As releases wrote it that knew of no document about the members. */
  const FORMAT_1 = {
    birth: '{"nodeId":"node-1","volumeId":"volume-1","importLsn":5000}',
    commitLsn: '7000',
    formatVersion: '1',
    generation: '3',
    record: '{"promisedEpoch":4,"promisedTo":"w","amnesia":false,"floor":{"epoch":4,"scl":6000}}',
    sharedLsn: '6500',
  };

  describe('of an earlier release', () => {
    const temp = useDirectory('for each test');

    const inFile = <T>(work: (db: ReturnType<typeof openSqlite>) => T): T => {
      const db = openSqlite(temp.path(IDENTITY_FILE));
      try {
        return work(db);
      } finally {
        db.close();
      }
    };
    const rows = (): unknown =>
      inFile((db) =>
        Object.fromEntries(db.prepare<[], [string, string]>('SELECT * FROM identity').raw().all()),
      );
    const store = (more: Record<string, string> = {}): void =>
      inFile((db) => {
        db.exec('DROP TABLE IF EXISTS identity');
        db.exec('CREATE TABLE identity (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID');
        for (const row of Object.entries({ ...FORMAT_1, ...more }))
          db.prepare('INSERT INTO identity VALUES (?, ?)').run(row);
      });
    const opened = <T>(read: (identity: Identity) => T): T => {
      const identity = Identity.open(temp.dir, NODE)!;
      try {
        return read(identity);
      } finally {
        identity.close();
      }
    };

    it('keeps its promises, is due for a scrub, and takes a document and branches', () => {
      store();
      assert.equal(
        opened(({ document }) => document.load()),
        null,
      );
      const scrub = '{"atMs":0,"comparedLsn":0}';
      assert.deepEqual(rows(), { ...FORMAT_1, generation: '4', formatVersion: '7', scrub });
      const ballot = { number: 1, by: 'host' };
      const part = {
        life: 0,
        promised: ballot,
        accepted: { ballot, value: { version: 1, text: '{}', changes: ['a'] } },
      };
      const configuration = { generation: 1, members: [], writeQuorum: 1, readQuorum: 1 };
      const condition = { ...WHOLE, pages: 'lacking' } as const;
      const branch = {
        volumeId: 'b',
        parentId: 'volume-1',
        at: lsn(6000),
        configuration,
        shares: true,
        droppedMs: 0,
        state: 'ready',
        condition,
      } as const;
      opened(({ document, branches }) => {
        document.save(part);
        branches.save(branch);
      });
      assert.deepEqual(
        opened(({ document, branches }) => [document.load(), branches.load()]),
        [part, [branch]],
      );
      opened(({ branches }) => branches.remove('b'));
      assert.deepEqual(
        opened(({ branches }) => branches.load()),
        [],
      );
    });

    it('still knows whether it has a WAL directory, also at its second start', () => {
      const cases = [
        [{ formatVersion: '3' }, false],
        [{ formatVersion: '4' }, true],
        [{ formatVersion: '6' }, false],
        [{ formatVersion: '6', walDirectory: 'true' }, true],
      ] as const;
      for (const [more, expected] of cases) {
        store(more);
        for (const start of [1, 2])
          assert.equal(
            opened(({ hasWalDirectory }) => hasWalDirectory),
            expected,
            `${more.formatVersion}, start ${start}`,
          );
      }
    });

    it("takes a branch's condition from the two flags that all releases wrote", () => {
      const lost = { ...WHOLE, log: 'incomplete', pages: 'lacking', vote: 'lost' };
      const stored = [
        { inRepair: false },
        { inRepair: true },
        { inRepair: true, lacksVote: true, condition: lost },
        { inRepair: false, condition: lost },
      ];
      store(Object.fromEntries(stored.map((row, i) => [`branch ${i}`, JSON.stringify(row)])));
      assert.deepEqual(
        opened(({ branches }) => branches.load()),
        [
          {},
          { condition: { ...WHOLE, pages: 'lacking' } },
          { condition: lost },
          { condition: { ...WHOLE, log: 'incomplete' } },
        ],
      );
    });

    it('stays as it was if any write of its migration fails, and is migrated by the next start', () => {
      for (const key of ['walDirectory', 'scrub', 'branch b', 'formatVersion', 'generation']) {
        store({ formatVersion: '4', 'branch b': '{"inRepair":true}' });
        const before = rows();
        const fail = `BEFORE INSERT ON identity WHEN new.key = '${key}' BEGIN SELECT raise(FAIL, 'planted'); END`;
        inFile((db) => db.exec(`CREATE TRIGGER fault ${fail}`));
        assert.throws(() => Identity.open(temp.dir, NODE), /planted/, key);
        assert.deepEqual(rows(), before, key);
        inFile((db) => db.exec('DROP TRIGGER fault'));
        assert.deepEqual(
          opened(({ hasWalDirectory, branches }) => [hasWalDirectory, branches.load()]),
          [true, [{ condition: { ...WHOLE, pages: 'lacking' } }]],
        );
      }
    });

    it('is told from one of a later release, which is refused and left alone', () => {
      store({ formatVersion: '8' });
      assert.throws(() => Identity.open(temp.dir, NODE), {
        code: 'NODE_FORMAT',
        message: /format 8, .* up to 7$/,
      });
      assert.deepEqual(rows(), { ...FORMAT_1, formatVersion: '8' });
    });
  });
});
