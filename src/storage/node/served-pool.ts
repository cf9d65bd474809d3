/** Serves the host's page pool as remote memory (src/net/fabric), if the node is configured to. */
import path from 'node:path';
import type { Logger } from 'pino';
import { DbError } from '../../base/errors.js';
import { FabricServer } from '../../net/fabric/server.js';
import * as m from '../../net/messages.js';
import type { StorageConfig } from '../config.js';
import { COMPUTES, route, type Route } from '../volume/sessions.js';
import type { HostPool } from './host-pool.js';

export class ServedPool {
  private server: FabricServer | null = null;
  /** A server must have ended before the next one takes its port. */
  private changing: Promise<void> = Promise.resolve();
  private isStopped = false;

  constructor(
    private readonly config: Pick<StorageConfig, 'fabric' | 'host' | 'dir'>,
    private readonly pool: HostPool,
    private readonly log: Logger,
  ) {}

  get isConfigured(): boolean {
    return this.config.fabric.provider !== null;
  }

  get isListening(): boolean {
    return Boolean(this.server?.listening);
  }

  /** Whoever may ask can already read every volume's pages from this node. */
  get route(): Route {
    return route(m.GetPoolTicket, COMPUTES, (_, reply) => {
      this.pool.doubt();
      this.pool.file();
      const { provider, host } = this.config.fabric;
      const listening = this.server?.listening;
      if (!provider || !listening)
        throw new DbError('FABRIC_FAILED', 'the node does not serve its pool now', { reaction: 'retry' });
      reply.send(m.PoolTicket, { provider, host, ...listening });
    });
  }

  /** Creates the pool's file, so that a mistake in the settings is logged at once. */
  start(): void {
    if (!this.isConfigured) return;
    this.pool.onReplaced = () => this.follow();
    if (this.pool.file()) this.follow();
    else this.log.warn('remote memory is configured, but this node has no page pool');
  }

  stop(): Promise<void> {
    this.isStopped = true;
    this.follow();
    return this.changing;
  }

  /** Replaces the server by one for the present file. */
  private follow(): void {
    const { config, pool, log, server } = this;
    const { provider, host, port } = config.fabric;
    this.server = null;
    this.changing = this.changing.then(async () => {
      await server?.close();
      if (this.server || this.isStopped || !provider || !pool.id) return;
      const dir = path.join(config.dir, 'fabric');
      this.server = new FabricServer({
        provider,
        host: host || config.host,
        port,
        file: pool.path,
        reserveBytes: pool.reserveBytes,
        dir,
        log,
      });
    });
  }
}
