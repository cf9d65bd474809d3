/** A gateway's answers to clients when it has no server for them: here no storage node runs at all. */
import assert from 'node:assert/strict';
import net from 'node:net';
import { text } from 'node:stream/consumers';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { Gateway, type GatewayOptions } from '../../src/gateway/gateway.js';
import { eventually } from '../helpers/cluster.js';

describe('a gateway without a cluster', () => {
  const gateways: Gateway[] = [];
  const said: string[] = [];
  afterEach(async () => {
    for (const gateway of gateways.splice(0)) await gateway.close(0);
  });

  async function start(more: Partial<GatewayOptions> = {}): Promise<number> {
    const [port, readPort, nobody] = [await freePort(), await freePort(), await freePort()];
    const nodes = [{ host: '127.0.0.1', port: nobody }];
    const access = { volumeId: 'v', secret: Buffer.alloc(32), tls: null, nodes };
    const given = { access, host: '127.0.0.1', port, readPort, waitMs: 50, lagMsMax: 0, connectionsMax: 2 };
    gateways.push(await Gateway.start({ ...given, say: (line) => said.push(line), ...more }));
    return port;
  }
  const connect = async (port: number): Promise<void> => {
    const client = new pg.Client({ host: '127.0.0.1', port, user: 'u', database: 'd' });
    client.on('error', () => undefined); // it fails by its promise
    await client.connect();
  };
  /** Sends these bytes, and returns the response up to the end of the connection. */
  const answerTo = (port: number, bytes: Buffer | string): Promise<string> =>
    text(
      net.connect({ port, host: '127.0.0.1' }, function (this: net.Socket) {
        this.write(bytes);
      }),
    );

  it('lets clients wait, and then refuses them with an error as PostgreSQL does', async () => {
    await assert.rejects(connect(await start()), { code: '57P03', severity: 'FATAL' });
  });

  it('refuses clients beyond the limit, and accepts others when it is below the limit again', async () => {
    const port = await start();
    const silent = [1, 2].map(() => net.connect(port, '127.0.0.1').on('error', () => undefined));
    await Promise.all(silent.map((socket) => new Promise((resolve) => socket.once('connect', resolve))));
    await assert.rejects(connect(port), { code: '53300' });
    for (const socket of silent) socket.destroy();
    await eventually('there is room', () =>
      connect(port).then(
        () => false,
        (err: { code: string }) => err.code === '57P03',
      ),
    );
  });

  it('disconnects clients when it stops', async () => {
    const port = await start({ waitMs: 60_000 });
    const refused = assert.rejects(connect(port), { code: '57P03', message: /shutting down/ });
    await eventually('the client waits', () => gateways[0]!['route'].waiting > 0);
    await gateways[0]!.close(0);
    await refused;
  });

  it('closes the connection of a client that speaks another protocol', async () => {
    const port = await start();
    assert.equal(await answerTo(port, 'GET / HTTP/1.1\r\n\r\n'), '');
    assert.equal(await answerTo(port, Buffer.alloc(64)), '');
  });

  it('reports why it finds no server', async () => {
    said.length = 0;
    await start();
    await eventually('it is said', () =>
      said.some((line) =>
        /^0 storage nodes answer, 1 are needed \(cannot connect to .*ECONNREFUSED.*\): clients wait/.test(
          line,
        ),
      ),
    );
  });
});
