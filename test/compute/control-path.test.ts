/** Sockets are created only at paths that the system accepts. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import { controlSocketPath, fitsSocketPaths } from '../../src/compute/control/status.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the control socket', () => {
  const temp = useDirectory('for each test');

  it('fits into every accepted directory, with the longest name of a compute', async () => {
    let directory = temp.path('f');
    while (fitsSocketPaths(`${directory}f`)) directory += 'f';
    await fs.mkdir(directory);
    const socket = controlSocketPath(directory, 'c'.repeat(32));
    const server = net.createServer().listen(socket);
    await once(server, 'listening');
    assert.ok((await fs.stat(socket)).isSocket());
    server.close();
    assert.equal(Buffer.byteLength(socket), 107);
  });
});
