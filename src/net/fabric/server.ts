/** A storage node's side of remote memory: keeps a server running for its pool's file. */
import { randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import type { Logger } from 'pino';
import { DbError } from '../../base/errors.js';
import { usableFabric } from './build.js';
import { keepTrying, runFabric, SECRET_BYTES } from './process.js';

/** All that a reader needs. Whoever has it can read the whole pool, until the server ends. */
export interface Ticket {
  readonly provider: string;
  /** '' = the address at which the reader reaches the node. */
  readonly host: string;
  readonly port: number;
  readonly secret: Buffer;
}

export interface ServerOptions {
  readonly provider: string;
  readonly host: string;
  /** 0 = any free port. */
  readonly port: number;
  /** The server allocates all of it. */
  readonly file: string;
  /** It does not start if that would leave less free in the file system. */
  readonly reserveBytes?: number;
  /** The program is compiled into this directory if necessary. */
  readonly dir: string;
  readonly log: Logger;
}

export class FabricServer {
  /** Null while the server does not run. */
  listening: Pick<Ticket, 'port' | 'secret'> | null = null;
  private readonly stopping = new AbortController();
  private readonly running: Promise<void>;

  constructor(private readonly options: ServerOptions) {
    const what = 'cannot serve the page pool as remote memory';
    this.running = keepTrying({ what, log: options.log, signal: this.stopping.signal }, () => this.run());
  }

  close(): Promise<void> {
    this.stopping.abort();
    return this.running;
  }

  private async run(): Promise<void> {
    const { provider, host, port, file, dir, log } = this.options;
    const secret = randomBytes(SECRET_BYTES);
    const program = await usableFabric(dir);
    await assertRoom(file, this.options.reserveBytes ?? 0);
    await runFabric({
      program,
      args: ['serve', provider, host, port],
      poolFile: file,
      secret,
      signal: this.stopping.signal,
      onLine: (word, [bound]) => {
        if (word !== 'ready') return;
        this.listening = { port: bound!, secret };
        log.warn(
          { provider, host, port: bound },
          'serving the page pool as remote memory; this traffic is not encrypted',
        );
      },
    }).finally(() => (this.listening = null));
  }
}

async function assertRoom(file: string, reserveBytes: number): Promise<void> {
  const [{ size, blocks }, system] = await Promise.all([fs.stat(file), fs.statfs(file)]);
  const holeBytes = size - blocks * 512;
  // A tmpfs without a limit has no blocks.
  if (holeBytes <= 0 || system.blocks === 0 || system.bavail * system.frsize - holeBytes >= reserveBytes)
    return;
  throw new DbError('FABRIC_FAILED', 'the file system has too little space for the pool', {
    hint: 'Free some space there, or choose a smaller pool with: aurora storage pool --size SIZE',
  });
}
