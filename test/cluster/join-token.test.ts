/**
 * Join tokens: only a token's holder can read or make its invitation, and each invitation serves one host.
 */
import assert from 'node:assert/strict';
import {
  newToken,
  parseToken,
  seal,
  tokenText,
  unseal,
  type Invitation,
} from '../../src/cluster/hosts/join/token.js';
import { Invitations } from '../../src/storage/node/invitations.js';

const invitation: Invitation = {
  parts: ['storage'],
  name: null,
  volume: { volumeId: 'v', systemId: '7', superuser: 'Ünal "x"', createdAt: '2026-01-01T00:00:00Z' },
  configuration: {
    generation: 1,
    members: [{ id: '1', host: '10.0.0.1', port: 5440, zone: '', voter: true }],
    writeQuorum: 1,
    readQuorum: 1,
  },
  settled: 1,
  retired: [],
  secret: 'secret\n',
  authority: { 'ca.crt': 'certificate', 'ca.key': 'key' },
};
const nodes = [
  { host: '10.0.0.1', port: 5440 },
  { host: 'fd00::2', port: 5441 },
  { host: 'node-3.example.org', port: 5442 },
];

describe('a join token', () => {
  it('opens its invitation after it was copied as text, also with blanks around it', () => {
    const token = { ...newToken(), nodes };
    const parsed = parseToken(` ${tokenText(token)}\n`);
    assert.deepEqual(parsed, token);
    assert.deepEqual(unseal(parsed, seal(token, invitation)), invitation);
  });

  it('is refused when it is incomplete or invalid', () => {
    const text = tokenText({ ...newToken(), nodes });
    for (const bad of [
      '',
      'aurora',
      text.slice(0, 30),
      text.replace(/@.*/, ''),
      text.replace('aurora-', ''),
      `${text}:x`,
      text.replace(/-(.)/, '-'),
    ])
      assert.throws(() => parseToken(bad), { code: 'USAGE_TOKEN' }, bad);
  });

  it('does not open an invitation that another token sealed, or that was changed', () => {
    const token = newToken();
    const sealed = seal(token, invitation);
    assert.throws(() => unseal(newToken(), sealed), { code: 'USAGE_TOKEN' });
    assert.throws(() => unseal({ ...token, id: newToken().id }, sealed), { code: 'USAGE_TOKEN' });
    for (const at of [0, 13, sealed.length - 1]) {
      const changed = Buffer.from(sealed);
      changed[at]! ^= 1;
      assert.throws(() => unseal(token, changed), { code: 'USAGE_TOKEN' });
    }
    assert.throws(() => unseal(token, Buffer.alloc(0)), { code: 'USAGE_TOKEN' });
    assert.equal(sealed.includes('secret'), false);
  });
});

describe('invitations on a storage node', () => {
  it('are handed out once, and only while they are valid', () => {
    let now = 0;
    const invitations = new Invitations(() => now);
    assert.equal(invitations.isOpen, false);
    invitations.offer('a', 1000, Buffer.from('for a'));
    invitations.offer('b', 2000, Buffer.from('for b'));
    assert.equal(invitations.take('a')?.toString(), 'for a');
    assert.equal(invitations.take('a'), null);
    now = 2000;
    assert.equal(invitations.isOpen, false);
    assert.equal(invitations.take('b'), null);
  });

  it('can be revoked, and are limited in number', () => {
    const invitations = new Invitations();
    for (let i = 0; i < 64; i++) invitations.offer(String(i), 60_000, Buffer.alloc(1));
    assert.throws(() => invitations.offer('more', 60_000, Buffer.alloc(1)), { code: 'USAGE_INVITATIONS' });
    invitations.take('7');
    invitations.offer('more', 60_000, Buffer.from('x'));
    assert.equal(invitations.take('7'), null);
    assert.equal(invitations.take('more')?.toString(), 'x');
  });
});
