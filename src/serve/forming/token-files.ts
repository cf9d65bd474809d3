/**
 * Join tokens in files, for containers that were made for member.sh. Their first host may not know the others' names,
 * so it can only look for signs of a cluster.
 */
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { clockWarning, fetchInvitation } from '../../cluster/hosts/join/fetch-invitation.js';
import { parseToken, unseal, type Invitation } from '../../cluster/hosts/join/token.js';
import { nodeAddress, type Network } from '../../cluster/network.js';
import { readIfThere, unlessAbsentNow } from '../../engine/absent-files.js';
import { isDbError, withHint } from '../../engine/errors.js';
import { listen } from '../../gateway/gateway.js';
import { type Say } from '../output.js';
import { pause } from '../../engine/timers.js';
import type { TokenSettings } from '../settings.js';
import { readUserText } from '../../engine/user-file.js';

/** Storage nodes and gateways try to reach a lost node every few seconds. */
const LISTEN_MS = 12_000;

export class TokenFiles {
  private refused: string | null = null;
  private wasCalled = false;

  constructor(
    private readonly settings: TokenSettings,
    private readonly say: Say,
  ) {}

  get file(): string {
    return path.join(this.settings.directory, this.settings.name);
  }

  /** Tokens are made only by a cluster. */
  get hasAny(): boolean {
    return unlessAbsentNow(() => readdirSync(this.settings.directory), []).some(
      (name) => !name.startsWith('.'),
    );
  }

  /** Null: there is no token for this host that works. */
  async fetch(): Promise<Invitation | null> {
    // The file holds a command: aurora join TOKEN
    const text = unlessAbsentNow(() => readUserText(this.file), '', 'EACCES')
      .trim()
      .split(/\s+/)
      .at(-1)!;
    if (text === '' || text === this.refused) return null;
    try {
      const token = parseToken(text);
      const fetched = await fetchInvitation(token);
      const warning = clockWarning(fetched);
      if (warning !== null) this.say(`warning: ${warning}`);
      return unseal(token, fetched.sealed);
    } catch (err) {
      if (isDbError(err, 'USAGE_TOKEN')) this.refused = text;
      else if (!isDbError(err, 'NET_CONNECT')) throw err;
      this.say(`could not use ${this.file}: ${withHint(err)}`);
      return null;
    }
  }

  /** A first host of an earlier release waits for this before it invites the next. */
  markJoined(): void {
    try {
      if (readIfThere(this.file) !== null) writeFileSync(`${this.file}.joined`, '');
    } catch (err) {
      // Kubernetes mounts tokens read-only.
      if (!['EROFS', 'EACCES'].includes((err as NodeJS.ErrnoException).code ?? '')) throw err;
    }
  }

  /** Whether this host is to make the cluster: it is the first, and nobody expects a storage node at its address. */
  async mayCreate(network: Network, stop: AbortSignal): Promise<boolean> {
    if (!this.settings.isFirst || this.hasAny || this.wasCalled) return false;
    const { port } = await nodeAddress(network);
    const server = net.createServer((socket) => {
      this.wasCalled = true;
      socket.destroy();
    });
    await listen(server, network.listen, port, '--advertise');
    this.say(`listening for ${LISTEN_MS / 1000} s whether a cluster has a member at this address`);
    await pause(LISTEN_MS, stop);
    await once(server.close(), 'close');
    if (this.wasCalled) this.say(`another host expects a storage node on port ${port}, so a cluster exists`);
    return !this.wasCalled && !stop.aborted && !this.hasAny;
  }
}
