import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { ownDatabase } from './database.mjs';

const { db, close } = await ownDatabase();
after(close);

void test('deletes the seeded items, whose prices no other file has changed', async () => {
  assert.equal((await db.query('delete from item where price = 10')).rowCount, 1000);
});
