/** The obstacles that e2e/upgrade cannot provoke, because its two installations have the same ICU and libraries. */
import assert from 'node:assert/strict';
import {
  changedCollations,
  collationCautions,
  installObstacles,
  nameObstacles,
} from '../../src/cluster/upgrade/obstacles.js';
import type { Survey } from '../../src/cluster/upgrade/survey.js';
import { decodeText } from '../../src/pgwire/text/text.js';

const SURVEY: Survey = {
  installUser: 'postgres',
  prepared: [],
  sessionSettings: [],
  subscriptions: [],
  preloaded: ['auto_explain', 'pg_cron'],
  leftOut: { settings: [], origins: [], originsMax: 10, tablespaces: [] },
  cautions: [],
  databases: [
    {
      oid: 5,
      name: 'shop',
      encoding: 'UTF8',
      extensions: [],
      libraries: ['own', '/opt/elsewhere'],
      collations: { de: '153.120', fr: '153.120', sv: '153.120' },
      icuIndexes: [
        { name: 'german', locale: 'de' },
        { name: 'french', locale: 'fr' },
      ],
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

  it('include a minor release that is older than the versions of the columns', () => {
    const survey = {
      ...SURVEY,
      preloaded: [],
      databases: [{ ...SURVEY.databases[0]!, libraries: [], hasColumnVersions: true }],
    };
    assert.match(
      installObstacles(survey, INVENTORY, 'on this host').join(),
      /^PostgreSQL 18\.6 .* install 18\.7 or later$/,
    );
    assert.deepEqual(installObstacles(survey, { ...INVENTORY, version: '18.10' }, 'on this host'), []);
  });

  it('come with the indexes that use those locales', () =>
    assert.deepEqual(
      collationCautions(SURVEY, [INVENTORY]).map(({ kind, database, objects }) => [kind, database, objects]),
      [['reindex', 'shop', ['french']]],
    ));

  it('include the names of databases that pg_upgrade would convert, or find invalid', () => {
    const isRefused = (name: string, encoding: string, template: string): boolean => {
      const [shop] = SURVEY.databases;
      const databases = [
        { ...shop!, name, encoding },
        { ...shop!, name: 'template1', encoding: template },
      ];
      return nameObstacles({ ...SURVEY, databases }).length > 0;
    };
    const latin = decodeText(Buffer.from('bücher', 'latin1'));
    assert.ok(isRefused(latin, 'UTF8', 'UTF8') && isRefused(latin, 'LATIN1', 'UTF8'));
    assert.ok(!isRefused(latin, 'LATIN1', 'LATIN1') && !isRefused('bücher', 'UTF8', 'UTF8'));
    assert.ok(!isRefused('shop', 'LATIN1', 'UTF8'));
  });

  it('include missing libraries, except those with a path of their own', () =>
    assert.deepEqual(
      installObstacles(SURVEY, INVENTORY, 'on this host').map((line) => /library "(.*?)"/.exec(line)![1]),
      ['pg_cron', 'own'],
    ));
});
