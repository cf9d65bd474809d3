/**
 * Removes what a program leaves behind when it is killed or fails. A shell waits on a pipe from the program, which
 * closes however that ends. Each line in the pipe lists all leftovers; the shell passes the last to clean-up.ts.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import path from 'node:path';
import { packageRoot } from '../base/package-root.js';
import type { ApiOptions } from './types.js';

/** Where a cluster is: its directory, or its API server. */
export type Whereabouts = string | ApiOptions;

export type Leftover =
  | { readonly temporaryDirectory: string }
  /** Once the branch's `label` is known, its name no longer counts. */
  | { readonly branch: string; readonly label: string | undefined; readonly of: Whereabouts };

/** A line in the pipe. */
export interface Leftovers {
  readonly leftovers: readonly Leftover[];
  /** A process that ends with the program, and may add to them until then. */
  readonly operatorPid: number | null;
}

export const clusterIn = (temporary: string): string => path.join(temporary, 'cluster');

/**
 * It runs in the background of its shell, so that it is no descendant for tools that kill a tree of processes. The
 * list may hold an API key, and so is never an argument of a process.
 */
const SCRIPT = `{
  list=
  while IFS= read -r line; do list=$line; done <&3
  [ -z "$list" ] || printf %s "$list" | "$@" 3<&-
} &`;

const leftovers = new Set<Leftover>();
let pipe: Promise<Socket> | undefined;
let operatorPid: number | null = null;

/** Has `leftover` removed if this program fails, until the returned function is called. Call it before that is made. */
export async function removeOnFailure(leftover: Leftover): Promise<() => void> {
  const socket = await (pipe ??= startShell().catch((err: unknown) => {
    pipe = undefined;
    throw err;
  }));
  leftovers.add(leftover);
  await new Promise((written) => socket.write(listLine(), written));
  return () => void (leftovers.delete(leftover) && socket.write(listLine()));
}

/** Makes the clean-up wait for this process, in place of an earlier one. */
export function cleanUpAfter(pid: number): void {
  operatorPid = pid;
  // removeOnFailure() reports a shell that does not start.
  void pipe?.then(
    (socket) => socket.write(listLine()),
    () => undefined,
  );
}

function listLine(): string {
  const line: Leftovers = { leftovers: [...leftovers], operatorPid };
  return leftovers.size === 0 ? '\n' : `${JSON.stringify(line)}\n`;
}

/** The watch mode of a test runner reads ^C as a key, and then exits with status 0 in the middle of its tests. */
function isReadingKeys(): boolean {
  return process.stdin.readableFlowing === true && !process.stdin.readableEnded;
}

async function startShell(): Promise<Socket> {
  const cleanUp = path.join(packageRoot(), 'dist/src/library/clean-up.js');
  const shell = spawn('/bin/sh', ['-c', SCRIPT, 'aurora-clean-up', process.execPath, cleanUp], {
    cwd: '/',
    detached: true,
    stdio: ['ignore', 'ignore', 'inherit', 'pipe'],
  });
  await once(shell, 'spawn');
  const socket = shell.stdio[3] as Socket;
  // A program that succeeds may have made something for others to use.
  const onExit = (status: number): void =>
    void (status === 0 && leftovers.size > 0 && !isReadingKeys() && socket.write('\n'));
  process.on('exit', onExit);
  socket.on('error', () => undefined); // "close" follows
  // Someone has killed the shell. The next one gets the whole list.
  socket.once('close', () => {
    process.off('exit', onExit);
    pipe = undefined;
  });
  return socket.unref();
}
