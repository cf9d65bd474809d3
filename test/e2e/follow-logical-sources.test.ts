/** Logical following of a source that is pooled, limited, restarted, restored, promoted or replaced. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { int32 } from '../../src/pgwire/frames.js';
import { eventually } from '../helpers/cluster.js';
import { watchGuards } from '../helpers/guards.js';
import { Followed } from '../logical/followed.js';
import { DATABASE, env, startManagedSource } from '../logical/source.js';
import { printOnFailure } from '../helpers/fixture.js';

const SCHEMA = 'create table orders (id int primary key, note text); create table idle (id int primary key)';

describe('the source of logical following', function () {
  const assertReached = watchGuards();
  this.timeout(240_000);
  let followed: Followed;
  let next = 0;
  const write = (rows: number): Promise<unknown> =>
    followed.source.sql(`insert into orders select generate_series(${next + 1}, ${(next += rows)})`);
  const logged = async (text: string): Promise<number> =>
    (await followed.cluster.logs(100_000)).split(text).length - 1;
  const idleFile = (): Promise<unknown> => followed.main(`select pg_relation_filenode('idle')`);

  async function assertFollows(): Promise<void> {
    await write(1);
    await followed.caughtUp();
    await followed.assertEqual('main');
  }

  /** Returns a function that puts the source's disk back, and starts it without letting the follower in. */
  async function snapshotOfDisk(): Promise<() => Promise<void>> {
    const { server } = followed.source;
    const copy = `${server.dataDir}-copy`;
    await server.sql('alter role replicator nologin');
    await server.stop();
    execFileSync('cp', ['-a', server.dataDir, copy]);
    await server.start();
    await admit();
    return async () => {
      await server.stop('immediate');
      await fs.rm(server.dataDir, { recursive: true });
      await fs.rename(copy, server.dataDir);
      await server.start();
    };
  }
  const admit = (): Promise<unknown> => followed.source.server.sql('alter role replicator login');

  before(async () => {
    followed = await Followed.prepare('azure');
    await followed.source.sql(SCHEMA);
  });

  printOnFailure(() => followed.describe());

  after(() => followed?.destroy());

  it('is refused behind a pooler, before any setting is changed', async () => {
    const { socketDir, port } = followed.source.server;
    let sent = '';
    // As a pooler does, it opens the session with a startup packet of its own.
    const own = Buffer.from(`\0\x03\0\0user\0replicator\0database\0${DATABASE}\0\0`);
    const pooler = net.createServer((client) =>
      client.once('data', () => {
        const server = net.connect(path.join(socketDir, `.s.PGSQL.${port}`));
        server.write(Buffer.concat([int32(4 + own.length), own]));
        client
          .on('data', (bytes) => (sent += bytes.toString()))
          .pipe(server)
          .pipe(client);
        for (const one of [client, server]) one.on('error', () => [client.destroy(), server.destroy()]);
      }),
    );
    await once(pooler.listen(0, '127.0.0.1'), 'listening');
    const url = `host=127.0.0.1 port=${(pooler.address() as net.AddressInfo).port} sslmode=disable`;
    await assert
      .rejects(followed.follow.checkLogical(url), /connection pooler/)
      .finally(() => pooler.close());
    assert.match(sent, /pg_settings/);
    assert.doesNotMatch(sent, /\bset |set_config/i);
  });

  it("is followed within its role's connection limit, in the words of its service", async () => {
    const { server, url } = followed.source;
    await server.sql('alter role replicator connection limit 4');
    await assert.rejects(followed.follow.checkLogical(url, { env }), /raise the CONNECTION LIMIT of role/);
    await server.sql('alter role replicator connection limit 6');
    const said: string[] = [];
    await followed.start({ warn: (line) => said.push(line) });
    assert.match(said.join('\n'), /of the 6 connections[^]*change the server parameter/);
    assert.equal(await logged('too many connections'), 0);
    assert.deepEqual(
      await followed.main(`select from pg_roles where rolname in ('azuresu', 'replication')`),
      [],
    );
    await server.sql('alter role replicator connection limit -1');
    await assertFollows();
  });

  it('is neither copied nor compared after a crash', async () => {
    const file = await idleFile();
    await followed.source.server.stop('immediate');
    await followed.source.server.start();
    await assertFollows();
    assert.deepEqual([await idleFile(), await logged('all tables are')], [file, 0]);
  });

  it('is copied again when it has gone back in time', async () => {
    const restore = await snapshotOfDisk();
    await write(5000);
    await followed.caughtUp();
    await restore();
    await admit();
    await assertFollows();
    assert.equal(await logged('has gone back'), 1);
    assertReached('source has gone back');
  });

  it('is compared when it has gone back, and has written past that point since', async () => {
    const [file, restore] = [await idleFile(), await snapshotOfDisk()];
    await assertFollows();
    await restore();
    await write(5000);
    await admit();
    await assertFollows();
    assert.deepEqual([await idleFile(), await logged('a table differed')], [file, 1]);
    assertReached('source may have gone back');
  });

  it('is copied again after a failover that loses commits, and keeps the slot', async () => {
    const { server } = followed.source;
    const restore = await snapshotOfDisk();
    await assertFollows();
    await restore();
    await server.sql(`alter system set restore_command = 'false'`);
    await server.stop();
    await server.promote();
    await write(5000);
    await admit();
    await assertFollows();
    assert.equal(await logged('the stream cannot be continued'), 1);
    assertReached('stream cannot be continued');
  });

  it('is not mistaken for another server at its address, until that is given', async () => {
    const [{ server }, other] = [followed.source, await startManagedSource('azure', followed.major)];
    try {
      await other.sql(SCHEMA);
      await Promise.all([server.stop(), other.server.stop()]);
      for (const name of ['server.crt', 'server.key'])
        await fs.copyFile(path.join(server.dataDir, name), path.join(other.server.dataDir, name));
      await fs.rename(server.dataDir, `${server.dataDir}-former`);
      await fs.rename(other.server.dataDir, server.dataDir);
    } finally {
      await other.server.destroy();
    }
    await server.start();
    await eventually(
      'it has failed',
      async () => (await followed.follow.status()).code === 'FOLLOW_DIVERGED',
    );
    assert.equal((await followed.main(`select from orders where id = ${next}`)).length, 1);
    await followed.start({ warn: (line) => assert.doesNotMatch(line, /former source/) });
    await assertFollows();
    const { notice } = await followed.follow.promote({ force: true });
    assert.match(notice[0]!, /--force has skipped the comparison.* 2 tables/);
    assertReached('source is another system');
  });
});
