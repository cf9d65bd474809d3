/** Free TCP ports. */
import { randomInt } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { DbError, errorMessage } from '../base/errors.js';

/**
 * Ports are chosen below the range for outgoing connections, which begins at 32768 or 49152. In that range,
 * any connection could take a server's port while it is down, and prevent it from starting again.
 */
const PORT_MIN = 16_384;
const PORT_MAX = 32_767;
const TRIES = 100;

/**
 * Finds a TCP port that was free a moment ago, that no outgoing connection will take, and that is not in
 * `taken`.
 */
export async function freePort(host = '127.0.0.1', taken: Iterable<number> = []): Promise<number> {
  const others = new Set(taken);
  for (let i = 0; i < TRIES; i++) {
    const port = randomInt(PORT_MIN, PORT_MAX + 1);
    if (!others.has(port) && (await portIsFree(port, host)) && claim(port)) return port;
  }
  throw new DbError('CLUSTER_PORT', `no free port was found on ${host} between ${PORT_MIN} and ${PORT_MAX}`);
}

/**
 * The port of a stopped server looks free. Programs that create many clusters at once therefore share a
 * directory, AURORA_PORT_CLAIMS, with a file for each port that was chosen. Returns false if this port has
 * been claimed already.
 */
function claim(port: number): boolean {
  const directory = process.env['AURORA_PORT_CLAIMS'];
  if (!directory) return true;
  try {
    writeFileSync(path.join(directory, String(port)), '', { flag: 'wx' });
    return true;
  } catch (err) {
    if ((err as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw new DbError('CLUSTER_PORT', `could not claim port ${port}: ${errorMessage(err)}`, {
      hint: 'AURORA_PORT_CLAIMS must name a directory that you can write to.',
      cause: err,
    });
  }
}

export async function portIsFree(port: number, host = '127.0.0.1'): Promise<boolean> {
  const server = net.createServer();
  return new Promise((resolve, reject) => {
    server.once('error', (err: NodeJS.ErrnoException) => {
      if (err.code === 'EADDRINUSE') resolve(false);
      else
        reject(
          new DbError('CLUSTER_PORT', `could not listen on ${host} port ${port}: ${err.message}`, {
            cause: err,
          }),
        );
    });
    server.listen(port, host, () => server.close(() => resolve(true)));
  });
}

/** Throws CLUSTER_PORT_IN_USE, with `hint`. */
export async function assertPortFree(port: number, hint: string): Promise<void> {
  if (await portIsFree(port)) return;
  throw new DbError('CLUSTER_PORT_IN_USE', `port ${port} on 127.0.0.1 is already in use`, { hint });
}
