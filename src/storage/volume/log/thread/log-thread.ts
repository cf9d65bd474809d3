/** A storage node's log thread as the main thread sees it: gives out tickets for lanes, and hands their sockets over. */
import { randomBytes } from 'node:crypto';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { Socket } from 'node:net';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { Worker } from 'node:worker_threads';
import type { Logger } from 'pino';
import { errorMessage } from '../../../../engine/errors.js';
import type { LoanTerms } from '../../../../engine/log/loan.js';
import { packageRoot } from '../../../../engine/package-root.js';
import {
  TICKET_ID_BYTES,
  TICKET_KEY_BYTES,
  type ChannelTicket,
  type Standing,
} from '../../../../net/append-channel.js';
import type { AppendRequest } from '../../../../net/request-client.js';
import type { Order, Report } from './orders.js';

/** The session that a lane belongs to. */
export interface ChannelOwner {
  /** The thread passes on an append that it could not make. */
  onAppend(append: AppendRequest): void;
  /** The thread has written log, and the main thread is to take it. */
  onWritten(): void;
  /** The lane has ended by itself. */
  onClosed(): void;
}

export interface OpenedChannel {
  readonly ticket: ChannelTicket;
  lend(terms: LoanTerms, standing: Standing): void;
  /** Ends the lane, or its ticket. The owner is not called any more. Safe to repeat. */
  close(): void;
}

/** The part of a socket's handle that is used here. Node.js 20 has no public way to move a socket to a thread. */
interface Handle {
  readonly fd: number;
  readStop(): void;
  unref(): void;
  close(): void;
}

interface Entry {
  readonly number: number;
  readonly ticket: ChannelTicket;
  owner: ChannelOwner | null;
  handle: Handle | null;
}

export class LogThread {
  /** Read now: an upgrade replaces the files under a running node. */
  private readonly source = threadSource();
  /** Started with the first lane, which only a busy writer asks for. */
  private worker: Worker | null = null;
  private readonly invited = new Map<string, Entry>();
  private readonly served = new Map<number, Entry>();
  /** Handles whose descriptors the thread has closed. */
  private spent: Handle[] = [];
  private lastNumber = 0;

  constructor(
    private readonly options: { readonly hasTls: boolean; readonly syncUs: number | null },
    private readonly logger: Logger,
  ) {}

  /** Makes the ticket for a lane. */
  invite(owner: ChannelOwner): OpenedChannel {
    const key = randomBytes(this.options.hasTls ? TICKET_KEY_BYTES : 0);
    const ticket = { id: randomBytes(TICKET_ID_BYTES), key };
    const entry: Entry = { number: ++this.lastNumber, ticket, owner, handle: null };
    const lane = entry.number;
    this.invited.set(ticket.id.toString('hex'), entry);
    return {
      ticket,
      lend: (terms, standing) => this.order({ kind: 'lend', lane, terms, standing }),
      close: () => {
        entry.owner = null;
        if (!this.invited.delete(ticket.id.toString('hex'))) this.order({ kind: 'close', lane });
      },
    };
  }

  /** Takes over a connection that has named a ticket. False: there is no such ticket, and the socket is untouched. */
  admit(id: Buffer, socket: Socket): boolean {
    const entry = this.invited.get(id.toString('hex'));
    if (!entry) return false;
    this.invited.delete(id.toString('hex'));
    this.worker ??= this.start();
    const inner = socket as unknown as { _handle: Handle | null };
    const handle = (entry.handle = inner._handle!);
    handle.readStop();
    handle.unref();
    inner._handle = null; // so that destroy() leaves the descriptor open
    socket.destroy();
    this.served.set(entry.number, entry);
    const key = Uint8Array.from(entry.ticket.key);
    this.order({ kind: 'serve', lane: entry.number, fd: handle.fd, key, syncUs: this.options.syncUs });
    return true;
  }

  /** Ends the thread, and with it all lanes. */
  async stop(): Promise<void> {
    this.invited.clear();
    await this.worker?.terminate();
  }

  private order(order: Order): void {
    if (this.served.has(order.lane)) this.worker?.postMessage(order);
  }

  private start(): Worker {
    const worker = new Worker(this.source, { eval: true, execArgv: [], name: 'log' });
    worker.on('message', (report: Report) => this.receive(report));
    worker.on('error', (err) =>
      this.logger.error(
        { err },
        `the log thread failed: ${errorMessage(err)}; the main thread takes the log`,
      ),
    );
    worker.on('exit', () => {
      this.worker = null;
      for (const entry of this.served.values()) this.ended(entry);
    });
    return worker;
  }

  private receive(report: Report): void {
    const entry = this.served.get(report.lane);
    if (!entry) return;
    if (report.kind === 'written') entry.owner?.onWritten();
    else if (report.kind === 'closed') {
      this.logger.debug({ lane: report.lane, reason: report.failure }, 'lane closed');
      this.ended(entry);
    } else {
      const { epoch, begin, commitLsn, bytes, failure } = report;
      if (failure !== null) this.logger.warn(`the log thread cannot write: ${failure}; trying a new file`);
      entry.owner?.onAppend({ epoch, begin, commitLsn, bytes: Buffer.from(bytes.buffer) });
    }
  }

  private ended(entry: Entry): void {
    this.served.delete(entry.number);
    this.spent = [...this.spent, entry.handle!].filter((handle) => !release(handle));
    entry.owner?.onClosed();
  }
}

/**
 * Frees a handle whose descriptor is closed already. Freeing closes that number again, which may be any other file's
 * by now: so it is first made ours. False: the number is in use, and the handle must wait.
 */
function release(handle: Handle): boolean {
  const opened: number[] = [];
  try {
    // The system gives out the lowest free number.
    do opened.push(openSync('/dev/null', 'r'));
    while (opened.at(-1)! < handle.fd);
    if (opened.at(-1) !== handle.fd) return false;
    opened.pop();
    handle.close();
    return true;
  } catch (err) {
    if ((err as NodeJS.ErrnoException).code === 'EMFILE') return false;
    throw err;
  } finally {
    for (const fd of opened) closeSync(fd);
  }
}

/** Gives the thread's program: its bundle (bin/bundle.js), or its sources where the daemons run from theirs. */
function threadSource(): string {
  const quoted = (text: string): string => JSON.stringify(text);
  if (import.meta.url.endsWith('.ts') && process.env['AURORA_COMPILED_DAEMONS'] !== '1') {
    const loader = pathToFileURL(createRequire(import.meta.url).resolve('tsx/esm/api')).href;
    const here = quoted(import.meta.url);
    return `import(${quoted(loader)}).then(({ tsImport }) => tsImport('./main.ts', ${here}))`;
  }
  const bundle = path.join(packageRoot(), 'dist', 'daemons', 'log-thread.cjs');
  const name = quoted(bundle);
  return `((require, __filename) => {${readFileSync(bundle, 'utf8')}\n})(require('node:module').createRequire(${name}), ${name})`;
}
