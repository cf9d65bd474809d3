/** The private parts of Node.js that src/net/socket-handle.ts relies on. A new Node.js may change any of them. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { closeSync, fstatSync, openSync, writeSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { Worker } from 'node:worker_threads';
import { descriptorOf, DetachedSocket, readingInto } from '../../src/net/socket-handle.js';

const broken = (what: string): string =>
  `src/net/socket-handle.ts does not work on Node.js ${process.version}: ${what}`;

/** Takes over a descriptor as the log thread does, echoes what it reads, and closes it when the client does. */
const ECHO = `
  const socket = new (require('node:net').Socket)({ fd: require('node:worker_threads').workerData });
  socket.pipe(socket);
`;

function kindOf(fd: number): 'socket' | 'file' | 'other' | 'closed' {
  try {
    const stat = fstatSync(fd);
    return stat.isSocket() ? 'socket' : stat.isFile() ? 'file' : 'other';
  } catch (err) {
    if ((err as NodeJS.ErrnoException).code === 'EBADF') return 'closed';
    throw err;
  }
}

/** Waits for an event; `otherwise` says what its absence means. */
async function event(from: Socket | Worker, name: string, otherwise: string): Promise<unknown> {
  try {
    return (await once(from, name, { signal: AbortSignal.timeout(30_000) }))[0];
  } catch (cause) {
    throw new Error(broken(otherwise), { cause });
  }
}

describe('the private handle of a socket', () => {
  let client: Socket;
  let accepted: Socket;
  let worker: Worker | undefined;

  beforeEach(async () => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    client = connect((server.address() as AddressInfo).port, '127.0.0.1');
    [accepted] = (await once(server, 'connection')) as [Socket];
    server.close();
    // A storage node has read the preface of an append channel before it detaches the socket.
    client.write('preface');
    await once(accepted, 'data');
  });

  afterEach(async () => {
    client.destroy();
    accepted.destroy();
    await worker?.terminate();
  });

  /** Moves the accepted socket to a worker, checks that the worker serves it, and has the worker close it. */
  async function serveOnWorker(): Promise<DetachedSocket> {
    const detached = new DetachedSocket(accepted);
    await event(accepted, 'close', 'a socket without a handle does not emit "close"');
    assert.equal(kindOf(detached.fd), 'socket', broken('destroy() has closed the descriptor'));
    // Sent before the worker runs: if this thread were still reading, it would take the byte.
    client.write('x');
    worker = new Worker(ECHO, { eval: true, execArgv: [], workerData: detached.fd });
    const [echo] = await Promise.all([
      event(client, 'data', 'the worker does not get the bytes of the connection').finally(() =>
        client.end(),
      ),
      event(worker, 'exit', 'a worker cannot serve and close the descriptor'),
    ]);
    assert.equal(String(echo), 'x');
    assert.equal(kindOf(detached.fd), 'closed', broken('the worker has not closed the descriptor'));
    return detached;
  }

  it('has the members that we use', () => {
    const handle = (accepted as unknown as { _handle?: Record<string, unknown> })._handle;
    assert.equal(typeof handle?.['fd'], 'number', broken('there is no socket._handle.fd'));
    for (const name of ['readStop', 'unref', 'close'])
      assert.equal(typeof handle?.[name], 'function', broken(`there is no socket._handle.${name}()`));
  });

  it('has the descriptor of the connection until the socket is closed', async () => {
    const fd = descriptorOf(accepted);
    assert.ok(fd !== null, broken('an open socket has no descriptor'));
    writeSync(fd, 'x');
    assert.equal(String(await event(client, 'data', 'a write to the descriptor does not arrive')), 'x');
    accepted.destroy();
    assert.equal(descriptorOf(accepted), null, broken('a closed socket still has a descriptor'));
  });

  it('lets a worker take over the connection, and is then freed without leaving a descriptor', async () => {
    const detached = await serveOnWorker();
    assert.ok(detached.release(), broken('a free descriptor number cannot be reclaimed'));
    assert.equal(kindOf(detached.fd), 'closed', broken('the handle does not close its descriptor at once'));
  });

  it('is not freed while another file has its descriptor number', async () => {
    const detached = await serveOnWorker();
    const files: number[] = [];
    try {
      do files.push(openSync(import.meta.filename, 'r'));
      while (files.at(-1)! < detached.fd);
      assert.equal(detached.release(), false);
      assert.equal(kindOf(detached.fd), 'file', broken("another file's descriptor was closed"));
    } finally {
      for (const fd of files) closeSync(fd);
    }
    assert.ok(detached.release(), broken('a free descriptor number cannot be reclaimed'));
  });
});

describe('a socket that a server has accepted', () => {
  it('can read into a given buffer, write, and close with its peer', async () => {
    const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
    client.write('hello');
    const [accepted] = (await once(server, 'connection')) as [Socket];
    server.close();
    const buffer = Buffer.alloc(16);
    const socket: Socket = readingInto(accepted, buffer, (length) =>
      socket.write(buffer.toString('latin1', 0, length)),
    );
    try {
      assert.equal(
        String(await event(client, 'data', 'a handle cannot move to a socket with onread')),
        'hello',
      );
    } finally {
      client.end();
    }
    await event(socket, 'close', 'a socket with a moved handle does not close');
  });
});
