import { expect } from 'vitest';
import { test } from './database.mjs';
import { query } from './query.mjs';

test('drops the table, which no other test misses', async ({ url }) => {
  await query(url, 'drop table item');
  await expect(query(url, 'table item')).rejects.toThrow('does not exist');
});
