/** Measures round trips between hosts, which also shows that each reaches the others at their addresses. */
import { on, once } from 'node:events';
import net from 'node:net';
import { freePort } from '../../src/cluster/ports.js';
import { median } from '../statistics.js';

const TRIPS = 51;
const TIMEOUT_MS = 10_000;

export interface Echo {
  readonly address: string;
  readonly port: number;
}

/** Answers each byte with a byte, until `signal` fires. */
export async function startEcho(address: string, signal: AbortSignal): Promise<Echo> {
  const port = await freePort(address);
  const server = net.createServer({ noDelay: true }, (socket) => {
    socket.on('error', () => socket.destroy()).setTimeout(TIMEOUT_MS, () => socket.destroy());
    socket.pipe(socket);
  });
  await once(server.listen({ host: address, port, signal }), 'listening');
  return { address, port };
}

/** Returns the median. Throws the socket's error, or that of a time-out. */
export async function roundTripMs({ address, port }: Echo): Promise<number> {
  const socket = net.connect({ host: address, port, noDelay: true });
  socket.setTimeout(TIMEOUT_MS, () => socket.destroy(new Error(`no answer for ${TIMEOUT_MS / 1000} s`)));
  socket.once('end', () => socket.destroy(new Error('the connection was closed')));
  try {
    await once(socket, 'connect');
    const answers = on(socket, 'data');
    const times = [];
    while (times.length < TRIPS) {
      const begun = performance.now();
      socket.write('.');
      await answers.next();
      times.push(performance.now() - begun);
    }
    return median(times);
  } finally {
    socket.destroy();
  }
}
