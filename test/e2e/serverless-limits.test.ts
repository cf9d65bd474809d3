/**
 * The limits of a gateway's SQL port. Its heap is capped, and its peak memory is checked after each case, in
 * which the clients or the server offer it several times as much. The long form has the default sizes.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { Client, neon } from '@neondatabase/serverless';
import * as fc from 'fast-check';
import { WebSocket } from 'ws';
import { FAILURES_MAX, GUESS_MS } from '../../src/gateway/sql/limits.js';
import {
  CANCEL_REQUEST,
  cstring,
  int32,
  message,
  SSL_REQUEST,
  startupMessage,
} from '../../src/pgwire/frames.js';
import { KeyFinder } from '../../src/pgwire/startup.js';
import { eventually, PATIENCE_MS, type TestCluster } from '../helpers/cluster.js';
import {
  directClient,
  HEADERS,
  PASSWORD,
  SqlGateway,
  startWithApp,
  urlOf,
  withWebSocket,
} from '../helpers/serverless.js';
import { thorough, THOROUGH } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const MIB = 2 ** 20;
const SIZE_MIB = THOROUGH ? 16 : 2;
const SIZE = SIZE_MIB * MIB;
const HEAP_MIB = THOROUGH ? 256 : 96;
const PEAK_MIB = THOROUGH ? 800 : 300;
const CONNECTIONS = THOROUGH ? 1000 : 200;
const POOL_SIZE = 4;
const LOGIN = Buffer.concat([
  startupMessage({ user: 'app', database: 'postgres', options: 'branch=main' }),
  message('p', cstring(PASSWORD)),
]);
const TOO_LARGE = { code: '54000' };

const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));
const codeOf = (running: PromiseLike<unknown>): PromiseLike<string> =>
  running.then(
    () => 'ok',
    (err: { code?: string; message: string }) => err.code ?? err.message,
  );

describe("the limits of a gateway's SQL port", function () {
  this.timeout(PATIENCE_MS * 5);
  let cluster: TestCluster;
  let gateway: SqlGateway;
  const sql = neon(urlOf());
  const opened: (net.Socket | WebSocket)[] = [];
  const count = async (where: string): Promise<number> =>
    (await cluster.sql(`select from pg_stat_activity where usename = 'app' and ${where}`)).length;
  const isServing = async (): Promise<void> => assert.deepEqual(await sql`select 1 as one`, [{ one: 1 }]);

  /** Sends bytes, and collects the answer. */
  function connect(...bytes: (string | Buffer)[]): net.Socket & { answer: string } {
    const socket = Object.assign(net.connect(gateway.port, '127.0.0.1'), { answer: '' });
    socket
      .on('error', () => socket.destroy())
      .on('data', (chunk) => (socket.answer += chunk.toString('latin1', 0, 1000)));
    for (const one of bytes) socket.write(one);
    opened.push(socket);
    return socket;
  }
  const head = (bytes: number): string => {
    const headers = Object.entries({ ...HEADERS, host: 'localhost', 'content-length': bytes });
    return `POST /sql HTTP/1.1\r\n${headers.map(([name, value]) => `${name}: ${value}\r\n`).join('')}\r\n`;
  };
  const request = (query: string): string =>
    head(JSON.stringify({ query }).length) + JSON.stringify({ query });

  async function tunnel(...messages: Buffer[]): Promise<WebSocket & { answer: string }> {
    const ws = Object.assign(new WebSocket(`ws://${gateway.address}/v2`), { answer: '' });
    ws.on('message', (data: Buffer) => (ws.answer += data.toString('latin1', 0, 1000))).on('error', () =>
      ws.terminate(),
    );
    opened.push(ws);
    await once(ws, 'open');
    for (const one of messages) ws.send(one);
    return ws;
  }

  function disconnect(): void {
    for (const one of opened.splice(0))
      if (one instanceof WebSocket) one.terminate();
      else one.destroy();
  }

  before(async () => {
    cluster = await startWithApp();
    const flags = {
      'sql-max-size': SIZE_MIB,
      'max-connections': CONNECTIONS,
      'sql-pool-size': POOL_SIZE,
      'wait-primary': 300,
      drain: 0,
    };
    gateway = await SqlGateway.start(
      cluster,
      Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
      { NODE_OPTIONS: `--max-old-space-size=${HEAP_MIB}` },
    );
  });
  after(async () => {
    const ended = await gateway?.stop();
    await cluster?.destroy();
    assert.deepEqual([ended.status, ended.stderr], [0, '']);
    assert.doesNotMatch(ended.stdout, /secret|failed/);
  });
  afterEach(() => disconnect());
  printOnFailure(
    () => gateway.output,
    () => cluster.logs(10),
  );
  afterEach(() => {
    if (THOROUGH) console.log(`      peak: ${gateway.peakMib.toFixed(0)} MiB`);
    assert.ok(gateway.peakMib < PEAK_MIB, `the gateway has had ${gateway.peakMib} MiB`);
  });

  it('refuse malformed requests with a reason that does not quote them', async () => {
    const bodies = [
      '',
      'secret',
      '{"query":"secret',
      'null',
      '[]',
      '{"query":1}',
      '{"queries":{}}',
      '{"queries":[null]}',
    ];
    const cases: Parameters<SqlGateway['post']>[] = [
      ...[...bodies, '{"query":"","params":{}}', '{"query":"a\\u0000"}'].map((body): [string] => [body]),
      ['{"query":""}', { 'neon-connection-string': 'postgresql://app:secret@[/x' }],
      ['{"query":""}', { 'neon-connection-string': `${urlOf()}?options=${'x'.repeat(11_000)}` }],
      ['{"query":""}', { 'content-type': ';' }],
    ];
    for (const one of cases) {
      const response = await gateway.post(...one);
      const text = await response.text();
      assert.deepEqual([response.status, JSON.parse(text).code], [400, '08P01'], one[0]);
      assert.doesNotMatch(text, /secret/);
    }
    assert.equal((await fetch(`http://${gateway.address}/sql`)).status, 404);
    assert.equal((await gateway.post('{}', { long: 'x'.repeat(20_000) })).status, 431);
    const startup = startupMessage({ user: 'app' });
    for (const bytes of [
      Buffer.from('not the protocol'),
      Buffer.concat([startup, message('Q', cstring('select 1'))]),
    ]) {
      const ws = await tunnel(bytes);
      await eventually('it is refused', () => ws.answer.includes('C08P01'));
    }
    const noise = await fc.sample(fc.uint8Array({ minLength: 1, maxLength: 200 }), {
      numRuns: THOROUGH ? 200 : 10,
    });
    for (const bytes of noise.map((one) => Buffer.from(one))) {
      connect(bytes).end();
      for (const first of [[], [startup], [LOGIN]]) {
        const ws = await tunnel(...first, bytes);
        ws.close();
        await once(ws, 'close');
      }
    }
    await isServing();
  });

  it('let a login arrive byte by byte, and a cancel request pass', async () => {
    const bytes = Buffer.concat([
      message('', int32(SSL_REQUEST)),
      LOGIN,
      message('Q', cstring('select pg_sleep(600)')),
    ]);
    const ws = await tunnel(...[...bytes].map((byte) => Buffer.from([byte])));
    await eventually('it sleeps', () => count(`wait_event = 'PgSleep'`));
    const finder = new KeyFinder();
    await eventually('it has its key', () => ws.answer.includes('Z\0\0\0\x05I'));
    finder.push(Buffer.from(ws.answer, 'latin1'));
    await tunnel(message('', int32(CANCEL_REQUEST), Buffer.from(finder.key!, 'hex')));
    await eventually('it is cancelled', () => ws.answer.includes('C57014'));
  });

  it('admit requests up to the size, and refuse larger ones', async () => {
    const length = 'select length($1)';
    const client = new Client(urlOf()).on('error', () => undefined); // the query gets the error too
    await client.connect();
    const [most, more] = ['x'.repeat(SIZE - 1000), 'x'.repeat(SIZE + 1)];
    assert.deepEqual(await sql.query(length, [most]), [{ length: most.length }]);
    for (let i = 0; i < 10; i++)
      assert.deepEqual((await client.query(length, [most])).rows, [{ length: most.length }]);
    await assert.rejects(sql.query(length, [more]), {
      ...TOO_LARGE,
      message: `the request is larger than ${SIZE_MIB} MiB`,
    });
    await assert.rejects(client.query(length, [more.repeat(2)]), TOO_LARGE);
    await client.end();
    await assert.rejects(
      sql.query(
        length,
        times(65_536, () => null),
      ),
      TOO_LARGE,
    );
    assert.match(
      await (await gateway.post(`[${'[],'.repeat(SIZE / 4)}0]`)).text(),
      /more than 200000 values/,
    );

    const endless = connect(head(2 ** 40));
    const piece = Buffer.alloc(MIB, 'x');
    for (let i = 0; i < PEAK_MIB && !endless.destroyed; i++)
      await new Promise((sent) => endless.write(piece, sent));
    await eventually('it is refused', () => endless.answer.includes('"54000"'));
  });

  it('end queries whose result or error is too large, and roll their batch back', async () => {
    await sql`create table item (id int)`;
    assert.equal((await sql`select repeat('x', ${SIZE - 1000})`)[0]!['repeat'].length, SIZE - 1000);
    const endless = `select generate_series(1, 1e12)`;
    for (const text of [
      endless,
      `select repeat('x', ${THOROUGH ? 900 : 100} * ${MIB})`,
      `select repeat(chr(1), ${SIZE - 1000})`,
      `do $$ begin raise '%', repeat('x', ${SIZE * 2}); end $$`,
      `do $$ begin raise notice '%', repeat('x', ${SIZE * 2}); end $$`,
      `do $$ begin loop raise notice '%', repeat('x', 10000); end loop; end $$`,
      `insert into item select generate_series(1, 3) returning repeat('x', ${SIZE / 2})`,
    ])
      await assert.rejects(sql.query(text), TOO_LARGE, text);
    await assert.rejects(sql.query(`select repeat(chr(1), ${SIZE - 1000})::int`), {
      ...TOO_LARGE,
      detail: /SQLSTATE 22P02, .* invalid input syntax/,
    });
    await assert.rejects(sql.transaction([sql`insert into item values (1)`, sql.query(endless)]), {
      ...TOO_LARGE,
      hint: /rolled back/,
    });
    await eventually('the queries have ended', async () => (await count(`state <> 'idle'`)) === 0);
    assert.deepEqual(await sql`table item`, []);
    await assert.rejects(
      sql.transaction([sql`insert into item values (1)`, sql`commit`, sql.query(endless)]),
      {
        ...TOO_LARGE,
        hint: /^Query 2 of the batch ended its transaction(?!.*rolled back)/,
      },
    );
    assert.deepEqual(await sql`table item`, [{ id: 1 }]);
  });

  it('bound the memory of clients that stop sending, and serve small requests meanwhile', async () => {
    const most = Buffer.alloc(SIZE - 1000, 'x');
    const senders = times(THOROUGH ? 80 : 160, () => connect(head(SIZE), most));
    const tunnels = await Promise.all(times(16, () => tunnel()));
    for (const ws of tunnels) ws.send(most, { fin: false });
    const all = [...senders, ...tunnels];
    await eventually('only eight are kept', () => all.filter(({ answer }) => answer === '').length <= 8);
    assert.ok(all.some(({ answer }) => answer.includes('53200')));
    await isServing();
  });

  it('bound the memory of clients that stop reading, and have it back when they have gone', async () => {
    const large = `select repeat('x', 1000) from generate_series(1, ${Math.floor(SIZE / 1100)})`;
    const ws = await tunnel(
      LOGIN,
      message('Q', cstring(`select repeat('x', 10000), generate_series(1, 1e9)`)),
    );
    ws.pause();
    // The server reads none of these, because it cannot write.
    for (let i = 0; i < 100; i++) ws.send(message('Q', Buffer.alloc(MIB, ' '), cstring('')));
    await eventually('the server waits', () => count(`wait_event = 'ClientWrite' and query like '%1e9%'`));
    const readers = times(40, () => connect(request(large).repeat(3)).pause());
    // Their total time depends on the machine. But no answer may wait until another reader is closed as too slow.
    const answered = (): number => readers.filter((one) => one.readableLength > 0).length;
    for (let count = 1; count <= readers.length; count++)
      await eventually(`${count} have the start of an answer`, () => answered() >= count, 20_000);
    await isServing();
    disconnect();
    await eventually('the queries have ended', async () => (await count(`state <> 'idle'`)) === 0);
    const most = 'x'.repeat(SIZE - 1000);
    await eventually('all memory is back', async () =>
      (await Promise.all(times(7, () => codeOf(sql`select length(${most})`)))).every((code) => code === 'ok'),
    );
  });

  it('queue requests for the sessions of the pool, and refuse clients beyond the limit', async () => {
    const direct = await directClient(cluster);
    await direct.query('select pg_advisory_lock(1)');
    const codes: string[] = [];
    const requests = times(CONNECTIONS + 10, async () =>
      codes.push(await codeOf(sql`select pg_advisory_xact_lock(1)`)),
    );
    await eventually('ten are refused', () => codes.length >= 10);
    const ws = await tunnel(LOGIN);
    await eventually('so is a WebSocket', () => ws.answer.includes('C53300'));
    await eventually('the pool is full', async () => (await count(`wait_event = 'advisory'`)) === POOL_SIZE);
    await direct.end();
    await Promise.all(requests);
    assert.deepEqual(codes, [...times(10, () => '53300'), ...times(CONNECTIONS, () => 'ok')]);
  });

  it("end a request's wait for a session at its connect_timeout", async () => {
    const direct = await directClient(cluster);
    await direct.query('select pg_advisory_lock(1)');
    const requests = times(POOL_SIZE, () => codeOf(sql`select pg_advisory_xact_lock(1)`));
    await eventually('the pool is full', async () => (await count(`wait_event = 'advisory'`)) === POOL_SIZE);
    await assert.rejects(neon(`${urlOf()}?connect_timeout=1`)`select 1`, /connect_timeout of 1 s/);
    await direct.end();
    assert.deepEqual(
      await Promise.all(requests),
      times(POOL_SIZE, () => 'ok'),
    );
  });

  it('refuse a read-only session to a request that asks for a writable one', async () => {
    const url = `${urlOf()}?target_session_attrs=read-write`;
    assert.deepEqual(await neon(url)`select 1 as one`, [{ one: 1 }]);
    const readOnly = neon(`${url}&options=-c%20default_transaction_read_only%3Don`);
    await assert.rejects(readOnly`select 1`, { code: '08001', message: 'session is read-only' });
  });

  thorough('close connections that are too slow', async () => {
    const reader = connect(request(`select repeat('x', ${SIZE - 1000})`)).pause();
    const slow = [connect(), connect('POST /sql HTTP/1.1\r\n'), connect(head(100), '{')];
    const ws = await tunnel(LOGIN.subarray(0, 5));
    await eventually(
      'all are closed',
      () => slow.every(({ closed }) => closed) && ws.readyState === ws.CLOSED,
    );
    assert.match(ws.answer, /no login within 10 s/);
    // Its time began before theirs, but the query's own time did not count.
    await once(connect(), 'close');
    await once(reader.resume(), 'close');
    assert.ok(reader.bytesRead < SIZE - 1000);
  });

  it('slow down the guessing of a password, and lock nobody out', async () => {
    await cluster.sql(`create role other login password 'secret of other'`);
    const overWebSocket = (url: string): Promise<string> =>
      withWebSocket(url, async (client) => codeOf(client.query('select 1')));
    const guess = (i: number): PromiseLike<string> => {
      const url = urlOf('main', `secret guess ${i}`);
      return i % 2 === 0 ? codeOf(neon(url)`select 1`) : overWebSocket(url);
    };
    const application = connect(request('select 1'));
    const answers = (): number => application.answer.split('200 OK').length - 1;
    await eventually('the application is served', () => answers() === 1);

    const [begunMs, delayed] = [performance.now(), 12];
    const guesses = times(FAILURES_MAX + 1 + delayed, guess);
    await Promise.all(guesses.slice(0, FAILURES_MAX));
    application.write(request('select 1'));
    assert.equal(await overWebSocket(urlOf('main', 'secret of other', 'other')), 'ok');
    assert.equal(await overWebSocket(urlOf()), 'ok');
    await eventually('the application is still served', () => answers() === 2);
    assert.deepEqual(new Set(await Promise.all(guesses)), new Set(['28P01']));
    assert.ok(performance.now() - begunMs >= (delayed - 1) * GUESS_MS);
    await isServing();
  });
});
