/** Sends requests to a compute's daemon over its control socket. */
import { existsSync } from 'node:fs';
import http from 'node:http';
import { dirname } from 'node:path';
import { DbError, errorMessage, isDbError, type ErrorCode } from '../../engine/errors.js';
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
    return await ask<T>(socketPath, method, path, timeoutMs);
  } catch (err) {
    const activator = activatorBeside(socketPath);
    if (!isDbError(err, 'NET_CONTROL') || !existsSync(activator)) throw err;
    return ask<T>(activator, method, path, timeoutMs);
  }
}

/** The socket of the activator that belongs to this control socket. */
function activatorBeside(controlSocket: string): string {
  const socketDir = dirname(controlSocket);
  return activatorSocketPath(socketDir, controlSocket.slice(controlSocketPath(socketDir, '').length));
}

async function ask<T>(
  socketPath: string,
  method: 'GET' | 'POST',
  path: string,
  timeoutMs: number,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const request = http.request({ socketPath, method, path, timeout: timeoutMs }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('error', reject);
      response.on('end', () => {
        const text = Buffer.concat(chunks).toString('utf8');
        try {
          resolve(answerOf<T>(response.statusCode ?? 0, text));
        } catch (err) {
          reject(err as Error);
        }
      });
    });
    request.on('timeout', () =>
      request.destroy(new DbError('NET_TIMEOUT', `the compute daemon did not answer within ${timeoutMs} ms`)),
    );
    request.on('error', (cause) =>
      reject(
        cause instanceof DbError
          ? cause
          : new DbError('NET_CONTROL', `cannot reach the compute daemon: ${errorMessage(cause)}`, { cause }),
      ),
    );
    request.end();
  });
}

/** Parses a control server's answer. Throws the error in it, and NET_CONTROL for an invalid answer. */
export function answerOf<T>(status: number, text: string): T {
  let body: T & { error?: { code: string; message: string; hint?: string } };
  try {
    body = JSON.parse(text) as typeof body;
  } catch (cause) {
    throw new DbError(
      'NET_CONTROL',
      `the compute daemon answered with something that is not JSON: ${text.slice(0, 200)}`,
      { cause },
    );
  }
  if (status === 200) return body;
  const { code, message, hint } = body.error ?? { code: 'NET_CONTROL', message: text };
  throw new DbError(code as ErrorCode, message, hint === undefined ? {} : { hint });
}

/** Returns a compute's status. Throws NET_CONTROL, NET_TIMEOUT. */
export function computeStatus(
  { socketDir }: { readonly socketDir: string },
  name: string,
  timeoutMs: number = STATUS_MS,
): Promise<ComputeStatus> {
  return controlRequest<ComputeStatus>(controlSocketPath(socketDir, name), 'GET', '/status', timeoutMs);
}
