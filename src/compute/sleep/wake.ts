/** Wakes other computes by connecting to their activators. */
import { readdirSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import type { ComputeConfig } from '../config.js';
import { activatorSocketPath } from '../dirs.js';
import { readRoster } from '../failover/roster.js';

/** SSLRequest: a client's first packet, and one that needs no account. */
const FIRST_PACKET = Buffer.from('0000000804d2162f', 'hex');
const WAKE_REQUEST = Buffer.from('POST /wake HTTP/1.1\r\n\r\n');
const ANSWER_MS = 60_000;

interface Address {
  readonly host: string;
  readonly port: number;
}

/** The host in a compute's heartbeat may be a list, as in PostgreSQL's listen_addresses. */
export function addressOf({ host, port }: Address): Address {
  return { host: host.split(',')[0]!, port };
}

/** Wakes a compute as a client does, and returns when it answers. Throws COMPUTE_WAKE. */
export function wakeByConnecting(compute: Address): Promise<void> {
  return exchange(addressOf(compute), FIRST_PACKET);
}

/** Wakes the other computes of the volume: those of this host, and those in the roster. A failure is only logged. */
export async function wakeOthers({ socketDir, name }: ComputeConfig, log: Logger): Promise<void> {
  const activators = readdirSync(socketDir)
    .map((file) => path.join(socketDir, file))
    .filter(
      (file) =>
        file.startsWith(activatorSocketPath(socketDir, '')) && file !== activatorSocketPath(socketDir, name),
    );
  const attempts = [
    ...activators.map((activator) => exchange({ path: activator }, WAKE_REQUEST)),
    ...readRoster(socketDir).flatMap((other) => (other.name === name ? [] : wakeByConnecting(other))),
  ];
  for (const result of await Promise.allSettled(attempts))
    if (result.status === 'rejected') log.info(errorMessage(result.reason));
}

async function exchange(at: net.NetConnectOpts, request: Buffer): Promise<void> {
  const socket = net.connect(at);
  const where = 'path' in at ? at.path : `${at.host}:${at.port}`;
  await new Promise<void>((resolve, reject) => {
    const fail = (why: string): void =>
      reject(
        new DbError('COMPUTE_WAKE', `could not wake the compute at ${where}: ${why}`, {
          hint: 'Check it on its host with: aurora status',
        }),
      );
    socket.setTimeout(ANSWER_MS, () => fail(`no answer within ${ANSWER_MS / 1000} s`));
    socket.on('error', (err) => fail(err.message));
    socket.on('close', () => fail('it closed the connection'));
    socket.on('data', () => resolve());
    socket.write(request);
  }).finally(() => socket.destroy());
}
