/**
 * Lets `aurora serve` spawn the daemons that commands start in its directory. A daemon that a shell spawned would lack the
 * service's settings and limits, and end with the login session. The socket is in run/, which only the cluster's account
 * can enter. A request and its answer are one line of JSON each.
 */
import { once } from 'node:events';
import { closeSync, existsSync, openSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { removeFile } from '../../base/absent-files.js';
import { DbError, errorMessage, hasErrno, isDbError, type ErrorCode } from '../../base/errors.js';

const SOCKET = 'serve.sock';

type Answer<Result> = { result: Result } | { error: { code: ErrorCode; message: string; hint?: string } };

/** The directories whose requests this process answers. */
const served = new Set<string>();

/** The path leads through a descriptor, because the directory's own may be too long for a socket. */
const socketIn = (descriptor: number): string => `/proc/self/fd/${descriptor}/${SOCKET}`;

/**
 * Answers the requests for the cluster whose run/ this is, and for its branches. `enough` fires when the command stops
 * waiting. The caller is the only `aurora serve` there. Returns the function that ends this.
 */
export async function answerStarts<Request>(
  runDir: string,
  start: (request: Request, enough: AbortSignal) => Promise<unknown>,
): Promise<() => void> {
  const answer = async (socket: net.Socket): Promise<void> => {
    const enough = new AbortController();
    socket.on('error', () => enough.abort()).once('end', () => enough.abort());
    try {
      const line = await firstLine(socket);
      if (line === null) return void socket.destroy();
      socket.end(`${JSON.stringify({ result: await start(JSON.parse(line) as Request, enough.signal) })}\n`);
    } catch (err) {
      const { code, hint } = isDbError(err) ? err : { code: 'CLUSTER_DAEMON_DIED', hint: undefined };
      socket.end(`${JSON.stringify({ error: { code, message: errorMessage(err), hint } })}\n`);
    }
  };
  const server = net.createServer({ allowHalfOpen: true }, (socket) => void answer(socket));
  removeFile(path.join(runDir, SOCKET));
  const descriptor = openSync(runDir, 'r');
  await once(server.listen(socketIn(descriptor)), 'listening');
  served.add(runDir);
  return () => {
    if (!served.delete(runDir)) return;
    server.close(); // which removes the file at once
    closeSync(descriptor);
  };
}

/** Returns null unless another process serves the cluster of `runDir`. Throws the error of the start. */
export async function askService<Result>(
  runDir: string,
  request: unknown,
  enough?: AbortSignal,
): Promise<Result | null> {
  const isOfBranch = path.basename(path.resolve(runDir, '..', '..')) === 'branches';
  const homeRun = isOfBranch ? path.resolve(runDir, '..', '..', '..', 'run') : runDir;
  const socket = served.has(homeRun) ? null : await connectIn(homeRun);
  if (!socket) return null;
  const onEnough = (): void => void socket.end();
  try {
    socket.write(`${JSON.stringify(request)}\n`);
    if (enough?.aborted) onEnough();
    enough?.addEventListener('abort', onEnough);
    const line = await firstLine(socket);
    if (line === null)
      throw new DbError('CLUSTER_DAEMON_DIED', '"aurora serve" has ended while it started a daemon', {
        hint: 'Restart the service.',
      });
    const answer = JSON.parse(line) as Answer<Result>;
    if ('result' in answer) return answer.result;
    const { code, message, hint } = answer.error;
    throw new DbError(code, message, { reaction: 'usage', ...(hint && { hint }) });
  } finally {
    enough?.removeEventListener('abort', onEnough);
    socket.destroy();
  }
}

/** Null if nobody listens: a service that was killed, or a copy of its directory, leaves the file. */
async function connectIn(runDir: string): Promise<net.Socket | null> {
  if (!existsSync(path.join(runDir, SOCKET))) return null;
  const descriptor = openSync(runDir, 'r');
  try {
    const socket = net.connect(socketIn(descriptor));
    await once(socket, 'connect');
    return socket;
  } catch (err) {
    if (hasErrno(err, 'ECONNREFUSED', 'ENOENT')) return null;
    throw err;
  } finally {
    closeSync(descriptor);
  }
}

/** Null if the connection ends before it. */
function firstLine(socket: net.Socket): Promise<string | null> {
  return new Promise((resolve) => {
    const onEnd = (): void => resolve(null);
    createInterface({ input: socket }).once('line', resolve).once('close', onEnd).on('error', onEnd);
    socket.on('error', onEnd).once('close', onEnd);
  });
}
