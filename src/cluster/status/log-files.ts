/**
 * The logs of a cluster's processes: listing them, reading their last lines, and following them across
 * rotations.
 */
import { promises as fs, existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { StringDecoder } from 'node:string_decoder';
import { computeDirs } from '../../compute/dirs.js';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { daemonLogFile } from '../directory/layout.js';
import { computeDaemonName, storageDaemonName } from '../directory/running.js';
import { pointInTimeComputes } from '../records/point-in-time-records.js';
import { Cluster } from '../records/cluster.js';
import { pause } from '../../base/timers.js';

/**
 * The polling interval. No lines are lost in a rotation between two polls, as long as the old file is only
 * renamed.
 */
const POLL_MS = 200;
const PIECE = 256 * 1024;
/** A line longer than this is shown in pieces. */
const LINE_MAX = 1024 * 1024;

export interface LogFile {
  /** storage-1, compute-compute1, postgresql-compute1. */
  readonly name: string;
  /** The name with "primary" in the place of the primary's. */
  readonly alias?: string;
  readonly file: string;
}

export interface LogLine {
  readonly name: string;
  readonly text: string;
}

/** Lists the logs of all processes of the cluster, also of those that never ran. Throws CLUSTER_MISSING. */
export function logFiles(root: string): LogFile[] {
  return Cluster.use(root, ({ layout, manifest }) => {
    const { storageNodes, volume } = manifest;
    const past = pointInTimeComputes(layout).filter(({ session }) => !session);
    const computes = [...manifest.computes, ...past];
    const primary = computes.some(({ name }) => name === 'primary')
      ? undefined
      : computes.find(({ role }) => role === 'primary')?.name;
    const named = (kind: string, compute: string): Pick<LogFile, 'name' | 'alias'> => ({
      name: `${kind}-${compute}`,
      ...(compute === primary && { alias: `${kind}-primary` }),
    });
    return [
      ...storageNodes.map(({ id }) => ({
        name: storageDaemonName(id),
        file: daemonLogFile(layout, storageDaemonName(id)),
      })),
      ...computes.map(({ name }) => ({
        ...named('compute', name),
        file: daemonLogFile(layout, computeDaemonName(name)),
      })),
      ...computes.map(({ name, dir }) => ({
        ...named('postgresql', name),
        file: givenLog(layout.run, name) ?? computeDirs(dir, volume.socketDir, name).postgresLog,
      })),
    ];
  });
}

/**
 * Selects the logs that `wanted` names, in full or by their kind (storage, compute, postgresql). Throws
 * USAGE_LOG.
 */
export function chooseLogs(all: readonly LogFile[], wanted: readonly string[]): LogFile[] {
  if (wanted.length === 0) return [...all];
  for (const word of wanted)
    if (!all.some((log) => isMeant(log, word)))
      throw new DbError('USAGE_LOG', `there is no log "${word}"`, {
        hint: `There are: ${all.map(({ name }) => name).join(', ')}.`,
      });
  return all.filter((log) => wanted.some((word) => isMeant(log, word)));
}

function isMeant({ name, alias }: LogFile, word: string): boolean {
  return name === word || alias === word || name.startsWith(`${word}-`);
}

/** "aurora start -l FILE" gives PostgreSQL another log. */
function givenLog(runDir: string, compute: string): string | null {
  const config = path.join(runDir, `${computeDaemonName(compute)}.json`);
  if (!existsSync(config)) return null;
  return (JSON.parse(readFileSync(config, 'utf8')) as { postgresLog?: string }).postgresLog ?? null;
}

/** One log, read from its end. */
export class LogFileTail {
  private handle: fs.FileHandle | null = null;
  private inode = 0;
  private position = 0;
  private rest = '';
  private decoder = new StringDecoder('utf8');

  constructor(readonly log: LogFile) {}

  /** The last `count` lines, from before the last rotation too; reading continues from there. */
  async last(count: number): Promise<string[]> {
    const lines = await this.lastOfFile(count);
    if (lines.length >= count) return lines;
    const former = new LogFileTail({ ...this.log, file: `${this.log.file}.1` });
    try {
      const earlier = await former.lastOfFile(count - lines.length);
      // The log may have been rotated since it was opened.
      return former.inode === this.inode ? lines : [...earlier, ...lines];
    } finally {
      await former.close();
    }
  }

  private async lastOfFile(count: number): Promise<string[]> {
    if (!(await this.open())) return [];
    const { size } = await this.handle!.stat();
    let at = size;
    let bytes = Buffer.alloc(0);
    while (at > 0 && newlines(bytes) <= count) {
      const begin = Math.max(0, at - PIECE);
      const piece = Buffer.alloc(at - begin);
      await this.handle!.read(piece, 0, piece.length, begin);
      bytes = Buffer.concat([piece, bytes]);
      at = begin;
    }
    this.position = size;
    const lines = this.split(bytes.toString('utf8'));
    return count === 0 ? [] : lines.slice(-count);
  }

  /**
   * Returns the lines that were added since the last call, including those in a new file of the same name. A
   * truncated file is read from its beginning.
   */
  async more(): Promise<string[]> {
    if (this.handle === null && !(await this.open())) return [];
    const lines = await this.readOn();
    const now = await unlessAbsent(fs.stat(this.log.file), null);
    if (now === null || now.ino === this.inode) return lines;
    lines.push(...(await this.readOn())); // the last lines of the old file
    await this.close();
    return (await this.open()) ? [...lines, ...(await this.readOn())] : lines;
  }

  async close(): Promise<void> {
    await this.handle?.close();
    this.handle = null;
  }

  private async open(): Promise<boolean> {
    this.handle = await unlessAbsent(fs.open(this.log.file, 'r'), null);
    if (this.handle === null) return false;
    this.inode = (await this.handle.stat()).ino;
    this.position = 0;
    this.rest = '';
    this.decoder = new StringDecoder('utf8');
    return true;
  }

  private async readOn(): Promise<string[]> {
    const { size } = await this.handle!.stat();
    if (size < this.position) this.position = 0;
    const lines: string[] = [];
    const piece = Buffer.alloc(PIECE);
    for (;;) {
      const { bytesRead } = await this.handle!.read(piece, 0, PIECE, this.position);
      if (bytesRead === 0) return lines;
      this.position += bytesRead;
      lines.push(...this.split(this.decoder.write(piece.subarray(0, bytesRead))));
    }
  }

  /** Returns the complete lines, and keeps an unfinished last line for the next call. */
  private split(text: string): string[] {
    const lines = (this.rest + text).split('\n');
    this.rest = lines.pop()!;
    if (this.rest.length > LINE_MAX) {
      lines.push(this.rest);
      this.rest = '';
    }
    return lines;
  }
}

export interface ReadLogsOptions {
  /** The number of lines to read from the end of each log. */
  readonly count: number;
  /** Continue with new lines, until `signal` fires. */
  readonly follow: boolean;
  readonly signal: AbortSignal;
  /** Returns false if no more lines are wanted. */
  readonly show: (lines: LogLine[]) => Promise<boolean>;
}

/** Passes the lines of several logs to `show`, merged in order of time. */
export async function readLogs(logs: readonly LogFile[], options: ReadLogsOptions): Promise<void> {
  const { count, follow, signal, show } = options;
  const tails = logs.map((log) => new LogFileTail(log));
  try {
    const past = await Promise.all(tails.map(async (tail) => named(tail, await tail.last(count))));
    let isRead = await show(byTime(past));
    while (follow && isRead && !signal.aborted) {
      const lines = byTime(await Promise.all(tails.map(async (tail) => named(tail, await tail.more()))));
      if (lines.length > 0) isRead = await show(lines);
      else await pause(POLL_MS, signal);
    }
  } finally {
    await Promise.all(tails.map((tail) => tail.close()));
  }
}

function newlines(bytes: Buffer): number {
  let count = 0;
  for (let at = bytes.indexOf(10); at >= 0; at = bytes.indexOf(10, at + 1)) count++;
  return count;
}

function named(tail: LogFileTail, lines: string[]): LogLine[] {
  return lines.map((text) => ({ name: tail.log.name, text }));
}

/** A line without a time of its own stays with the one before it. */
function byTime(logs: readonly LogLine[][]): LogLine[] {
  const timed = logs.flatMap((lines) => {
    let last = 0;
    return lines.map((line) => ({ line, time: (last = lineTime(line.text) ?? last) }));
  });
  return timed.sort((a, b) => a.time - b.time).map(({ line }) => line);
}

const JSON_TIME = /^\{.*?"time":"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)"/;
const POSTGRES_TIME = /^(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d\.\d{3}) (\S+) \[/;

/**
 * Returns a line's time in milliseconds since 1970. It understands our daemons' format, and PostgreSQL's
 * default log_line_prefix in UTC.
 */
function lineTime(text: string): number | null {
  const json = JSON_TIME.exec(text);
  if (json) return Date.parse(json[1]!);
  const postgres = POSTGRES_TIME.exec(text);
  if (!postgres) return null;
  const [, day, time, zone] = postgres;
  const at = Date.parse(`${day}T${time}${/^(UTC|GMT)$/.test(zone!) ? 'Z' : ''}`);
  return Number.isNaN(at) ? null : at;
}
