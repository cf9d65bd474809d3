/** The first packets of PostgreSQL's protocol as a gateway reads and writes them. */
import assert from 'node:assert/strict';
import { errorResponse } from '../../src/pgwire/frames.js';
import { KeyFinder, keyOfCancel, parseOpening } from '../../src/pgwire/startup.js';

const packet = (code: number, body = ''): Buffer => {
  const bytes = Buffer.alloc(8 + body.length);
  bytes.writeUInt32BE(bytes.length, 0);
  bytes.writeUInt32BE(code, 4);
  bytes.write(body, 8, 'latin1');
  return bytes;
};
const message = (type: string, body: string): Buffer => {
  const bytes = Buffer.alloc(5 + body.length);
  bytes.write(type, 0, 'latin1');
  bytes.writeUInt32BE(4 + body.length, 1);
  bytes.write(body, 5, 'latin1');
  return bytes;
};

describe('the start of a session, as a gateway sees it', () => {
  it('yields the kind of the first packet, once all of it has come', () => {
    const startup = packet(196608, 'user\0me\0\0');
    assert.equal(parseOpening(startup.subarray(0, 7)), null);
    assert.equal(parseOpening(startup.subarray(0, -1)), null);
    const kind = (bytes: Buffer): string => (parseOpening(bytes) as { kind: string }).kind;
    assert.equal(kind(startup), 'startup');
    assert.equal(kind(packet(80877103)), 'encryption');
    assert.equal(kind(packet(80877104)), 'encryption');
    assert.equal(kind(packet(80877102, 'pid.secret')), 'cancel');
    assert.equal(kind(Buffer.from([0x16, 3, 1])), 'tls');
  });

  it('may have 10,000 bytes after the length word, as with PostgreSQL', () => {
    const longest = packet(196608, 'x'.repeat(9996));
    assert.deepEqual(parseOpening(longest), { kind: 'startup', packet: longest });
    assert.equal(parseOpening(packet(196608, 'x'.repeat(9997))), 'bad');
  });

  it('is refused in another protocol, whatever length it names', () => {
    assert.equal(parseOpening(Buffer.from('GET / HTTP/1.1\r\n')), 'bad');
    assert.equal(parseOpening(Buffer.alloc(8)), 'bad');
  });

  it('yields the key that cancels a session, in pieces of any size', () => {
    const key = 'pid.a longer secret';
    const said = Buffer.concat([
      message('R', '\0\0\0\0'),
      message('S', 'TimeZone\0UTC\0'),
      message('K', key),
      message('Z', 'I'),
    ]);
    for (const size of [1, 7, said.length]) {
      for (const before of ['', 'N', 'NN']) {
        const bytes = Buffer.concat([Buffer.from(before), said]);
        const finder = new KeyFinder();
        for (let at = 0, done = false; at < bytes.length && !done; at += size)
          done = finder.push(bytes.subarray(at, at + size));
        assert.equal(finder.key, keyOfCancel(packet(80877102, key)));
      }
    }
  });

  it('is not searched for a key when it is encrypted, or of another protocol', () => {
    for (const bytes of ['S', 'NS', 'G', 'HTTP/1.1 200 OK\r\n']) {
      const finder = new KeyFinder();
      assert.equal(finder.push(Buffer.from(bytes)), true, bytes);
      assert.equal(finder.key, null);
    }
  });

  it('ends with an error as PostgreSQL writes it', () => {
    const bytes = errorResponse('FATAL', '57P03', 'not yet');
    assert.equal(bytes.toString('latin1', 0, 1), 'E');
    assert.equal(bytes.readUInt32BE(1), bytes.length - 1);
    assert.equal(bytes.toString('latin1', 5), 'SFATAL\0VFATAL\0C57P03\0Mnot yet\0\0');
  });
});
