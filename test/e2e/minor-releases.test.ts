/** Data whose composite types have versions is not written by a minor release that knows none. */
import assert from 'node:assert/strict';
import { surveyDirectory, surveyServer } from '../../src/cluster/create/import-survey.js';
import { TYPE_VERSIONS_FILE } from '../../src/compute/files/volume-files.js';
import { firstWithVersions } from '../../src/postgres/type-versions.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../src/engine/pages/effects/files.js';
import { loadFileSecret } from '../../src/net/security/secret.js';
import { TestCluster } from '../helpers/cluster.js';
import { testPostgres } from '../helpers/major.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';

/** What a later release does by itself. */
const VERSIONS = `update pg_attribute set attoptions = '{pg_attver=1}' where attrelid >= 16384 and attnum > 0 and attoptions is null`;
const TYPES = `create type address as (street text); create table plain (id int); create view shown as select null::address; ${VERSIONS}`;
const COLUMNS = `create domain addresses as address[]; create type span as range (subtype = address);
  create table customer (id int, homes addresses, between_ span_multirange, whole plain)`;
const NAMED =
  /composite types of postgres\.public\.customer\.between_, postgres\.public\.customer\.homes, postgres\.public\.customer\.whole come/;

describe('an earlier minor release of PostgreSQL', function () {
  this.timeout(240_000);

  it('is one before 17.12 or 18.7', () =>
    assert.deepEqual(['17.11', '17.12', '18.6', '18.10', '18beta1', '19.0'].map(firstWithVersions), [
      '17.12',
      null,
      '18.7',
      null,
      '18.7',
      null,
    ]));

  it('does not import or follow a server that stores values of types with versions', async () => {
    const server = await startPlainPostgres();
    const obstacles = async (minor: number): Promise<string[]> => {
      const version = server.install.version.replace(/\.\d+/, `.${minor}`);
      const find = (): Promise<typeof server.install> => Promise.resolve({ ...server.install, version });
      await server.sql('checkpoint');
      const surveys = [await surveyDirectory(server.dataDir, find), await surveyServer(server.client, find)];
      return surveys.map((survey) => survey.obstacles.join());
    };
    try {
      await server.sql(TYPES);
      assert.deepEqual(await obstacles(6), ['', '']);
      await server.sql(COLUMNS);
      for (const text of await obstacles(6)) assert.match(text, NAMED);
      assert.deepEqual(await obstacles(12), ['', '']);
    } finally {
      await server.destroy();
    }
  });

  it('starts no primary on such data, whereas a later one does', async () => {
    const isEarlier = firstWithVersions((await testPostgres()).version) !== null;
    const cluster = await TestCluster.start({ storageNodes: 1 });
    const restart = (): Promise<void> => cluster.stopPrimary().then(() => cluster.startPrimary({}));
    try {
      const secret = loadFileSecret(cluster.layout.secret);
      const mark = encodeFileMessage(secret, TYPE_VERSIONS_FILE, Buffer.from('18.7\n')).toString('hex');
      await cluster.sql(
        `${TYPES}; select pg_logical_emit_message(false, '${FILE_MESSAGE_PREFIX}', '\\x${mark}'::bytea)`,
      );
      await restart();
      await cluster.sql(COLUMNS);
      if (isEarlier) await assert.rejects(restart(), NAMED);
      else await restart();
    } finally {
      await cluster.destroy();
    }
  });
});
