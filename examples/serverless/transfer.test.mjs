import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openBank } from './app.mjs';
import { ownDatabase } from './database.mjs';

const bank = openBank(await ownDatabase());

void test('transfers what an account has, and nothing of a larger amount', async () => {
  await bank.transfer('checking', 'savings', 30);
  await assert.rejects(bank.transfer('checking', 'savings', 71), { code: '23514' });
  assert.deepEqual(await bank.accounts(), [
    { name: 'checking', balance: 70 },
    { name: 'savings', balance: 30 },
  ]);
});
