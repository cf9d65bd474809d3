import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import net from 'node:net';
import { freePort, portIsFree } from '../../src/cluster/ports.js';
import { tempDirectory } from '../helpers/fixture.js';

describe('ports that are chosen automatically', () => {
  it('are free, and not among those that the system gives to outgoing connections', async function () {
    if (process.platform !== 'linux') this.skip();
    const [from, to] = readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8')
      .split(/\s+/)
      .map(Number);
    for (let i = 0; i < 20; i++) {
      const port = await freePort();
      assert.ok(port < from! || port > to!, `${port} is within ${from} to ${to}`);
      const server = net.createServer().listen(port, '127.0.0.1');
      await once(server, 'listening');
      assert.equal(await portIsFree(port), false);
      server.close();
    }
  });

  it('are chosen only once among programs that share a directory of claims', async () => {
    const { dir, remove } = await tempDirectory();
    const before = process.env['AURORA_PORT_CLAIMS'];
    process.env['AURORA_PORT_CLAIMS'] = dir;
    try {
      // Without claims, 600 of 16,384 ports would all differ once in 60,000 runs.
      const ports: number[] = [];
      for (let i = 0; i < 600; i++) ports.push(await freePort());
      assert.equal(new Set(ports).size, ports.length);
      await remove();
      await assert.rejects(freePort(), { code: 'CLUSTER_PORT', hint: /AURORA_PORT_CLAIMS/ });
    } finally {
      if (before === undefined) delete process.env['AURORA_PORT_CLAIMS'];
      else process.env['AURORA_PORT_CLAIMS'] = before;
      await remove();
    }
  });
});
