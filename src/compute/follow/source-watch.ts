/** What a follower looks after on the source while it streams: a setting that may change, and slots that were left behind. */
import { errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { ReplicationClient } from '../replication/client.js';
import {
  connectAgain,
  eachServer,
  mayWaitForFollower,
  slotPosition,
  type Source,
} from '../replication/source.js';
import type { RunContext } from '../run/context.js';

/** A stream takes no commands, so each look costs a connection. */
const SETTING_MS = 10_000;
const SLOTS_MS = 60_000;

export class SourceWatch {
  warning: string | null = null;
  /** By server: where the slot on a standby stood at the last look, if that was behind the volume. */
  private behind = new Map<string, Lsn>();

  constructor(
    private readonly source: Source,
    private readonly log: RunContext['log'],
  ) {}

  /** Watches a primary that streams, until the result is called. */
  start(server: string, committed: () => Lsn): () => void {
    this.behind = new Map();
    const every = (ms: number, look: () => Promise<void>): NodeJS.Timeout =>
      setInterval(() => {
        look().catch((err: unknown) =>
          this.log.debug({ err: errorMessage(err) }, 'could not check the source'),
        );
      }, ms);
    const timers = [
      every(SETTING_MS, async () => {
        const client = await connectAgain(this.source, server);
        await this.checkSetting(client).finally(() => client.destroy());
      }),
      every(SLOTS_MS, () => this.dropLeftSlots(committed())),
    ];
    return () => timers.forEach(clearInterval);
  }

  /** The follower stays connected, since the commits would wait for ever if it is the only standby. Throws NET_PG_*. */
  async checkSetting(client: ReplicationClient): Promise<void> {
    const [[names] = []] = await client.query('SHOW synchronous_standby_names');
    const warning = mayWaitForFollower(names ?? '')
      ? `with synchronous_standby_names = '${names}' the source may take this cluster for a synchronous standby, and make its commits wait for it: list its standbys by name`
      : null;
    if (warning !== null && warning !== this.warning) this.log.warn(warning);
    this.warning = warning;
  }

  /**
   * After a switchover, the former primary would keep WAL for its copy of the slot for ever. A slot that something
   * advances there, for the next failover, stays.
   */
  private async dropLeftSlots(committed: Lsn): Promise<void> {
    const { source, behind: before } = this;
    this.behind = new Map();
    for await (const { name, state, client } of eachServer(source))
      try {
        const position = state === 'standby' && client ? await slotPosition(client, source.slot) : null;
        if (position === null || position >= committed) continue;
        if (before.get(name) === position) await client!.query(`DROP_REPLICATION_SLOT "${source.slot}"`);
        else this.behind.set(name, position);
      } finally {
        client?.destroy();
      }
  }
}
