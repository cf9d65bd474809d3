/** The server and the reader of remote memory, over tcp on loopback. The test plays PostgreSQL's part. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import net from 'node:net';
import { until } from '../../lab/servers/waiting.js';
import { lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { POOL_RUN, PoolFile } from '../../src/engine/pages/pool/pool-file.js';
import { FabricReader, type FabricCounters } from '../../src/net/fabric/reader.js';
import { FabricServer, type Ticket } from '../../src/net/fabric/server.js';
import { daemonLogger } from '../../src/base/daemon/daemon-log.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { fabricChildren, needFabric } from './helpers.js';
import { useDirectory } from '../helpers/fixture.js';

const REL = { spcOid: 1663, dbOid: 5, relNumber: 16_384 };
const NAME = { space: randomBytes(8), since: lsn(100), at: lsn(200) };
const PAGES = Array.from({ length: POOL_RUN }, () => randomBytes(BLCKSZ));
const ALL = PAGES.map((_, block) => block);

const eventually = (failure: string, check: () => boolean): Promise<unknown> =>
  until(async () => check(), { failure, timeoutMs: 40_000 });

/** The request of requests.h. */
function request(blocks: readonly number[], at: number): Buffer {
  const names = blocks.flatMap((block) => [
    NAME.space,
    Buffer.from(Uint32Array.of(REL.spcOid, REL.dbOid, REL.relNumber, block, at, 0, at, 0).buffer),
  ]);
  return Buffer.concat([Buffer.from(Uint32Array.of(blocks.length, 1).buffer), ...names]);
}

/** Returns the whole reply; null if the reader closed the connection instead. */
async function send(socketPath: string, bytes: Buffer): Promise<Buffer | null> {
  const socket = net.connect(socketPath).on('error', () => undefined);
  const chunks: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => chunks.push(chunk)).end(bytes);
  await once(socket, 'close').catch(() => undefined);
  return chunks.length > 0 ? Buffer.concat(chunks) : null;
}

describe('the programs for remote memory', function () {
  this.timeout(90_000);
  const temp = useDirectory();
  let pool: PoolFile;
  let server: FabricServer;
  let reader: FabricReader;
  let logged = '';
  const log = daemonLogger('test', 'info', {}, { write: (line: string) => void (logged += line) });
  const counters: FabricCounters = { hits: 0, misses: 0, failures: 0 };

  const serve = (provider: string, host: string): FabricServer =>
    new FabricServer({ provider, host, port: 0, file: temp.path('pool'), dir: temp.dir, log });
  const read = (name: string, changes: Partial<Ticket> = {}): FabricReader =>
    new FabricReader({
      nodeId: name,
      ticket: async () => {
        await eventually('the server does not listen', () => server.listening !== null);
        return { provider: 'tcp', host: '127.0.0.1', ...server.listening!, ...changes };
      },
      socketPath: temp.path(name),
      owner: null,
      delayUs: 0,
      dir: temp.dir,
      counters,
      log,
    });

  /** Returns the blocks that were found, after checking their bytes; null if there was no answer. */
  async function ask(blocks: readonly number[], at = 150): Promise<number[] | null> {
    const reply = await send(temp.path('good'), request(blocks, at));
    if (reply === null) return null;
    const found = blocks.filter((_, i) => reply[i] === 1);
    assert.ok(reply.subarray(POOL_RUN).equals(Buffer.concat(found.map((block) => PAGES[block]!))));
    return found;
  }

  /** On a busy machine a reader may time out at any moment. */
  async function answer(blocks: readonly number[], at?: number): Promise<number[]> {
    let found: number[] | null = null;
    await until(async () => (found = await ask(blocks, at)) !== null, { failure: logged, timeoutMs: 40_000 });
    return found!;
  }

  before(function () {
    needFabric(this);
    pool = PoolFile.create(fs.openSync(temp.path('pool'), 'w+'), 200);
    const run = { rel: REL, first: 0, names: PAGES.map(() => NAME) };
    pool.probe(run);
    const pages = PAGES.map((page, index) => ({ index, page, from: NAME.since, isUnmarked: false }));
    pool.write(run, pages, true);
    server = serve('tcp', '127.0.0.1');
    reader = read('good');
  });

  after(async () => {
    if (!pool) return;
    await Promise.all([reader.close(), server.close()]);
    fs.closeSync(pool.fd);
    assert.deepEqual([...fabricChildren(process.pid, 'serve'), ...fabricChildren(process.pid, 'read')], []);
  });

  it('return the pages whose names match, to many sessions at once, and count them', async () => {
    assert.deepEqual(await answer([7, 500, 9]), [7, 9]);
    await eventually('nothing was counted', () => counters.hits >= 2 && counters.misses >= 1);
    assert.deepEqual(await answer([7], 201), []);
    const lists = [1, 2, 3, 5, 7, 11].map((step) => ALL.filter((block) => block % step === 0));
    assert.deepEqual(await Promise.all(lists.map((blocks) => answer(blocks))), lists);
    assert.equal(fs.statSync(temp.path('good')).mode & 0o777, 0o600);
    assert.match(logged, /serving the page pool as remote memory; this traffic is not encrypted/);
    assert.match(logged, /reading a page pool as remote memory; this traffic is not encrypted/);
  });

  it('do not return a page whose bytes have changed', async () => {
    const at = fs.readFileSync(temp.path('pool')).indexOf(PAGES[3]!) + 4000;
    fs.writeSync(pool.fd, Buffer.of(PAGES[3]![4000]! ^ 1), 0, 1, at);
    assert.deepEqual(await answer([2, 3, 4]), [2, 4]);
    // After some single pages, the reader guesses where the next one is.
    for (const block of [...ALL.slice(10, 50), 3, 500, 4])
      assert.deepEqual(await answer([block]), block === 3 || block === 500 ? [] : [block]);
  });

  it('return the right version of a page that is not where the others are', async () => {
    const page = randomBytes(BLCKSZ);
    const run = { rel: REL, first: 60, names: [{ ...NAME, since: lsn(300), at: lsn(400) }] };
    pool.probe(run);
    pool.write(run, [{ index: 0, page, from: lsn(300), isUnmarked: false }], true);
    assert.deepEqual(await answer([60]), [60]);
    PAGES[60] = page;
    assert.deepEqual(await answer([60], 350), [60]);
  });

  it('end a session that sends a bad request, and no other', async () => {
    for (const bytes of [Buffer.alloc(3), request([], 150), request([1], 150).fill(0xff, 0, 4)])
      assert.equal(await send(temp.path('good'), bytes), null);
    assert.deepEqual(await answer([1]), [1]);
  });

  it('refuse a reader that has another secret', async () => {
    const other = read('other', { secret: randomBytes(32) });
    try {
      await eventually('it was not refused', () =>
        /node other as .*connect: Connection refused/.test(logged),
      );
      assert.equal(other.isConnected, false);
    } finally {
      await other.close();
    }
    assert.deepEqual(await answer([1]), [1]);
  });

  it("keep the pool's name out of the list of processes", () => {
    const [pid] = fabricChildren(process.pid, 'serve');
    assert.ok(!fs.readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(temp.path('pool')));
  });

  it('give up on a server that hangs, and continue when it does', async () => {
    const [pid] = fabricChildren(process.pid, 'serve');
    const { failures } = counters;
    process.kill(pid!, 'SIGSTOP');
    try {
      await until(async () => (await ask([1])) === null, { failure: 'it still answers', timeoutMs: 10_000 });
      await eventually('no failure was counted', () => counters.failures > failures);
    } finally {
      process.kill(pid!, 'SIGCONT');
    }
    assert.deepEqual(await answer([1]), [1]);
  });

  it('continue with a new secret after the server was killed', async () => {
    const { secret } = server.listening!;
    process.kill(fabricChildren(process.pid, 'serve')[0]!, 'SIGKILL');
    await eventually('no new server', () => server.listening?.secret.equals(secret) === false);
    assert.deepEqual(await answer([1]), [1]);
  });

  it('serve a file without holes, from a read-only mapping, and only if it leaves the reserve free', async () => {
    const file = temp.path('pool');
    const { size, blocks } = fs.fstatSync(pool.fd);
    assert.ok(blocks * 512 >= size);
    const maps = fs.readFileSync(`/proc/${fabricChildren(process.pid, 'serve')[0]}/maps`, 'utf8').split('\n');
    assert.deepEqual(
      maps.filter((line) => line.endsWith(file)).map((line) => line.split(' ')[1]),
      ['r--s'],
    );

    const sparse = temp.path('sparse');
    fs.writeFileSync(sparse, '');
    fs.truncateSync(sparse, size);
    const options = { provider: 'tcp', host: '127.0.0.1', port: 0, file: sparse, dir: temp.dir, log };
    const failing = new FabricServer({ ...options, reserveBytes: Number.MAX_SAFE_INTEGER });
    await eventually('no reason', () => logged.includes('too little space for the pool')).finally(() =>
      failing.close(),
    );
    assert.equal(fs.statSync(sparse).blocks, 0);
  });

  it('say why they cannot serve', async () => {
    const failing = serve('verbs', '127.0.0.1');
    await eventually('no reason', () => logged.includes('has no device for the address 127.0.0.1')).finally(
      () => failing.close(),
    );
    assert.equal(failing.listening, null);
  });
});

describe('remote memory without libfabric', () => {
  const temp = useDirectory('for each test');

  it('logs what to install, and leaves no file', async () => {
    let logged = '';
    const log = daemonLogger('test', 'info', {}, { write: (line: string) => void (logged += line) });
    await withEnvironment({ CC: 'cc -nostdinc' }, async () => {
      const server = new FabricServer({
        provider: 'tcp',
        host: '127.0.0.1',
        port: 0,
        file: '',
        dir: temp.dir,
        log,
      });
      await eventually('nothing was logged', () => logged !== '').finally(() => server.close());
    });
    assert.match(logged, /libfabric-dev.*could not compile the program for libfabric/);
    assert.deepEqual(fs.readdirSync(temp.dir), []);
  }).timeout(60_000);
});
