/** Calls between the hosts of an experiment arrive whole, however the connection cuts them up. */
import assert from 'node:assert/strict';
import { PassThrough, Transform } from 'node:stream';
import { Calls, type Answer, type Call } from '../../lab/hosts/calls.js';
import { Channel } from '../../lab/hosts/channel.js';
import { DbError } from '../../src/base/errors.js';

describe('calls between hosts', () => {
  it('carry results and errors, and notice the end of the connection', async () => {
    const back = new PassThrough();
    const forth = new Transform({
      transform(chunk: Buffer, _, done): void {
        for (let at = 0; at < chunk.length; at += 3) this.push(chunk.subarray(at, at + 3));
        done();
      },
    });
    const a: Calls = new Calls('a', (message) => ofA.send(message));
    const b: Calls = new Calls('b', (message) => ofB.send(message));
    const ofA = new Channel(back, forth, 60, (message) => a.receive(message as Call | Answer));
    const ofB = new Channel(forth, back, 60, (message) => b.receive(message as Call | Answer));
    const served = {
      reversed: (bytes: Buffer): Buffer => Buffer.from(bytes).reverse(),
      begin: () => b.offerEnd(async () => 7),
      fail(): never {
        throw new DbError('LAB_SETTINGS', 'no such thing', { hint: 'Spell it right.' });
      },
    };
    b.serve(served);
    try {
      const remote = a.main<typeof served>('b');
      const answers = await Promise.all(['abc', ''].map((text) => remote.reversed(Buffer.from(text))));
      assert.deepEqual(answers.map(String), ['cba', '']);
      await assert.rejects(remote.fail(), {
        code: 'LAB_SETTINGS',
        message: 'no such thing',
        hint: 'Spell it right.',
      });
      const begun = a.remote(await remote.begin());
      assert.equal(await begun.end(), 7);
      await assert.rejects(begun.end(), { code: 'LAB_HOST' });
    } finally {
      forth.end();
      back.end('text of a login script');
    }
    assert.equal(await ofB.ended, 'the connection was closed');
    assert.match(await ofA.ended, /an invalid message arrived/);
  });
});
