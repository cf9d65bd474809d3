// Vitest's test(), with the fixture "url": the URL of a copy of the template that only this test uses.
import { randomUUID } from 'node:crypto';
import { inject, test as base } from 'vitest';
import { query } from './query.mjs';

export const test = base.extend({
  // oxlint-disable-next-line no-empty-pattern -- Vitest reads the fixtures that this one needs from the pattern
  url: async ({}, use) => {
    const name = `test_${randomUUID()}`;
    await query(inject('url'), `create database "${name}" template seed`);
    await use(new URL(name, inject('url')).href);
    await query(inject('url'), `drop database "${name}" with (force)`);
  },
});
