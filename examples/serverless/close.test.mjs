import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openBank } from './app.mjs';
import { ownDatabase } from './database.mjs';

const bank = openBank(await ownDatabase());

void test('closes an account, and sees no transfer of another file', async () => {
  await bank.close('savings');
  assert.deepEqual(await bank.accounts(), [{ name: 'checking', balance: 100 }]);
});
