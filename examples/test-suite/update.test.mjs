import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { ownDatabase } from './database.mjs';

const { db, close } = await ownDatabase();
after(close);

void test('doubles the prices of the seeded items, which no other file has deleted', async () => {
  assert.equal((await db.query('update item set price = 2 * price')).rowCount, 1000);
});
