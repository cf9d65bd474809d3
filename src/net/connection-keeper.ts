/** Connections to storage nodes that reconnect when they break. */
import { setTimeout as sleep } from 'node:timers/promises';
import { backoffMs } from '../base/backoff.js';
import { DbError, errorMessage, isDbError } from '../base/errors.js';
import { StorageClient, type Endpoint, type StorageClientOptions } from './storage-client.js';

export interface KeeperOptions {
  backoffMsMin?: number;
  backoffMsMax?: number;
  /** Time between attempts while the node refuses us. */
  refusedMs?: number;
  /** Uniform in [0, 1): spreads reconnects. */
  random?: () => number;
  sleep?: (ms: number, signal: AbortSignal) => Promise<void>;
}

/** The level at which a refusal is logged. A new member refuses each branch until it has opened it. */
export function levelOfRefusal({ code }: DbError): 'warn' | 'error' {
  return code === 'NET_WRONG_VOLUME' ? 'warn' : 'error';
}

/**
 * Keeps one connection to one node open: calls `onOpen` with each new client, and reconnects after its close,
 * with exponential backoff and jitter, until close(). A node that refuses (wrong secret, wrong volume for
 * long) is retried only rarely, because an operator has to fix that; `onRefused` reports each reason once.
 */
export class ConnectionKeeper {
  client: StorageClient | null = null;
  lastError: DbError | null = null;
  private readonly stopping = new AbortController();
  private readonly running: Promise<void>;

  constructor(
    readonly endpoint: Endpoint,
    private readonly clientOptions: StorageClientOptions,
    private readonly callbacks: {
      onOpen(client: StorageClient): void;
      onClose?(err: DbError | null): void;
      onRefused?(err: DbError): void;
    },
    private readonly options: KeeperOptions = {},
  ) {
    this.running = this.run();
  }

  /** Whether the host answers, and refuses connections to that port. */
  get isDown(): boolean {
    return this.client === null && isRefused(this.lastError);
  }

  /** Closes the connection and ends the loop. Idempotent. */
  async close(): Promise<void> {
    this.stopping.abort();
    this.client?.close();
    await this.running;
  }

  private async run(): Promise<void> {
    const { backoffMsMin = 50, backoffMsMax = 2000, refusedMs = 15_000 } = this.options;
    const random = this.options.random ?? Math.random;
    const wait = this.options.sleep ?? ((ms, signal) => sleep(ms, undefined, { signal }));
    const { signal } = this.stopping;
    let failures = 0;
    let refusal = '';
    while (!signal.aborted) {
      let ceiling = backoffMsMin;
      try {
        await this.once(() => {
          failures = 0;
          refusal = '';
        });
      } catch (err) {
        if (signal.aborted) return;
        const error = isDbError(err) ? err : new DbError('NET_FAILED', errorMessage(err), { cause: err });
        this.lastError = error;
        failures += 1;
        ceiling = backoffMs(failures, backoffMsMin, backoffMsMax);
        if (error.reaction === 'usage') {
          // A new member does not know of a branch before it has opened it, which takes it a moment.
          const opensSoon = error.code === 'NET_WRONG_VOLUME';
          ceiling = opensSoon ? backoffMs(failures, backoffMsMin, refusedMs) : refusedMs;
          if (refusal !== error.message) this.callbacks.onRefused?.(error);
          refusal = error.message;
        }
      }
      await wait(ceiling / 2 + (random() * ceiling) / 2, signal).catch((err: unknown) => {
        if (!signal.aborted) throw err;
      });
    }
  }

  /** Connects, and resolves when that connection has closed. */
  private async once(opened: () => void): Promise<void> {
    const client = await StorageClient.connect(this.endpoint, {
      ...this.clientOptions,
      signal: this.stopping.signal,
    });
    if (this.stopping.signal.aborted) {
      client.close();
      return;
    }
    opened();
    this.client = client;
    this.lastError = null;
    const closed = new Promise<DbError | null>((resolve) => client.once('close', resolve));
    this.callbacks.onOpen(client);
    const reason = client.isOpen ? await closed : null;
    this.client = null;
    this.callbacks.onClose?.(reason);
  }
}

/** A name with several addresses fails with one cause for each. */
function isRefused(err: unknown): boolean {
  if (err instanceof AggregateError) return err.errors.some(isRefused);
  if (!(err instanceof Error)) return false;
  return (err as NodeJS.ErrnoException).code === 'ECONNREFUSED' || isRefused(err.cause);
}
