// Tests an application for Neon's driver and Drizzle, with a branch for each test:
//   npm install @neondatabase/serverless drizzle-orm; node examples/serverless/bank.test.mjs
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { neon, neonConfig } from '@neondatabase/serverless';
import { drizzle } from 'drizzle-orm/neon-http';
import { migrate } from 'drizzle-orm/neon-http/migrator';
import { createCluster } from 'openaurora';
import { openBank } from './app.mjs';

const cluster = await createCluster({ storageNodes: 1 });
Object.assign(neonConfig, (await cluster.startGateway()).neonConfig);
const seed = await cluster.createBranch();
await migrate(drizzle(neon(seed.url)), { migrationsFolder: `${import.meta.dirname}/drizzle` });
after(() => cluster.close());

async function ownBank(t) {
  const branch = await cluster.createBranch({ parent: seed.name });
  t.after(() => branch.close());
  return openBank(branch.url);
}

void test('transfers what an account has, and nothing of a larger amount', async (t) => {
  const bank = await ownBank(t);
  await bank.transfer('checking', 'savings', 30);
  await assert.rejects(bank.transfer('checking', 'savings', 71), { code: '23514' });
  assert.deepEqual(await bank.accounts(), [
    { name: 'checking', balance: 70 },
    { name: 'savings', balance: 30 },
  ]);
});

void test('closes an account, and sees no transfer of another test', async (t) => {
  const bank = await ownBank(t);
  await bank.close('savings');
  assert.deepEqual(await bank.accounts(), [{ name: 'checking', balance: 100 }]);
});
