/**
 * Reads pgbench's log of transactions while it is written. The log has about 40 bytes for each, which in a file would
 * fill the disk under test and compete with its syncs. So its files are named pipes, which are created beforehand.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync } from 'node:fs';
import { promisify } from 'node:util';
import { Worker } from 'node:worker_threads';
import type { Latencies, LoadResult } from '../../src/experiment/index.js';
import { Histogram, Timeline } from './latencies.js';

/**
 * A thread empties the pipes: pgbench would wait at a full one whenever the experiment keeps the main thread busy. It
 * passes the bytes on in large pieces, since a message costs far more than parsing the 4 KiB that pgbench writes at once.
 */
const READER = `
  Promise.all([import('node:net'), import('node:worker_threads')]).then(([net, { parentPort, workerData }]) => {
    for (const [thread, fd] of workerData.entries()) {
      const piece = Buffer.alloc(256 * 1024);
      let length = 0;
      const send = () => {
        parentPort.postMessage({ thread, bytes: piece.subarray(0, length) });
        length = 0;
      };
      const callback = (count) => {
        length += count;
        if (length === piece.length) send();
      };
      const onread = { buffer: () => piece.subarray(length), callback };
      new net.Socket({ fd, writable: false, onread }).on('end', send).resume();
    }
    parentPort.postMessage({ thread: 0, bytes: new Uint8Array() }); // says that the pipes are being read
  });`;

const [NEWLINE, SPACE, ZERO] = [0x0a, 0x20, 0x30];
/** The positions of a line's fields: the latency in µs, and the end in seconds and µs since 1970. */
const [LATENCY, END_SECONDS, END_MICROSECONDS] = [2, 4, 5];

/** Returns a function that takes a log in pieces of any size. It allocates nothing, as it runs during the load. */
export function logParser(
  onTransaction: (latencyMs: number, endedAt: number) => void,
): (bytes: Uint8Array) => void {
  const fields = new Float64Array(END_MICROSECONDS + 1);
  let field = 0;
  return (bytes) => {
    for (let at = 0; at < bytes.length; at++) {
      const byte = bytes[at]!;
      if (byte === NEWLINE) {
        // A failed transaction has a word as its latency. pgbench's summary counts those.
        if (!Number.isNaN(fields[LATENCY]))
          onTransaction(
            fields[LATENCY]! / 1000,
            fields[END_SECONDS]! * 1000 + fields[END_MICROSECONDS]! / 1000,
          );
        fields.fill(0);
        field = 0;
      } else if (byte === SPACE) field++;
      else if (field < fields.length)
        fields[field] = byte >= ZERO && byte <= ZERO + 9 ? fields[field]! * 10 + byte - ZERO : NaN;
    }
  };
}

export class PgbenchLog {
  private readonly histogram = new Histogram();
  private readonly timeline = new Timeline();
  private readonly createdAt = Date.now();
  private startedAt = Infinity;
  /** Our own writing ends. They keep a pipe from ending before pgbench has opened it. */
  private readonly writers: number[] = [];
  private readerEnded: Promise<unknown> | undefined;

  constructor(
    readonly prefix: string,
    private readonly threads: number,
  ) {}

  /** Creates the pipes under the names that the pgbench with this pid will use. */
  async open(pid: number): Promise<void> {
    const files = Array.from({ length: this.threads }, (_, i) => `${this.prefix}.${pid}${i ? `.${i}` : ''}`);
    await promisify(execFile)('mkfifo', files);
    const readers = files.map((file) => openSync(file, constants.O_RDONLY | constants.O_NONBLOCK));
    for (const file of files) this.writers.push(openSync(file, constants.O_WRONLY));
    const parsers = files.map(() => logParser((ms, endedAt) => this.add(ms, endedAt)));
    const reader = new Worker(READER, { eval: true, execArgv: [], workerData: readers });
    reader.on('message', ({ thread, bytes }: { thread: number; bytes: Uint8Array }) =>
      parsers[thread]!(bytes),
    );
    this.readerEnded = once(reader, 'exit');
    this.readerEnded.catch(() => undefined); // `close` throws it
    await once(reader, 'message');
  }

  /** Reads the rest, after pgbench has ended. */
  async close(): Promise<void> {
    for (const fd of this.writers.splice(0)) closeSync(fd);
    await this.readerEnded;
  }

  result(seconds: number): Latencies & Pick<LoadResult, 'perSecond' | 'startedAt'> {
    return {
      ...this.histogram.latencies(),
      perSecond: this.timeline.perSecond(seconds, this.startedAt - this.createdAt),
      startedAt: Math.round(this.startedAt),
    };
  }

  private add(latencyMs: number, endedAt: number): void {
    this.histogram.add(latencyMs);
    this.timeline.add(endedAt - this.createdAt);
    this.startedAt = Math.min(this.startedAt, endedAt - latencyMs);
  }
}
