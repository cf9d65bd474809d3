/** One request to a compute's daemon: HTTP on a unix socket. */
import http from 'node:http';
import { DbError, errorMessage, type ErrorCode } from '../base/errors.js';

/** Throws NET_CONTROL, NET_TIMEOUT, and the daemon's error. */
export async function askDaemon<T>(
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
