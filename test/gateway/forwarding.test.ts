/** Only a gateway of the cluster can name a client's address, and it passes no client on to a server that cannot be told. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import net from 'node:net';
import { accessByDirectory } from '../../src/cli/gateway-access.js';
import { originOf } from '../../src/gateway/origin.js';
import { reach } from '../../src/gateway/reach.js';
import { Route } from '../../src/gateway/route.js';
import { FOREIGN_SERVER } from '../../src/gateway/unmet-rules.js';
import { forwardingKey, forwardingRequest, NONCE_BYTES, originMessage } from '../../src/pgwire/forwarding.js';
import { errorResponse, startupMessage, TERMINATE } from '../../src/pgwire/frames.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';

describe("a client's address", function () {
  this.timeout(PATIENCE_MS * 2);
  const request = forwardingRequest(randomBytes(NONCE_BYTES));
  let cluster: TestCluster;
  let route: Route;
  let key: string;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1 });
    const access = accessByDirectory(cluster.layout.root);
    key = forwardingKey(access.secret);
    route = new Route(access, { lagMsMax: 0, say: assert.fail });
  });
  after(async () => {
    await route?.close();
    await cluster?.destroy();
  });

  /** Returns the server's answer to a login. */
  async function logIn(origin: (challenge: Buffer) => Buffer): Promise<string> {
    const socket = net.connect(cluster.port, '127.0.0.1').on('error', () => undefined); // a refusal may be a reset
    socket.write(request);
    const [challenge] = (await once(socket, 'data')) as [Buffer];
    let answer = '';
    socket.on('data', (chunk: Buffer) => (answer += chunk.toString()));
    socket.write(Buffer.concat([origin(challenge), startupMessage({ user: 'postgres' }), TERMINATE]));
    await new Promise((resolve) => socket.once('close', resolve));
    return answer;
  }

  const reachFor = (address: string, port: number, given = key): ReturnType<typeof reach> =>
    reach(
      {
        route,
        server: { name: 'one', host: '127.0.0.1', port },
        purpose: 'write',
        origin: { address, port: 1, tls: null },
        key: given,
      },
      [],
    );

  it('is taken only with a proof for that connection and that address', async () => {
    let last: Buffer;
    const naming =
      (address: string, given = key) =>
      (challenge: Buffer): Buffer =>
        (last = originMessage(given, request, challenge, { address, port: 1 }));
    for (const address of ['192.0.2.1', '2001:db8::1'])
      assert.match(await logIn(naming(address)), new RegExp(`no pg_hba.conf entry for host "${address}"`));
    assert.equal(await logIn(() => last), '');
    assert.equal(await logIn(naming('127.0.0.1', 'another key')), '');
    assert.equal(await logIn((challenge) => naming('227.0.0.1')(challenge).fill('1', 0, 1)), '');
    assert.equal(await logIn(naming('no address')), '');
    assert.equal(await reachFor('127.0.0.1', cluster.port, 'another key'), FOREIGN_SERVER);
  });

  it('is required, so a plain PostgreSQL gets no clients', async () => {
    const refusal = errorResponse('FATAL', '0A000', 'unsupported frontend protocol');
    const plain = net.createServer((socket) => socket.once('data', () => socket.end(refusal)));
    await once(plain.listen(0, '127.0.0.1'), 'listening');
    const { port } = plain.address() as net.AddressInfo;
    try {
      for (const address of ['192.0.2.1', '127.0.0.1'])
        assert.equal(await reachFor(address, port), FOREIGN_SERVER);
    } finally {
      plain.close();
    }
  });

  it('has the form that rules match', () => {
    const addresses = ['::ffff:192.0.2.1', 'fe80::1%eth0', '::ffff:1'].map(
      (remoteAddress) => originOf({ remoteAddress, remotePort: 1 } as net.Socket, null)?.address,
    );
    assert.deepEqual(addresses, ['192.0.2.1', 'fe80::1', '::ffff:1']);
  });
});
