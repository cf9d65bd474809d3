/**
 * Runs a psql invocation through PostgreSQL's psql and through
 * ours, with the same environment, input and working directory.
 */
import { execFile, spawn } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { promisify } from 'node:util';
import { onPath } from '../../src/postgres/machine.js';
import { NEWER_MAJOR, testPostgres } from '../helpers/major.js';
import { runPsql } from '../../src/psql/main.js';
import { decodeText } from '../../src/pgwire/text/text.js';

/** The original: the psql that comes with the server, or else the one on PATH. */
async function findPsql(): Promise<string> {
  const beside = path.join((await testPostgres(NEWER_MAJOR)).bindir, 'psql');
  const program = fs.existsSync(beside) ? beside : onPath('psql');
  const version = program === null ? '' : (await promisify(execFile)(program, ['--version'])).stdout;
  if (version.includes(` ${NEWER_MAJOR.postgresMajor}.`)) return program!;
  throw new Error(`psql ${NEWER_MAJOR.postgresMajor} is not installed: this test compares with it`);
}

let original: Promise<string> | undefined;

export interface Invocation {
  args: string[];
  stdin?: string | Buffer;
  env?: Record<string, string>;
}

export interface Transcript {
  stdout: string;
  stderr: string;
  status: number;
}

/** Nothing of the machine's own environment gets in the way of the comparison. */
export function baseEnv(server: { socketDir: string; port: number }): Record<string, string> {
  return {
    PATH: process.env['PATH'] ?? '/usr/bin:/bin',
    PGHOST: server.socketDir,
    PGPORT: String(server.port),
    PGUSER: 'postgres',
    PGDATABASE: 'postgres',
    PGTZ: 'UTC',
    LC_ALL: 'C.UTF-8',
    HOME: server.socketDir,
    SHELL: '/bin/sh',
  };
}

export async function runReal(invocation: Invocation, env: Record<string, string>): Promise<Transcript> {
  original ??= findPsql();
  return runProcess([await original], invocation, env);
}

/** The program as a user starts it. */
export function runProcess(
  command: string[],
  { args, stdin, env: extra }: Invocation,
  env: Record<string, string>,
): Promise<Transcript> {
  return new Promise((resolve, reject) => {
    const child = spawn(command[0]!, [...command.slice(1), ...args], { env: { ...env, ...extra } });
    const out: Buffer[] = [];
    const err: Buffer[] = [];
    child.stdout.on('data', (chunk: Buffer) => out.push(chunk));
    child.stderr.on('data', (chunk: Buffer) => err.push(chunk));
    child.stdin.on('error', () => undefined); // a program that fails early does not read its input
    child.once('error', reject);
    child.once('close', (code) =>
      resolve({
        stdout: decodeText(Buffer.concat(out)), // no byte is lost, UTF-8 or not
        stderr: decodeText(Buffer.concat(err)),
        status: code ?? -1,
      }),
    );
    child.stdin.end(stdin ?? '');
  });
}

/** Ours, within this process. */
export async function runOurs(
  { args, stdin, env: extra }: Invocation,
  env: Record<string, string>,
): Promise<Transcript> {
  const out = collector();
  const err = collector();
  const input = new PassThrough();
  input.end(stdin ?? '');
  const io = {
    stdin: input,
    stdout: out.stream,
    stderr: err.stream,
    env: { ...env, ...extra },
    stdinIsTty: false,
    stdoutIsTty: false,
    isProcess: false,
  };
  const status = await runPsql(args, io, () => null);
  return { stdout: out.text(), stderr: err.text(), status };
}

function collector(): { stream: Writable; text: () => string } {
  const chunks: Buffer[] = [];
  const stream = new Writable({
    write(chunk: Buffer, _encoding, done) {
      chunks.push(Buffer.from(chunk));
      done();
    },
  });
  return { stream, text: () => decodeText(Buffer.concat(chunks)) };
}
