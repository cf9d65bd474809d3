import { expect } from 'vitest';
import { test } from './database.mjs';
import { query } from './query.mjs';

for (const name of ['first', 'second', 'third'])
  test.concurrent(`the ${name} test deletes all items`, async ({ url }) => {
    expect((await query(url, 'delete from item')).rowCount).toBe(1000);
  });
