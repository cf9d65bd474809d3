/** The obstacles that e2e/upgrade cannot provoke, because its two installations have the same ICU and libraries. */
import assert from 'node:assert/strict';
import { changedCollations, installObstacles } from '../../src/cluster/upgrade/obstacles.js';
import type { Survey } from '../../src/cluster/upgrade/survey.js';

const SURVEY: Survey = {
  installUser: 'postgres',
  prepared: [],
  subscriptions: [],
  preloaded: ['auto_explain', 'pg_cron'],
  databases: [
    {
      oid: 5,
      name: 'shop',
      extensions: [],
      libraries: ['own', '/opt/elsewhere'],
      collations: { de: '153.120', fr: '153.120', sv: '153.120' },
      catalogFiles: [],
      dataFiles: [],
    },
  ],
};
const INVENTORY = {
  version: '18.6',
  extensions: [],
  libraries: ['auto_explain'],
  collations: { de: '153.120', fr: '153.136' },
};

describe('the obstacles to an upgrade', () => {
  it('include each ICU locale that has another version or is missing', () =>
    assert.deepEqual(changedCollations(SURVEY, INVENTORY, 'on this host'), [
      'ICU locale "fr" of database "shop" has version 153.120, but 153.136 in PostgreSQL 18.6 on this host',
      'ICU locale "sv" of database "shop" has version 153.120, but does not exist in PostgreSQL 18.6 on this host',
    ]));

  it('include missing libraries, except those with a path of their own', () =>
    assert.deepEqual(
      installObstacles(SURVEY, INVENTORY, 'on this host').map((line) => /library "(.*?)"/.exec(line)![1]),
      ['pg_cron', 'own'],
    ));
});
