// TLS between daemons: both sides verify, a certificate speaks for its own
// member only, nothing falls back to plain text, and a man in the middle
// who holds a good certificate of the cluster can relay bytes but no proof.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import https from 'node:https';
import net from 'node:net';
import path from 'node:path';
import tls from 'node:tls';
import {
  CertificateAuthority,
  describeCertificate,
  ensureMember,
} from '../../src/cluster/tls/certificates.js';
import { isDbError } from '../../src/base/errors.js';
import {
  TlsCredentials,
  daysUntil,
  isLoopback,
  requireTls,
  type TlsFiles,
  type TlsIdentity,
} from '../../src/net/security/tls.js';
import { FrameServers } from './frame-server.js';
import { certificateWarnings } from '../../src/cluster/tls/tool.js';
import { clockWarning } from '../../src/cluster/hosts/join/fetch-invitation.js';
import { useDirectory } from '../helpers/fixture.js';

describe('net: TLS connections', () => {
  const temp = useDirectory();
  const servers = new FrameServers();
  let ca: CertificateAuthority;
  let foreign: CertificateAuthority;
  const code = (expected: string) => (err: unknown) => isDbError(err, expected);

  before(async () => {
    ca = await CertificateAuthority.create(temp.path('ca'), 'vol');
    foreign = await CertificateAuthority.create(temp.path('foreign'), 'other');
  });
  afterEach(() => servers.close());

  async function member(identity: TlsIdentity, from = ca, hosts = ['127.0.0.1']): Promise<TlsCredentials> {
    return TlsCredentials.load(await from.issue(identity, identity.startsWith('node:') ? hosts : []));
  }

  /** Credentials with a certificate from `from` that trust the cluster's CA. */
  async function stranger(identity: TlsIdentity, from: CertificateAuthority): Promise<TlsCredentials> {
    const files = await from.issue(identity, ['127.0.0.1']);
    return TlsCredentials.load({ ...files, caFile: path.join(ca.dir, 'ca.crt') });
  }

  async function withClockAhead<T>(days: number, work: () => Promise<T> | T): Promise<T> {
    const { now } = Date;
    Date.now = () => now() + days * 86_400_000;
    try {
      return await work();
    } finally {
      Date.now = now;
    }
  }

  it('accept a certificate that a host with a clock ahead has issued', async () => {
    const files = await withClockAhead(1, () => ca.issue('tool', []));
    const { port } = await servers.serve({ tls: await member('node:1') });
    const client = await servers.connect(port, { tls: TlsCredentials.load(files), role: 'tool' });
    assert.deepEqual(await client.status(), { id: '1' });
  });

  it("name a joining host's clock when it differs", () => {
    assert.equal(clockWarning({ aheadMs: 900, isInDate: true }), null);
    assert.match(clockWarning({ aheadMs: 7_200_000, isInDate: true })!, /clock is 120 min ahead of/);
    assert.throws(() => clockWarning({ aheadMs: -7_200_000, isInDate: false }), {
      code: 'CLUSTER_CLOCK',
      message: /120 min behind/,
    });
  });

  it('keep the certificate of an IPv6 address, however that is spelled', async () => {
    const issued = async (...hosts: string[]): Promise<string> =>
      readFileSync((await ensureMember(ca.dir, 'node:6', hosts)).certFile, 'utf8');
    const first = await issued('::1', '2001:db8::a');
    assert.equal(await issued('::1', '2001:DB8:0::A'), first);
    assert.notEqual(await issued('2001:db8::b'), first);
  });

  it('warn of a certificate in its last 30 days', async () => {
    const own = await CertificateAuthority.create(temp.path('ending'), 'vol');
    const { certFile } = await own.issue('tool', []);
    const after = (days: number): Promise<string[]> =>
      withClockAhead(days, () => certificateWarnings(own.dir, { kind: 'own' }));
    assert.deepEqual(await after(330), []);
    assert.deepEqual(await after(355), [
      `the certificate ${certFile} expires within 10 days: run "aurora cert renew"`,
    ]);
    assert.match((await after(366)).join(), /has expired/);
  });

  it('authenticate both ways, under TLS 1.3, with requests and HTTP', async () => {
    const { port, sessions, refused } = await servers.serve({ tls: await member('node:1') });
    const client = await servers.connect(port, { tls: await member('compute:primary'), nodeId: '1' });
    assert.deepEqual(await client.status(), { id: '1' });
    assert.equal(sessions[0]!.clientId, 'primary');
    const { context } = await member('tool');
    const request = https.get({ host: '127.0.0.1', port, path: '/metrics', ...context });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    assert.equal(response.statusCode, 200);
    assert.equal((response.socket as tls.TLSSocket).getProtocol(), 'TLSv1.3');
    response.resume();
    await once(response, 'close');
    assert.deepEqual(refused, []);
  });

  it('tell both sides which of them speaks TLS', async () => {
    const secure = await servers.serve({ tls: await member('node:1') });
    await assert.rejects(servers.connect(secure.port), code('NET_TLS_REQUIRED'));
    assert.equal(await secure.nextRefusal(), 'NET_TLS_REQUIRED');
    const plain = await servers.serve();
    await assert.rejects(
      servers.connect(plain.port, { tls: await member('compute:primary') }),
      code('NET_TLS_NOT_SPOKEN'),
    );
    assert.equal(await plain.nextRefusal(), 'NET_TLS_NOT_SPOKEN');
  });

  it('never fall back: a client with a certificate sends nothing in plain text, whatever the other side says', async () => {
    const heard: Buffer[] = [];
    const bait = net.createServer((socket) => {
      socket.on('error', () => undefined);
      socket.on('data', (bytes) => {
        heard.push(bytes as Buffer);
        socket.end('HTTP/1.1 426 Upgrade Required\r\nX-Aurora-Code: NET_TLS_NOT_SPOKEN\r\n\r\n');
      });
    });
    bait.listen(0, '127.0.0.1');
    await once(bait, 'listening');
    servers.defer(() => void bait.close());
    const { port } = bait.address() as net.AddressInfo;
    await assert.rejects(servers.connect(port, { tls: await member('tool') }), code('NET_TLS_NOT_SPOKEN'));
    assert.equal(Buffer.concat(heard)[0], 0x16, 'a TLS handshake and nothing else');
    assert.ok(!Buffer.concat(heard).includes('HTTP/1.1'));
  });

  it('refuse TLS below 1.3', async () => {
    const { port, nextRefusal } = await servers.serve({ tls: await member('node:1') });
    const { context } = await member('tool');
    const socket = tls.connect({
      ...context,
      host: '127.0.0.1',
      port,
      minVersion: 'TLSv1.2',
      maxVersion: 'TLSv1.2',
    });
    await assert.rejects(once(socket, 'secureConnect'), { code: 'ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION' });
    assert.equal(await nextRefusal(), 'NET_TLS_FAILED');
  });

  it("refuse a client without a certificate, with another CA's, and one that names no member", async () => {
    const { port, nextRefusal, sessions } = await servers.serve({ tls: await member('node:1') });
    const bare = tls.connect({ host: '127.0.0.1', port, ca: readFileSync(path.join(ca.dir, 'ca.crt')) });
    bare.resume();
    await once(bare, 'close');
    assert.equal(await nextRefusal(), 'NET_TLS_CERTIFICATE');
    const alien = await stranger('compute:primary', foreign);
    await assert.rejects(servers.connect(port, { tls: alien }), code('NET_TLS_CERTIFICATE'));
    assert.equal(await nextRefusal(), 'NET_TLS_CERTIFICATE');
    const nameless = TlsCredentials.load(await ca.issue('' as TlsIdentity, ['127.0.0.1']));
    await assert.rejects(servers.connect(port, { tls: nameless }), code('NET_TLS_IDENTITY'));
    assert.equal(await nextRefusal(), 'NET_TLS_IDENTITY');
    assert.equal(sessions.length, 0);
  });

  it('refuse a certificate that belongs to another member', async () => {
    const { port, nextRefusal, sessions } = await servers.serve({ tls: await member('node:1') });
    const node3 = await member('node:3');
    await assert.rejects(
      servers.connect(port, { tls: node3, role: 'peer', clientId: '2' }),
      code('NET_TLS_IDENTITY'),
    );
    assert.equal(await nextRefusal(), 'NET_TLS_IDENTITY');
    await assert.rejects(servers.connect(port, { tls: node3, role: 'compute' }), code('NET_TLS_IDENTITY'));
    await assert.rejects(servers.connect(port, { tls: await member('tool') }), code('NET_TLS_IDENTITY'));
    assert.equal(sessions.length, 0);
    await servers.connect(port, { tls: node3, role: 'peer', clientId: '3' });
    await servers.connect(port, { tls: node3, role: 'tool', clientId: 'status' });
    assert.deepEqual(
      sessions.map((s) => `${s.role} ${s.clientId}`),
      ['peer 3', 'tool status'],
    );
  });

  it('refuse a node with the certificate of another node, of another CA, of another address', async () => {
    const tool = await member('tool');
    const asTool = { tls: tool, role: 'tool' } as const;
    const imposter = await servers.serve({ tls: await member('node:2') }); // says that it is node 1
    await assert.rejects(
      servers.connect(imposter.port, { ...asTool, nodeId: '1' }),
      code('NET_TLS_IDENTITY'),
    );
    await assert.rejects(servers.connect(imposter.port, asTool), code('NET_TLS_IDENTITY'));
    const alien = await servers.serve({ tls: await stranger('node:1', foreign) });
    await assert.rejects(servers.connect(alien.port, asTool), code('NET_TLS_CERTIFICATE'));
    const moved = await servers.serve({ tls: await member('node:1', ca, ['192.0.2.1']) });
    await assert.rejects(servers.connect(moved.port, asTool), code('NET_TLS_IDENTITY'));
    const client = await servers.serve({ tls: await member('compute:primary') }); // no server's certificate
    await assert.rejects(servers.connect(client.port, asTool), code('NET_TLS_CERTIFICATE'));
  });

  it('bind the proof to the connection: a man in the middle with a good certificate cannot relay it', async () => {
    // Node 3 fell into wrong hands, and sits where node 1 is dialled. It
    // holds a certificate that names every node, and passes all bytes on.
    const honest = await servers.serve({ tls: await member('node:1') });
    const evil = await member('node:1');
    const relay = tls.createServer({ ...evil.context, requestCert: true }, (inner) => {
      const outer = tls.connect({
        ...evil.context,
        host: '127.0.0.1',
        port: honest.port,
        checkServerIdentity: () => undefined,
      });
      inner.pipe(outer).pipe(inner);
      for (const end of [inner, outer]) end.on('error', () => (inner.destroy(), outer.destroy()));
    });
    relay.listen(0, '127.0.0.1');
    await once(relay, 'listening');
    servers.defer(() => void relay.close());
    const { port } = relay.address() as net.AddressInfo;
    await assert.rejects(
      servers.connect(port, { tls: await member('tool'), role: 'tool' }),
      code('NET_AUTH'),
    );
    assert.equal(await honest.nextRefusal(), 'NET_AUTH');
    assert.equal(honest.sessions.length, 0);
  });

  it('use a certificate that is renewed on disk, without a restart', async () => {
    const files = await ca.issue('node:1', ['127.0.0.1']);
    const credentials = TlsCredentials.load(files);
    const lookAgain = (): unknown => Object.assign(credentials, { checkedMs: -1e9 }); // the pause between looks at the files is over
    lookAgain();
    const { port } = await servers.serve({ tls: credentials });
    const shown = async (): Promise<string> => {
      const client = tls.connect({ ...(await member('tool')).context, host: '127.0.0.1', port });
      await once(client, 'secureConnect');
      const { serialNumber } = client.getPeerCertificate();
      client.destroy();
      return serialNumber;
    };
    const before = await shown();
    await ca.issue('node:1', ['127.0.0.1']);
    lookAgain();
    assert.notEqual(await shown(), before);
    writeFileSync(files.certFile, 'torn', { mode: 0o600 });
    lookAgain();
    assert.throws(() => credentials.refresh(), code('USAGE_TLS'));
    assert.equal(credentials.identities[0], 'node:1'); // and continues with what it had
  });

  it('refuse files that are open to others, do not belong together, or are outside their validity period', async () => {
    const files = await ca.issue('tool', []);
    const other = await foreign.issue('tool', []);
    chmodSync(files.keyFile, 0o644);
    assert.throws(() => TlsCredentials.load(files), code('USAGE_TLS'));
    chmodSync(files.keyFile, 0o600);
    const bad: [Partial<TlsFiles>, RegExp][] = [
      [{ keyFile: other.keyFile }, /is not the key of the certificate/],
      [{ certFile: temp.path('absent') }, /cannot read/],
      [{ caFile: path.join(ca.dir, 'ca.key') }, /is not valid PEM/],
    ];
    for (const [wrong, message] of bad)
      assert.throws(
        () => TlsCredentials.load({ ...files, ...wrong }),
        (err: Error) =>
          code('USAGE_TLS')(err) && message.test(err.message) && !/BEGIN|PRIVATE/.test(err.message),
      );
  });

  it('issue certificates that are missing or about to expire, keep good ones, and report a missing CA key', async () => {
    const dir = temp.path('ensured');
    await CertificateAuthority.create(dir, 'vol');
    const files = await ensureMember(dir, 'node:1', ['127.0.0.1']);
    const first = readFileSync(files.certFile, 'utf8');
    await ensureMember(dir, 'node:1', ['127.0.0.1']);
    assert.equal(readFileSync(files.certFile, 'utf8'), first);
    await ensureMember(dir, 'node:1', ['127.0.0.1', '192.0.2.7']);
    assert.deepEqual(describeCertificate(files.certFile).hosts, ['127.0.0.1', '192.0.2.7']);
    rmSync(path.join(dir, 'ca.key'));
    await ensureMember(dir, 'node:1', ['127.0.0.1']);
    await assert.rejects(ensureMember(dir, 'node:2', ['127.0.0.1']), code('CLUSTER_NO_CA'));
  });

  it('extend a CA that would expire before a new certificate, and still trust what it had signed', async () => {
    const own = await CertificateAuthority.create(temp.path('aged'), 'vol');
    const before = await member('node:1', own);
    const { caFile } = before.files;
    const former = new X509Certificate(readFileSync(caFile));
    const files = await withClockAhead(3400, () => own.issue('tool', []));
    const after = TlsCredentials.load(files);
    assert.equal(Math.round(daysUntil(before.authorityNotAfter)), 3650);
    assert.equal(Math.round(daysUntil(after.authorityNotAfter)), 3400 + 3650);
    assert.equal(Math.round(daysUntil(after.notAfter)), 3400 + 365);
    assert.notEqual(new X509Certificate(readFileSync(caFile)).serialNumber, former.serialNumber);
    // Each side has only its own ca.crt.
    const server = tls.createServer({ ...before.context, requestCert: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = tls.connect({
      ...after.context,
      host: '127.0.0.1',
      port: (server.address() as net.AddressInfo).port,
    });
    try {
      const [[accepted]] = await Promise.all([
        once(server, 'secureConnection'),
        once(client, 'secureConnect'),
      ]);
      assert.deepEqual([(accepted as tls.TLSSocket).authorized, client.authorized], [true, true]);
    } finally {
      client.destroy();
      server.close();
    }
  });

  it('know which addresses only this machine can reach', () => {
    for (const host of ['127.0.0.1', '127.9.9.9', '::1', 'localhost', '::ffff:127.0.0.1']) {
      assert.ok(isLoopback(host), host);
      requireTls('host', host, null, false);
    }
    for (const host of [
      '0.0.0.0',
      '::',
      '10.0.0.1',
      '127.evil.example',
      '128.0.0.1',
      'localhost.example',
      '',
    ]) {
      assert.ok(!isLoopback(host), host);
      assert.throws(() => requireTls('host', host, null, false), code('USAGE_TLS_REQUIRED'));
      requireTls('host', host, null, true);
    }
  });
});
