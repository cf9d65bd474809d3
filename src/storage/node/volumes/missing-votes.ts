/**
 * The volumes in which this node should vote but has lost its memory. A rebuilt copy votes again only when a writer has
 * vouched for it, so for volumes that have none the node runs `aurora storage rejoin`.
 */
import type { Logger } from 'pino';
import type { Volume } from '../../volume/volume.js';
import type { OwnCommands } from '../own-commands.js';
import type { Branches } from './branches.js';
import type { Volumes } from './volumes.js';

/** The time that a running primary gets. It is also the first pause between two runs, which doubles. */
const PAUSE_MS_MIN = 2000;
const PAUSE_MS_MAX = 60_000;

export interface MissingVotesParts {
  readonly home: Volume;
  readonly volumes: Volumes;
  readonly branches: Branches;
  /** Null: this node has no cluster directory. */
  readonly commands: Pick<OwnCommands, 'run'> | null;
}

export class MissingVotes {
  /** Null while no volume waits for a writer. */
  private dueMs: number | null = null;
  private pauseMs = PAUSE_MS_MIN;
  private complaint = '';

  constructor(
    private readonly parts: MissingVotesParts,
    private readonly logger: Logger,
  ) {}

  /** Call it regularly. Resolves when the command that it has begun, if any, has ended. */
  async regain(): Promise<void> {
    const { commands } = this.parts;
    if (!commands || this.dueMs === Infinity) return;
    const waiting = this.waiting();
    if (waiting.length === 0) {
      [this.dueMs, this.pauseMs] = [null, PAUSE_MS_MIN];
      return;
    }
    if (performance.now() < (this.dueMs ??= performance.now() + PAUSE_MS_MIN)) return;
    this.dueMs = Infinity;
    this.logger.info({ volumes: waiting.length }, 'asking for a writer, to vote again');
    const { complaint } = await commands.run(['storage', 'rejoin']);
    if (complaint !== '' && complaint !== this.complaint) this.logger.warn(complaint);
    this.complaint = complaint;
    const still = this.waiting();
    const isStuck = waiting.every((volumeId) => still.includes(volumeId));
    this.pauseMs = isStuck ? Math.min(2 * this.pauseMs, PAUSE_MS_MAX) : PAUSE_MS_MIN;
    this.dueMs = performance.now() + this.pauseMs;
  }

  /** The volumes that have their pages again. */
  private waiting(): string[] {
    const { home, volumes, branches } = this.parts;
    return [...branches.conditions(home)]
      .filter(
        ([id, condition]) =>
          condition.vote === 'lost' && !(volumes.find(id)?.needsRepair ?? condition.pages === 'lacking'),
      )
      .map(([id]) => id);
  }
}
