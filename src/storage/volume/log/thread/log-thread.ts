/**
 * The main thread's interface to the log thread: starts it, issues tickets for append channels, and hands
 * their sockets over. storage/volume/log/README.md explains the design.
 */
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import { Worker } from 'node:worker_threads';
import type { Logger } from 'pino';
import { errorMessage } from '../../../../base/errors.js';
import type { PermitTerms } from '../../../../engine/log/permit.js';
import {
  TICKET_ID_BYTES,
  TICKET_KEY_BYTES,
  type ChannelTicket,
  type Standing,
} from '../../../../net/append-channel.js';
import type { AppendRequest } from '../../../../net/request-client.js';
import { DetachedSocket } from '../../../../net/socket-handle.js';
import { threadSource } from '../../thread-source.js';
import type { Order, Report } from './orders.js';

/** The session that an append channel belongs to. */
export interface ChannelOwner {
  /** The log thread passes on an append that it could not write itself. */
  onAppend(append: AppendRequest): void;
  /** The log thread has written WAL for the main thread to collect. */
  onWritten(): void;
  /** The channel has closed, other than through close(). */
  onClosed(): void;
}

export interface OpenedChannel {
  readonly ticket: ChannelTicket;
  grant(terms: PermitTerms, standing: Standing): void;
  /** Closes the channel, or cancels its ticket. The owner gets no further calls. Idempotent. */
  close(): void;
}

interface Entry {
  readonly number: number;
  readonly ticket: ChannelTicket;
  owner: ChannelOwner | null;
  socket: DetachedSocket | null;
}

export class LogThread {
  private readonly source = threadSource('log-thread', import.meta.url);
  /** Started with the first channel, which only a busy writer asks for. */
  private worker: Worker | null = null;
  private readonly invited = new Map<string, Entry>();
  private readonly served = new Map<number, Entry>();
  /** Sockets whose descriptors the log thread has closed, but whose handles could not be freed yet. */
  private unreleased: DetachedSocket[] = [];
  private lastNumber = 0;

  constructor(
    private readonly options: { readonly hasTls: boolean; readonly syncUs: number | null },
    private readonly logger: Logger,
  ) {}

  /** Issues the ticket for an append channel. */
  invite(owner: ChannelOwner): OpenedChannel {
    const key = randomBytes(this.options.hasTls ? TICKET_KEY_BYTES : 0);
    const ticket = { id: randomBytes(TICKET_ID_BYTES), key };
    const entry: Entry = { number: ++this.lastNumber, ticket, owner, socket: null };
    const channel = entry.number;
    this.invited.set(ticket.id.toString('hex'), entry);
    return {
      ticket,
      grant: (terms, standing) => this.order({ kind: 'grant', channel, terms, standing }),
      close: () => {
        entry.owner = null;
        if (!this.invited.delete(ticket.id.toString('hex'))) this.order({ kind: 'close', channel });
      },
    };
  }

  /**
   * Takes over a connection that has presented a ticket. Returns false, leaving the socket untouched, if the
   * ticket is unknown.
   */
  admit(id: Buffer, socket: Socket): boolean {
    const entry = this.invited.get(id.toString('hex'));
    if (!entry) return false;
    this.invited.delete(id.toString('hex'));
    this.worker ??= this.start();
    const { fd } = (entry.socket = new DetachedSocket(socket));
    this.served.set(entry.number, entry);
    const key = Uint8Array.from(entry.ticket.key);
    this.order({ kind: 'serve', channel: entry.number, fd, key, syncUs: this.options.syncUs });
    return true;
  }

  /** Ends the thread, and with it all channels. */
  async stop(): Promise<void> {
    this.invited.clear();
    await this.worker?.terminate();
  }

  private order(order: Order): void {
    if (this.served.has(order.channel)) this.worker?.postMessage(order);
  }

  private start(): Worker {
    const worker = new Worker(this.source, { eval: true, execArgv: [], name: 'log' });
    worker.on('message', (report: Report) => this.receive(report));
    worker.on('error', (err) =>
      this.logger.error(
        { err },
        `the log thread failed: ${errorMessage(err)}; the main thread takes over its appends`,
      ),
    );
    worker.on('exit', () => {
      this.worker = null;
      for (const entry of this.served.values()) this.ended(entry);
    });
    return worker;
  }

  private receive(report: Report): void {
    const entry = this.served.get(report.channel);
    if (!entry) return;
    if (report.kind === 'written') entry.owner?.onWritten();
    else if (report.kind === 'closed') {
      this.logger.debug({ lane: report.channel, reason: report.failure }, 'append channel closed');
      this.ended(entry);
    } else {
      const { epoch, begin, commitLsn, bytes, failure } = report;
      if (failure !== null) this.logger.warn(`the log thread cannot write: ${failure}; trying a new file`);
      entry.owner?.onAppend({ epoch, begin, commitLsn, bytes: Buffer.from(bytes.buffer) });
    }
  }

  private ended(entry: Entry): void {
    this.served.delete(entry.number);
    this.unreleased = [...this.unreleased, entry.socket!].filter((socket) => !socket.release());
    entry.owner?.onClosed();
  }
}
