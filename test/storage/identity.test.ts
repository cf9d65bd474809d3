// A node's identity: promises need no new space on the disk, each start writes all of it again, and one that
// an earlier release made opens as it is, and is marked when the node first promises something about the
// document.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { openSqlite } from '../../src/engine/sqlite.js';
import { lsn } from '../../src/engine/lsn.js';
import { IDENTITY_FILE, Identity } from '../../src/storage/identity.js';

const NODE = { nodeId: 'node-1', volumeId: 'volume-1' };

describe('Identity', () => {
  it('has a journal with space for every page from its start on', () => {
    const dir = mkdtempSync(path.join(os.tmpdir(), 'identity-test-'));
    try {
      Identity.create(dir, { ...NODE, importLsn: lsn(5000) }, false);
      const first = Identity.open(dir, NODE)!;
      // A record as long as a volume of many members and disk generations makes it: several pages.
      const record = { ...first.record(), promisedTo: 'w'.repeat(30_000) };
      first.save(record, lsn(6000));
      first.close();
      rmSync(path.join(dir, `${IDENTITY_FILE}-journal`));
      const again = Identity.open(dir, NODE)!;
      assert.deepEqual(again.record(), record);
      const room = (): number => statSync(path.join(dir, `${IDENTITY_FILE}-journal`)).size;
      const atStart = room();
      for (const letter of ['v', 'u', 't']) {
        again.save({ ...record, promisedTo: letter.repeat(30_000) }, lsn(7000));
        assert.equal(room(), atStart);
      }
      again.close();
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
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

  it('of format 1 opens, and has format 2 from the first promise about the document on', () => {
    const dir = mkdtempSync(path.join(os.tmpdir(), 'identity-test-'));
    const file = path.join(dir, IDENTITY_FILE);
    const rows = (): Record<string, string> => {
      const db = openSqlite(file);
      const all = db.prepare('SELECT key, value FROM identity').all() as { key: string; value: string }[];
      db.close();
      return Object.fromEntries(all.map(({ key, value }) => [key, value]));
    };
    try {
      const db = openSqlite(file);
      db.exec('CREATE TABLE identity (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID');
      for (const row of Object.entries(FORMAT_1)) db.prepare('INSERT INTO identity VALUES (?, ?)').run(row);
      db.close();
      const old = Identity.open(dir, NODE)!;
      assert.equal(old.document.load(), null);
      old.save(old.record(), old.commitLsn);
      old.close();
      assert.deepEqual(rows(), { ...FORMAT_1, generation: '4' });

      const ballot = { number: 1, by: 'host' };
      const part = {
        life: 0,
        promised: ballot,
        accepted: { ballot, value: { version: 1, text: '{}', changes: ['a'] } },
      };
      const first = Identity.open(dir, NODE)!;
      first.document.save({ life: 0, promised: null, accepted: null });
      assert.equal(rows()['formatVersion'], '1');
      first.document.save(part);
      first.close();
      assert.equal(rows()['formatVersion'], '2');
      const again = Identity.open(dir, NODE)!;
      assert.deepEqual(again.document.load(), part);
      again.close();

      // Older releases are kept away for as long as there are branches.
      const branching = Identity.open(dir, NODE)!;
      const configuration = { generation: 1, members: [], writeQuorum: 1, readQuorum: 1 };
      const branch = {
        volumeId: 'b',
        parentId: 'volume-1',
        at: lsn(6000),
        configuration,
        shares: true,
        droppedMs: 0,
      };
      branching.branches.save({ ...branch, state: 'making' });
      assert.equal(rows()['formatVersion'], '3');
      branching.document.save(part);
      assert.equal(rows()['formatVersion'], '3');
      branching.branches.save({ ...branch, state: 'dropped', droppedMs: 1 });
      assert.equal(rows()['formatVersion'], '2');
      assert.deepEqual(branching.branches.load(), [{ ...branch, state: 'dropped', droppedMs: 1 }]);
      branching.branches.remove('b');
      assert.deepEqual(branching.branches.load(), []);
      branching.markModes();
      branching.branches.save({ ...branch, state: 'dropped', droppedMs: 1 });
      assert.equal(rows()['formatVersion'], '6');
      branching.close();

      const later = openSqlite(file);
      later.exec(`UPDATE identity SET value = '7' WHERE key = 'formatVersion'`);
      later.close();
      assert.throws(() => Identity.open(dir, NODE), { code: 'NODE_FORMAT' });
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  });
});
