/** The pure parts of creating a branch: its name, its label and its URL. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import pg from 'pg';
import { MAIN_ID } from '../../src/api/project/objects.js';
import { assertBranchName, splitAtMoment, withSuffix } from '../../src/cluster/branches/registry/names.js';
import { labelOf } from '../../src/cluster/branches/registry/registry.js';
import { urlsOf } from '../../src/cluster/branches/url.js';

describe('the name of a branch', () => {
  it('may be any that Git allows, or that earlier releases allowed', () => {
    const ofGit = [
      'feature/x#1',
      'größe/修正🙂',
      `it's"$(x)";--`,
      'deps/@types/pg-8.1',
      'a-',
      'é'.repeat(127),
    ];
    for (const name of [...ofGit, 'HEAD', 'a.lock', 'a/.b', 'x'.repeat(255)]) assertBranchName(name);
  });

  it('is refused otherwise', () => {
    const shapes = ['', '@', '-a', '.a', '/a', 'a/', 'a.', 'a..b', 'a//b', 'a@{1}', 'é'.repeat(128)];
    const characters = [...' ~^:?*[\\\n\0\x7f\x9b\ud800'].map((one) => `a${one}b`);
    for (const name of [...shapes, ...characters])
      assert.throws(() => assertBranchName(name), { code: 'USAGE_BRANCH_NAME' }, JSON.stringify(name));
  });

  it('is not one by which clients reach main or another branch', () => {
    const label = labelOf({ id: randomUUID() });
    for (const name of ['Main', 'MAIN', 'ep-main', 'EP-Main', 'main@0/1A', MAIN_ID, label, `${label}-pooler`])
      assert.throws(() => assertBranchName(name), { code: 'USAGE_BRANCH_NAME', message: /reserved/ }, name);
    for (const name of ['main2', 'fix/Main', 'ep-12', 'domain@x']) assertBranchName(name);
  });

  it('is cut between characters to make room for a suffix', () => {
    assert.equal(withSuffix('dev', '_old'), 'dev_old');
    assert.equal(withSuffix('🙂'.repeat(63), '_old'), `${'🙂'.repeat(62)}_old`);
  });

  it('is told from a moment that follows it', () => {
    const split = (text: string): unknown[] =>
      Object.values(splitAtMoment(text, (name) => ['main', 'deps/@types', 'main@now'].includes(name)));
    assert.deepEqual(split('main@0/1A'), ['main', '0/1A']);
    assert.deepEqual(split('deps/@types'), ['deps/@types', null]);
    assert.deepEqual(split('deps/@types@now'), ['deps/@types', 'now']);
    assert.deepEqual(split('main@now'), ['main@now', null]);
    assert.deepEqual(split('^self@now'), ['^self', 'now']);
    assert.deepEqual(split('deps/@missing'), ['deps/@missing', null]);
    assert.deepEqual(split('missing@1 hour ago'), ['missing', '1 hour ago']);
  });

  it('has no part in its label', () => {
    assert.equal(labelOf({ id: '0a1b2c3d-4e5f-4000-8000-000000000000' }), 'ep-0a1b2c3d-4e5f');
    assert.equal(labelOf({ id: 'main' }), 'ep-main');
  });
});

describe('the URL of a branch', () => {
  const connection = { host: 'db', port: 5433, role: 'a@b', password: `p:/?#&+ '%é`, database: 'my shop' };

  it('gives a driver each part as it is', () => {
    const { host, port, user, password, database } = new pg.Client(urlsOf(connection).url);
    assert.deepEqual({ host, port, role: user, password, database }, connection);
    const { searchParams } = new URL(urlsOf(connection, 'ep-main').jdbcUrl.slice('jdbc:'.length));
    assert.deepEqual([...searchParams.values()], ['a@b', connection.password, 'endpoint=ep-main']);
  });

  it('names a database with reserved characters to pg, and never another database', () => {
    const urlOf = (database: string): string => urlsOf({ ...connection, database }).url;
    for (const database of ['a=b', 'a$b;c', 'a/b', '@:&+,', '%2F', `é '"\\`])
      assert.equal(new pg.Client(urlOf(database)).database, database);
    for (const database of ['a=b/c', 'a/../b', './a', '/a', 'a?b#c'])
      assert.equal(decodeURIComponent(new URL(urlOf(database)).pathname), `/${database}`);
    assert.match(urlsOf({ ...connection, database: 'a+b/c' }).jdbcUrl, /:5433\/a%2Bb%2Fc\?/);
  });

  it('has no password unless the branch has its own', () => {
    assert.deepEqual(urlsOf({ host: '::1', port: 1, role: 'me', password: null, database: 'd' }), {
      url: 'postgresql://me@[::1]:1/d',
      jdbcUrl: 'jdbc:postgresql://[::1]:1/d?user=me',
    });
  });
});
