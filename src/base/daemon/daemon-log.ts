/** Logging for the daemons: JSON lines to a file or to standard output, without ever blocking the daemon. */
import {
  closeSync,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
  renameSync,
  statSync,
  writeSync,
} from 'node:fs';
import path from 'node:path';
import { heldPath, jsonWithDirectoryNames } from '../held-paths.js';
import pino, { type DestinationStream, type Logger } from 'pino';
import { isOfPolicy } from '../stray-errors.js';
import { LOG_FILE_VARIABLE } from './pid-file.js';

/**
 * A daemon's log: one JSON object a line, with `time` (ISO 8601), `level` (its name), `component`, `pid`,
 * `msg`, and `code` for an error (those of errors.ts are stable). Secrets are never logged; fields named like
 * one are redacted all the same.
 */
export function daemonLogger(
  component: string,
  level: string,
  base: Record<string, unknown>,
  destination: DestinationStream,
): Logger {
  const options: pino.LoggerOptions = {
    level,
    base: { component, ...base, pid: process.pid },
    timestamp: pino.stdTimeFunctions.isoTime,
    formatters: { level: (label) => ({ level: label }), log: withCode },
    redact: { paths: SECRETS, censor: '[secret]' },
  };
  return pino(options, destination);
}

/** Limit of the lines kept while they cannot be written. */
const BACKLOG_BYTES = 256 * 1024;
/** When a log reaches this size, it is renamed to FILE.1, and a new FILE is started. */
const ROTATE_BYTES = 64 * 1024 * 1024;

/**
 * The destination of a daemon's log. Each line is written at once, so that none is missing after a crash. A
 * full disk or a stalled reader neither blocks nor ends the daemon: lines then go out with a later one, and
 * those beyond the backlog are dropped.
 */
export class LogOutput implements DestinationStream {
  private fd: number;
  /** The name that is followed when the file is rotated; unset for a terminal or a journal. */
  private readonly file: string | undefined;
  /** Lines still to be written; the first may have been written in part. */
  private readonly lines: Buffer[] = [];
  private bytes = 0;

  /** `file`: '-' is standard output. Throws when it cannot be opened. */
  constructor(file = '-') {
    if (file !== '-') mkdirSync(path.dirname(file), { recursive: true });
    this.fd = file === '-' ? 1 : openSync(file, 'a');
    const named = file === '-' ? process.env[LOG_FILE_VARIABLE] : file;
    this.file = named && heldPath(named);
  }

  write(line: string): void {
    const newest = Buffer.from(jsonWithDirectoryNames(line));
    if (this.bytes + newest.length <= BACKLOG_BYTES) {
      this.lines.push(newest);
      this.bytes += newest.length;
    }
    this.reopenIfRotated();
    try {
      for (let next = this.lines[0]; next; next = this.lines[0]) {
        const written = writeSync(this.fd, next);
        this.bytes -= written;
        if (written < next.length) this.lines[0] = next.subarray(written);
        else this.lines.shift();
      }
    } catch {
      // There is nowhere to report this; the next line tries again.
    }
  }

  private reopenIfRotated(): void {
    try {
      if (this.file === undefined || !mustReopen(this.fd, this.file)) return;
      const former = this.fd;
      this.fd = openSync(this.file, 'a', 0o600);
      // Standard output stays open: another thread's file would get its number.
      if (former !== 1) closeSync(former);
    } catch {
      // The line goes to the former file, and the next one tries again.
    }
  }
}

/**
 * Logs the error that ends the process. Node.js writes it to standard error, which does not follow a
 * rotation.
 */
export function logCrashes(logger: Logger): void {
  process.on('uncaughtExceptionMonitor', (err) => {
    if (!isOfPolicy(err)) logger.fatal({ err }, 'exiting on an uncaught error');
  });
}

/**
 * Rotates the open log `fd` if it is full, and returns whether it has been rotated, here or by someone else. A link
 * such as /dev/stdout is never renamed. Throws the file system's error.
 */
export function mustReopen(fd: number, file: string): boolean {
  if (isRotated(fd, file)) return true;
  if (fstatSync(fd).size < ROTATE_BYTES || !lstatSync(file, { throwIfNoEntry: false })?.isFile())
    return false;
  renameSync(file, `${file}.1`);
  return true;
}

/**
 * Returns whether the open log `fd` has been rotated: it was renamed, or `file` is another file now. A log
 * that was only deleted is not recreated, because its directory may be being deleted.
 */
function isRotated(fd: number, file: string): boolean {
  const [open, named] = [fstatSync(fd), statSync(file, { throwIfNoEntry: false })];
  return named === undefined ? open.nlink > 0 : named.ino !== open.ino || named.dev !== open.dev;
}

const SECRETS = ['secret', 'password', 'key', 'token'].flatMap((name) => [name, `*.${name}`]);

function withCode(line: Record<string, unknown>): Record<string, unknown> {
  const { err, code } = line;
  if (code !== undefined || typeof err !== 'object' || err === null) return line;
  return 'code' in err && typeof err.code === 'string' ? { ...line, code: err.code } : line;
}
