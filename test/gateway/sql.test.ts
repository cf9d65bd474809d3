/** The pure parts of the gateway's SQL port: reading requests, and the limits across clients. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { credentialsInHeaders } from '../../src/gateway/sql/credentials.js';
import {
  FailedLogins,
  FAILURES_MAX,
  GUESS_MS,
  MemoryBudget,
  SMALL_BYTES,
} from '../../src/gateway/sql/limits.js';
import { ValueCounter } from '../../src/base/json-values.js';
import { workOf } from '../../src/gateway/sql/request.js';

const MIB = 2 ** 20;
const MODES = { 'neon-raw-text-output': 'true', 'neon-array-mode': 'true' };
const read = (url: string): ReturnType<typeof credentialsInHeaders> =>
  credentialsInHeaders({ 'neon-connection-string': url }, 'db.test');

describe('a request to the SQL port', () => {
  it('names its branch by a host below the domain or localhost, or by an option', () => {
    for (const [rest, names] of [
      ['dev.db.test:6432/d', ['dev']],
      ['dev.localhost/d?sslmode=require', ['dev']],
      ['db.test/d?options=endpoint%3Dep-1', ['ep-1']],
      ['dev.db.test/d?options=branch%3Dmain', ['dev', 'main']],
      ['dev.elsewhere.test/d', []],
      ['127.0.0.1/d', []],
    ] as const)
      assert.deepEqual(
        read(`postgres://u:p@${rest}`).namings.map(({ text }) => text),
        names,
      );
  });

  it('may have any role and password', async () => {
    const text = fc.string({ unit: 'grapheme', minLength: 1 }).filter((one) => !one.includes('\0'));
    await fc.assert(
      fc.property(text, text, (role, password) => {
        const got = read(`postgresql://${encodeURIComponent(role)}:${encodeURIComponent(password)}@h/user`);
        assert.deepEqual([got.role, got.password], [role, password]);
      }),
    );
    assert.equal(read('postgresql://u:100%@h/d').password, '100%');
    assert.equal(read('postgresql://u@h/d?password=a%2541').password, 'a%41');
  });

  it('cannot add parameters to the startup packet, and is not quoted in the refusal', () => {
    for (const url of ['postgresql://u%00a%00b:hidden@h/d', 'postgresql://u:hidden@h', 'http://u:hidden@h/d'])
      assert.throws(() => read(url), { code: '08P01', message: /^the header \S+ is missing or invalid$/ });
  });

  it('has each parameter of its URL applied or refused, unless it is about the connections of a client', () => {
    const startup = (search: string): string =>
      read(`postgres://u:p@h/d?${search}`).packet.toString('utf8', 8);
    const plain = startup('');
    assert.equal(startup('sslmode=require&channel_binding=require&schema=public&connection_limit=1'), plain);
    for (const [search, expected] of [
      ['user=x', 'user\0x'],
      ['statement_timeout=5', 'statement_timeout\x005'],
      ['fallback_application_name=a', 'application_name\0a'],
      ['application_name=b&fallback_application_name=a', 'application_name\0b'],
    ])
      assert.ok(startup(search!).includes(`${expected}\0`), search);
    assert.equal(read('postgres://u:p@h/d?host=dev.db.test').namings[0]!.text, 'dev');
    assert.equal(read('postgres://u:p@h/d?connect_timeout=3').timeoutMs, 3000);
    for (const search of [
      ...[
        'replication=true',
        'search_path=a',
        'branch=dev',
        'schema=app',
        'client_encoding=latin1',
        'sslkey=a',
      ],
      ...['target_session_attrs=standby', 'dbname=other', 'constructor=1'],
    ])
      assert.throws(() => startup(search), { code: '0A000' }, search);
    for (const search of ['options=branch%3Ddev&options=branch%3Dmain', 'connect_timeout=soon'])
      assert.throws(() => startup(search), { code: '08P01' }, search);
  });

  it('is refused for a header or field that would have no effect', () => {
    for (const [headers, body, code] of [
      [{ 'neon-batch-timeout': '1' }, '{"query":""}', '0A000'],
      [{ 'neon-array-mode': 'yes' }, '{"query":""}', '08P01'],
      [{}, '{"query":"","parameters":[]}', '0A000'],
      [{}, '{"query":"","queries":[]}', '0A000'],
      [{}, '{"queries":[{"query":"","readOnly":true}]}', '0A000'],
      [{}, '{"query":"","arrayMode":1}', '08P01'],
      [{}, `{"query":"","params":${'['.repeat(5000)}${']'.repeat(5000)}}`, '54000'],
    ] as const)
      assert.throws(() => workOf(headers, body), { code }, body);
    assert.equal(workOf({ 'neon-batch-read-only': 'true' }, '{"query":""}').begin, 'begin read only');
  });

  it('has its parameters turned into text, with all digits of their numbers', async () => {
    const texts = (params: string): unknown =>
      workOf({}, `{"query":"1 \\" 2","params":${params}}`).statements[0]!.params;
    assert.deepEqual(
      texts('[9007199254740993, -1.10e+400, true, null, "7\\\\", [[1, null], ["\\"", {"a": 0.10}]]]'),
      [
        ...['9007199254740993', '-1.10e+400', 'true', null, '7\\'],
        String.raw`{{"1",NULL},{"\"","{\"a\":0.10}"}}`,
      ],
    );
    await fc.assert(
      fc.property(fc.json(), (json) => {
        const [text] = texts(`[{"a":${json}}]`) as [string];
        assert.deepEqual(JSON.parse(text), { a: JSON.parse(json) });
      }),
      { seed: 1 },
    );
  });

  it('begins a batch with the modes of its headers, and with no other words', () => {
    const begin = (headers: object): string | null =>
      workOf({ ...MODES, ...headers }, '{"queries":[]}').begin;
    assert.equal(begin({ 'neon-batch-read-only': 'false' }), 'begin');
    assert.equal(
      begin({ 'neon-batch-isolation-level': 'RepeatableRead', 'neon-batch-deferrable': 'true' }),
      'begin isolation level repeatable read deferrable',
    );
    for (const level of ['constructor', 'Serializable; select 1'])
      assert.throws(() => begin({ 'neon-batch-isolation-level': level }), { code: '08P01' });
  });

  it('has its values counted wherever it is cut, but not the text inside them', async () => {
    await fc.assert(
      fc.property(fc.array(fc.json(), { minLength: 1 }), fc.nat(), (strings, cut) => {
        const bytes = Buffer.from(JSON.stringify(strings));
        const counter = new ValueCounter();
        counter.push(bytes.subarray(0, cut % bytes.length));
        counter.push(bytes.subarray(cut % bytes.length));
        assert.equal(counter.count, strings.length);
      }),
    );
  });
});

describe('the memory of the SQL port', () => {
  it('limits each reservation and their sum, always has room for small ones, and comes back', () => {
    const budget = new MemoryBudget(MIB);
    assert.equal(budget.reserve('result').hold(MIB + 1)?.sqlstate, '54000');
    const large = Array.from({ length: 8 }, () => budget.reserve('request'));
    for (const one of large) assert.equal(one.hold(MIB), null);
    assert.equal(budget.reserve('request').hold(MIB)?.sqlstate, '53200');
    assert.equal(budget.reserve('request').hold(5000, 5000)?.sqlstate, '53200');
    assert.equal(budget.reserve('request').hold(SMALL_BYTES), null);
    large[0]!.release();
    large[0]!.hold(MIB);
    assert.equal(budget.reserve('request').hold(MIB), null);
  });
});

describe('failed logins', () => {
  it('delay their source when there are many in a minute, and the same password counts once', () => {
    const failed = new FailedLogins();
    for (let i = 0; i < 100; i++) failed.add('stale', 'old password', 0);
    for (let i = 0; i < FAILURES_MAX; i++) failed.add('guessing', `guess ${i}`, 0);
    assert.equal(failed.delayMs('guessing', 0), 0);
    for (const guess of ['a', 'b', 'b', 'c']) failed.add('guessing', guess, 1000);
    assert.deepEqual(
      [
        failed.delayMs('stale', 1000),
        failed.delayMs('guessing', 1000),
        failed.delayMs('guessing', 1000 + 3 * GUESS_MS),
      ],
      [0, 3 * GUESS_MS, 0],
    );
    failed.add('guessing', 'in the next minute', 60_000);
    assert.equal(failed.delayMs('guessing', 60_000), 0);
  });
});
