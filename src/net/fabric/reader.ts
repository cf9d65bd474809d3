/** A compute's side of remote memory: keeps a reader of one node's pool running, for the page-in library. */
import { promises as fs } from 'node:fs';
import type { Logger } from 'pino';
import { unlessAborted } from '../../base/time/waiting.js';
import { usableFabric } from './build.js';
import { keepTrying, runFabric } from './process.js';
import type { Ticket } from './server.js';

/** A node that takes longer to answer is left alone for a while. */
const TIMEOUT_MS = 200;

/** They only grow. */
export interface FabricCounters {
  /** Pages. */
  hits: number;
  misses: number;
  /** Readers that worked, and then lost their node. */
  failures: number;
}

export interface ReaderOptions {
  readonly nodeId: string;
  /** Asks the node, before each attempt: a server that was restarted has another secret. */
  readonly ticket: () => Promise<Ticket>;
  readonly socketPath: string;
  /** PostgreSQL's account, if that is not ours. */
  readonly owner: { readonly uid: number; readonly gid: number } | null;
  /** The program is compiled into this directory if necessary. */
  readonly dir: string;
  /** For experiments: each round trip takes this much longer. */
  readonly delayUs: number;
  readonly counters: FabricCounters;
  readonly onConnected?: () => void;
  readonly log: Logger;
}

export class FabricReader {
  isConnected = false;
  private readonly stopping = new AbortController();
  private readonly running: Promise<void>;

  constructor(private readonly options: ReaderOptions) {
    const what = `cannot read the page pool of node ${options.nodeId} as remote memory`;
    this.running = keepTrying({ what, log: options.log, signal: this.stopping.signal }, () => this.run());
  }

  close(): Promise<void> {
    this.stopping.abort();
    return this.running;
  }

  private async run(): Promise<void> {
    const { nodeId, socketPath, owner, dir, delayUs, counters, log } = this.options;
    const { signal } = this.stopping;
    const program = await usableFabric(dir);
    const { provider, host, port, secret } = await unlessAborted(this.options.ticket(), signal);
    const onLine = async (word: string, [hits = 0, misses = 0]: number[]): Promise<void> => {
      if (word === 'pages') {
        counters.hits += hits;
        counters.misses += misses;
      } else if (word === 'ready') {
        if (owner) await fs.lchown(socketPath, owner.uid, owner.gid);
        this.isConnected = true;
        this.options.onConnected?.();
        log.info(
          { nodeId, provider, host, port },
          'reading a page pool as remote memory; this traffic is not encrypted',
        );
      }
    };
    try {
      const args = ['read', provider, host, port, socketPath, TIMEOUT_MS, delayUs] as const;
      await runFabric({ program, args, secret, signal, onLine });
    } finally {
      if (this.isConnected && !signal.aborted) counters.failures++;
      this.isConnected = false;
      await fs.rm(socketPath, { force: true });
    }
  }
}
