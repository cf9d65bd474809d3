/** The pure parts of the gateway's SQL port: reading requests, and the limits across clients. */
import assert from 'node:assert/strict';
import fc from 'fast-check';
import { FailedLogins, FAILURES_MAX, MemoryBudget, SMALL_BYTES } from '../../src/gateway/sql/limits.js';
import { credentialsInHeaders, ValueCounter, workOf } from '../../src/gateway/sql/request.js';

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

  it('may have any role and password', () => {
    const text = fc.string({ unit: 'grapheme', minLength: 1 }).filter((one) => !one.includes('\0'));
    fc.assert(
      fc.property(text, text, (role, password) => {
        const got = read(`postgresql://${encodeURIComponent(role)}:${encodeURIComponent(password)}@h/user`);
        assert.deepEqual([got.role, got.password], [role, password]);
      }),
    );
    assert.equal(read('postgresql://u:100%@h/d').password, '100%');
    assert.equal(read('postgresql://u@h/d?password=a%2541').password, 'a%41');
  });

  it('cannot add parameters to the startup packet, and is not quoted in the refusal', () => {
    assert.doesNotMatch(read('postgresql://u:p@h/d?replication=true&user=x').packet.toString(), /repl|x/);
    for (const url of ['postgresql://u%00a%00b:hidden@h/d', 'postgresql://u:hidden@h', 'http://u:hidden@h/d'])
      assert.throws(() => read(url), { code: '08P01', message: /^the header \S+ is missing or invalid$/ });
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

  it('has its values counted wherever it is cut, but not the text inside them', () => {
    fc.assert(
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
  it('limits each share and their sum, always has room for small ones, and comes back', () => {
    const budget = new MemoryBudget(MIB);
    assert.equal(budget.share('result').hold(MIB + 1)?.sqlstate, '54000');
    const large = Array.from({ length: 8 }, () => budget.share('request'));
    for (const share of large) assert.equal(share.hold(MIB), null);
    assert.equal(budget.share('request').hold(MIB)?.sqlstate, '53200');
    assert.equal(budget.share('request').hold(5000, 5000)?.sqlstate, '53200');
    assert.equal(budget.share('request').hold(SMALL_BYTES), null);
    large[0]!.release();
    large[0]!.hold(MIB);
    assert.equal(budget.share('request').hold(MIB), null);
  });
});

describe('failed logins', () => {
  it('lock one source out until its minute is over, and the same credentials count once', () => {
    const failed = new FailedLogins();
    for (let i = 0; i < 100; i++) failed.add('stale', 'old password', 0);
    for (let i = 0; i < FAILURES_MAX; i++) {
      assert.equal(failed.refusal('guessing', i), null);
      failed.add('guessing', `guess ${i}`, i);
    }
    assert.equal(failed.refusal('stale', 100), null);
    assert.equal(failed.refusal('guessing', 59_000)?.hint, 'Try again in 1 s.');
    assert.equal(failed.refusal('guessing', 60_000), null);
    for (let i = 0; i < FAILURES_MAX; i++) failed.add('guessing', `guess ${i}`, 60_000);
    assert.equal(failed.refusal('guessing', 60_000)?.hint, 'Try again in 60 s.');
  });
});
