/** The gateway's part in the login of a client that named its branch in the user name. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { beginLogin } from '../../src/gateway/md5-login.js';
import { md5Verifier } from '../../src/pgwire/client/password.js';
import { cstring, int32, message } from '../../src/pgwire/frames.js';

const SALT = Buffer.from('salt');
const ASK_MD5 = message('R', int32(5), SALT);
const NOTHING = Buffer.alloc(0);

/** A peer that sends these bytes one at a time, and then ends if it is told to. */
function peer(remoteAddress: string, bytes: Buffer, ends = false): Socket & { got: Buffer } {
  const socket: Duplex & { got: Buffer } = Object.assign(
    new Duplex({
      objectMode: true,
      read: () => undefined,
      write: (chunk: Buffer, _, done) => done(void (socket.got = Buffer.concat([socket.got, chunk]))),
    }),
    { got: NOTHING, remoteAddress },
  );
  for (const byte of bytes) socket.push(Buffer.of(byte));
  if (ends) socket.push(null);
  return socket as Socket & { got: Buffer };
}

const logIn = (client: Socket, fromServer: Buffer): ReturnType<typeof beginLogin> =>
  beginLogin(client, peer('', fromServer), Buffer.from('app'), NOTHING);

describe('a login with a label in the user name', () => {
  it("answers a request for MD5 with the role's own name", async () => {
    const client = peer('127.0.0.1', message('p', cstring('secret')));
    const negotiation = message('v', int32(0), int32(0));
    const begun = await logIn(client, Buffer.concat([negotiation, ASK_MD5]));
    assert.deepEqual(client.got, Buffer.concat([negotiation, message('R', int32(3))]));
    const proof = createHash('md5').update(md5Verifier('secret', 'app').slice(3)).update(SALT).digest('hex');
    assert.deepEqual(begun, { toClient: NOTHING, toServer: message('p', cstring(`md5${proof}`)) });
  });

  it('never asks for a password in plain text over a network', async () => {
    const client = peer('192.0.2.1', NOTHING);
    assert.equal(await logIn(client, ASK_MD5), null);
    assert.match(client.got.toString(), /^E.*MD5 password needs TLS/s);
  });

  it('passes other requests on, and ends when the client does', async () => {
    const scram = message('R', int32(10), cstring('SCRAM-SHA-256'), cstring(''));
    assert.deepEqual(await logIn(peer('192.0.2.1', NOTHING), scram), { toClient: scram, toServer: NOTHING });
    assert.equal(await logIn(peer('127.0.0.1', Buffer.from('p'), true), ASK_MD5), null);
  });
});
