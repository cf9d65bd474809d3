/**
 * Renews the certificates of this host while the cluster runs. Storage nodes are the only processes that always
 * run, so a node watches the cluster's tls/ directory, and runs `aurora cert renew --due`.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import { isDue, renewalCheckMs } from '../../net/security/renewal.js';
import { notAfterOf } from '../../net/security/tls.js';
import type { OwnCommands } from './own-commands.js';

export class CertificateRenewal {
  private readonly stopping = new AbortController();
  private readonly directory: string;

  constructor(
    private readonly commands: OwnCommands,
    private readonly logger: Logger,
  ) {
    this.directory = path.join(commands.home, 'tls');
    // Given certificates are elsewhere, and are renewed by whoever gave them.
    if (existsSync(this.directory))
      this.watch().catch((err: unknown) => {
        if (!this.stopping.signal.aborted) logger.error(`certificates are not renewed: ${errorMessage(err)}`);
      });
  }

  stop(): void {
    this.stopping.abort();
  }

  private async watch(): Promise<void> {
    for (;;) {
      // The pause is random, so that usually only one node of a host acts.
      await sleep(renewalCheckMs() * (0.5 + Math.random()), null, {
        signal: this.stopping.signal,
        ref: false,
      });
      const complaint = await this.renewIfDue().catch(errorMessage);
      if (complaint !== '') this.logger.warn(`could not renew the certificates: ${complaint}`);
    }
  }

  /** Returns the command's complaint. */
  private async renewIfDue(): Promise<string> {
    for (const name of await fs.readdir(this.directory)) {
      if (!name.endsWith('.pem') || !isDue(notAfterOf(await fs.readFile(path.join(this.directory, name)))))
        continue;
      this.logger.info({ file: name }, 'renewing the certificates that are due');
      return (await this.commands.run(['cert', 'renew', '--due'])).complaint;
    }
    return '';
  }
}
