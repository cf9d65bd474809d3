/** Requests between peers need the same secret, which cannot be seen on the way. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { freePort } from '../../src/cluster/ports.js';
import { PeerLink } from '../../src/serve/forming/peer-link.js';

describe('the link between peers', function () {
  this.timeout(30_000);
  const host = '127.0.0.1';
  const stop = new AbortController().signal;
  let secret: string;
  let port: number;
  let close: () => void;
  let requests: number;
  const ask = (given: string, path = '/echo?word=confidential', at = port, ms = 20_000): Promise<unknown> =>
    new PeerLink(() => given).ask({ host, port: at }, path, ms, stop);

  beforeEach(async () => {
    [secret, port, requests] = ['the secret of all hosts', await freePort(), 0];
    close = await new PeerLink(() => secret).serve({ host, port }, async (path, query) => {
      requests++;
      if (path === '/fail') throw new Error('it has no cluster');
      return { word: query.get('word') };
    });
  });
  afterEach(() => close());

  it('shows neither the secret nor the messages to a proxy', async () => {
    const seen: Buffer[] = [];
    const proxy = net.createServer((client) => {
      const server = net.connect(port, host);
      for (const socket of [client, server])
        socket.on('data', (chunk: Buffer) => seen.push(chunk)).on('error', () => socket.destroy());
      client.pipe(server).pipe(client);
    });
    await once(proxy.listen(0, host), 'listening');
    try {
      assert.deepEqual(await ask(secret, undefined, (proxy.address() as net.AddressInfo).port), {
        word: 'confidential',
      });
    } finally {
      proxy.close();
    }
    assert.ok(seen.length >= 4);
    assert.doesNotMatch(Buffer.concat(seen).toString('latin1'), /secret of all|confidential/);
  });

  it('refuses another secret, and follows a change of its own', async () => {
    await assert.rejects(ask('the secret of another'), {
      code: 'NET_CONNECT',
      message: 'has another secret',
    });
    assert.equal(requests, 0);
    secret = 'the secret of another';
    assert.deepEqual(await ask(secret), { word: 'confidential' });
  });

  it('says why a peer gives no answer', async () => {
    await assert.rejects(ask(secret, '/fail'), { message: 'answers: it has no cluster' });
    const silent = net.createServer((socket) => socket.resume().on('error', () => socket.destroy()));
    await once(silent.listen(0, host), 'listening');
    const at = (silent.address() as net.AddressInfo).port;
    await assert.rejects(
      ask(secret, '/', at, 100).finally(() => silent.close()),
      { message: 'does not answer' },
    );
    await assert.rejects(ask(secret, '/', at), { message: 'does not answer' });
  });
});
