/** Where psql reads and writes: standard streams, output files, shell commands. */
import { spawn, spawnSync, type StdioOptions } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { PassThrough, type Readable, type Writable } from 'node:stream';
import { drained } from '../pgwire/drained.js';
import { bytesOf, encodeText } from '../pgwire/text/text.js';
import { hasErrno } from '../base/errors.js';

export interface PsqlIo {
  stdin: Readable;
  stdout: Writable;
  stderr: Writable;
  env: NodeJS.ProcessEnv;
  /** Standard input, standard output are a terminal. */
  stdinIsTty: boolean;
  stdoutIsTty: boolean;
  /** True when the streams are the process's own: child processes then share them. */
  isProcess: boolean;
}

export function processIo(): PsqlIo {
  return {
    stdin: process.stdin,
    stdout: process.stdout,
    stderr: process.stderr,
    env: process.env,
    stdinIsTty: process.stdin.isTTY ?? false,
    stdoutIsTty: process.stdout.isTTY ?? false,
    isProcess: true,
  };
}

/** Exit status of a shell command as the shell reports it: 128 + N for a signal. */
export type ShellStatus = number;

/** Accepts output until it is closed. */
export interface Sink {
  write(data: string | Buffer): void;
  /** Why output was lost, as of the last drained(). All later output is dropped. */
  readonly failure: Error | null;
  /** Resolves when what was written has gone out far enough to write more. */
  drained(): Promise<void>;
  /** Resolves to the exit status of a command, 0 for a file. */
  close(): Promise<ShellStatus>;
}

/** Standard output, whose failure ends the process. */
export class StreamSink implements Sink {
  readonly failure = null;
  private full = false;

  constructor(private readonly stream: Writable) {}

  write(data: string | Buffer): void {
    this.full = !this.stream.write(typeof data === 'string' ? encodeText(data) : data);
  }

  async drained(): Promise<void> {
    if (this.full && !this.stream.destroyed && this.stream.writableNeedDrain) await drained(this.stream);
  }

  close(): Promise<ShellStatus> {
    return Promise.resolve(0);
  }
}

/** A file, written at once so that what other programs see is complete. Throws the system's error if it cannot be opened. */
export class FileSink implements Sink {
  failure: Error | null = null;
  private readonly fd: number;

  constructor(file: string, mode: 'w' | 'a' = 'w') {
    this.fd = fs.openSync(encodeText(file), mode, 0o666);
  }

  write(data: string | Buffer): void {
    const bytes = typeof data === 'string' ? bytesOf(data) : data;
    try {
      for (let at = 0; at < bytes.length && !this.failure;) at += fs.writeSync(this.fd, bytes, at);
    } catch (err) {
      this.failure = err as Error;
    }
  }

  drained(): Promise<void> {
    return Promise.resolve();
  }

  close(): Promise<ShellStatus> {
    fs.closeSync(this.fd);
    return Promise.resolve(0);
  }
}

/**
 * A command as an argument. Node.js makes UTF-8 of arguments, so one with
 * other bytes is written in ASCII, and the shell puts the bytes back.
 */
function shellCommand(command: string): string {
  const bytes = encodeText(command);
  if (typeof bytes === 'string') return command;
  const format = bytes.toString('latin1').replace(/[%\\]/g, '$&$&');
  const escaped = format.replace(
    /['\x80-\xff]/g,
    (char) => `\\${char.charCodeAt(0).toString(8).padStart(3, '0')}`,
  );
  return `eval "$(printf '${escaped}')"`;
}

/** A shell command's standard input. */
export class PipeSink implements Sink {
  failure: Error | null = null;
  private readonly ended: Promise<ShellStatus>;
  private readonly stdin: Writable;
  private lastWrite = Promise.resolve();

  constructor(command: string, io: PsqlIo) {
    const child = spawn('/bin/sh', ['-c', shellCommand(command)], {
      argv0: 'sh',
      stdio: childStdio(io, 'pipe'),
      env: io.env,
    });
    this.stdin = child.stdin!;
    this.stdin.on('error', () => undefined); // the write that failed hears of it too
    this.ended = childStatus(child, io);
  }

  write(data: string | Buffer): void {
    if (this.failure) return;
    this.lastWrite = new Promise((resolve) => {
      this.stdin.write(typeof data === 'string' ? encodeText(data) : data, (err) => {
        // Node.js has several errors for a command that has stopped reading, depending on when it did. A write that
        // the command's exit has cancelled gets none.
        if (err || this.stdin.destroyed) this.failure ??= new Error('Broken pipe', { cause: err });
        resolve();
      });
    });
  }

  drained(): Promise<void> {
    return this.lastWrite;
  }

  close(): Promise<ShellStatus> {
    this.stdin.end();
    return this.ended;
  }
}

function childStdio(io: PsqlIo, stdin: 'pipe' | 'inherit'): StdioOptions {
  const shared = io.isProcess ? 'inherit' : 'pipe';
  return [stdin === 'inherit' && !io.isProcess ? 'ignore' : stdin, shared, shared];
}

function childStatus(
  child: ReturnType<typeof spawn>,
  io: PsqlIo,
  output = child.stdout,
): Promise<ShellStatus> {
  output?.on('data', (chunk: Buffer) => io.stdout.write(chunk));
  child.stderr?.on('data', (chunk: Buffer) => io.stderr.write(chunk));
  return new Promise((resolve) => {
    child.once('error', () => resolve(127));
    child.once('close', (code, signal) => resolve(code ?? 128 + os.constants.signals[signal!]));
  });
}

/** \o, \g, \w, -o: a file, or a command after "|". Throws the system's error. */
export function openSink(target: string, io: PsqlIo): Sink {
  return target.startsWith('|') ? new PipeSink(target.slice(1), io) : new FileSink(target);
}

/** Runs a command with our own standard streams. */
export function runShell(command: string | null, io: PsqlIo): Promise<ShellStatus> {
  const shell = io.env['SHELL'] || '/bin/sh';
  const stdio = childStdio(io, 'inherit');
  const child =
    command === null
      ? spawn(shell, [], { stdio, env: io.env })
      : spawn('/bin/sh', ['-c', shellCommand(command)], { argv0: 'sh', stdio, env: io.env });
  return childStatus(child, io);
}

export const CAPTURED_BYTES_MAX = 256 * 1024 * 1024;

/** Output of a command, or null if it is too long, and how it ended; standard error is shared. */
export function captureShell(command: string, io: PsqlIo): { output: Buffer | null; status: ShellStatus } {
  const child = spawnSync('/bin/sh', ['-c', shellCommand(command)], {
    argv0: 'sh',
    stdio: [io.isProcess ? 'inherit' : 'ignore', 'pipe', io.isProcess ? 'inherit' : 'pipe'],
    env: io.env,
    maxBuffer: CAPTURED_BYTES_MAX,
  });
  if (!io.isProcess && child.stderr) io.stderr.write(child.stderr);
  const status = child.status ?? (child.signal ? 128 + os.constants.signals[child.signal] : 127);
  return { output: hasErrno(child.error, 'ENOBUFS') ? null : (child.stdout ?? Buffer.alloc(0)), status };
}

/** "child process exited with exit code 3" and the like, for commands that failed. */
export function describeStatus(status: ShellStatus): string {
  if (status === 126) return 'command not executable';
  if (status === 127) return 'command not found';
  if (status > 128) {
    const name = Object.entries(os.constants.signals).find(([, number]) => number === status - 128)?.[0];
    return `child process was terminated by signal ${status - 128}${name ? `: ${name}` : ''}`;
  }
  return `child process exited with exit code ${status}`;
}

/**
 * ~ and ~user at the start of a file name. Only the user's own home directory is known without a password
 * file.
 */
export function expandTilde(name: string, env: NodeJS.ProcessEnv): string {
  if (!/^~(\/|$)/.test(name)) return name;
  return (env['HOME'] || os.homedir()) + name.slice(1);
}

/** File names as PostgreSQL prints them: without needless "." and "//". */
export function canonicalPath(name: string): string {
  if (name === '') return name;
  const normal = path.normalize(name);
  return normal.length > 1 ? normal.replace(/\/+$/, '') : normal;
}

/** Runs a shell command whose output is read as it comes. close() ends the reading, and waits for its exit. */
export function readShell(command: string, io: PsqlIo): { output: Readable; close(): Promise<ShellStatus> } {
  const child = spawn('/bin/sh', ['-c', shellCommand(command)], {
    argv0: 'sh',
    stdio: [io.isProcess ? 'inherit' : 'ignore', 'pipe', io.isProcess ? 'inherit' : 'pipe'],
    env: io.env,
  });
  const ended = childStatus(child, io, null);
  return {
    // When a child exits, Node.js discards its output unless something is reading that already.
    output: child.stdout!.pipe(new PassThrough()),
    close() {
      child.stdout!.destroy();
      return ended;
    },
  };
}
