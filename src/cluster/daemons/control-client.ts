/** Sends requests to a compute's daemon over its control socket. */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { isDbError } from '../../base/errors.js';
import { askDaemon } from '../../net/control-socket.js';
import { activatorSocketPath } from '../../compute/dirs.js';
import { controlSocketPath, type ComputeStatus } from '../../compute/control/status.js';

const STATUS_MS = 3000;

/**
 * Sends one request: HTTP on a unix socket, in a directory of the cluster that has mode 0700. While a compute
 * is asleep and has no daemon, its activator answers.
 */
export async function controlRequest<T>(
  socketPath: string,
  method: 'GET' | 'POST',
  path: string,
  timeoutMs: number,
): Promise<T> {
  try {
    return await askDaemon<T>(socketPath, method, path, timeoutMs);
  } catch (err) {
    const activator = activatorBeside(socketPath);
    if (!isDbError(err, 'NET_CONTROL') || !existsSync(activator)) throw err;
    return askDaemon<T>(activator, method, path, timeoutMs);
  }
}

/** The socket of the activator that belongs to this control socket. */
function activatorBeside(controlSocket: string): string {
  const socketDir = dirname(controlSocket);
  return activatorSocketPath(socketDir, controlSocket.slice(controlSocketPath(socketDir, '').length));
}

/** Returns a compute's status. Throws NET_CONTROL, NET_TIMEOUT. */
export function computeStatus(
  { socketDir }: { readonly socketDir: string },
  name: string,
  timeoutMs: number = STATUS_MS,
): Promise<ComputeStatus> {
  return controlRequest<ComputeStatus>(controlSocketPath(socketDir, name), 'GET', '/status', timeoutMs);
}
