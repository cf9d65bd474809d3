/** Reads a volume's pages as of one LSN for a base backup, at a pace that leaves time for other work. */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import type { BaseSource } from '../../../archive/base/base-writer.js';
import { DbError } from '../../../engine/errors.js';
import type { Lsn } from '../../../engine/lsn.js';
import {
  baseRowsInSteps,
  baseVersions,
  type BaseImage,
  type BaseRow,
} from '../../../engine/pages/upkeep/base.js';
import { partsInSteps, type RebuildStep } from '../../../engine/pages/upkeep/rebuild.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { BaseService } from '../pages/page-service.js';

/** Pages examined before other work gets its turn. */
const PAGES_PER_TURN = 64;
/**
 * A timer takes at least a millisecond, ten times the work on a small table, so small tables share a pause.
 */
const PAUSE_MS_MIN = 2;

export interface NodeStateOptions {
  readonly committedAt: number;
  readonly fileSecret: string | null;
  archived(): Promise<void>;
  /** Called at each step. Throws if the base backup is no longer wanted. */
  onStep(): void;
}

export class NodeState implements BaseSource {
  readonly control: BaseSource['control'];
  readonly committedAt: number;
  readonly fileSecret: string | null;
  readonly archived: () => Promise<void>;
  private owedMs = 0;

  /** `lsn` must be applied, leased, and the last of its batch. Throws NODE_NO_PAGES. */
  constructor(
    private readonly pages: PageStore,
    private readonly base: BaseService,
    readonly lsn: Lsn,
    private readonly options: NodeStateOptions,
  ) {
    const snapshot = pages.controlSnapshot(lsn);
    if (snapshot?.lsn !== lsn)
      throw new DbError('NODE_NO_PAGES', 'this node has no pages yet', { reaction: 'retry' });
    this.control = structuredClone(snapshot.state);
    this.committedAt = options.committedAt;
    this.fileSecret = options.fileSecret;
    this.archived = options.archived;
  }

  rows(): Promise<readonly BaseRow[]> {
    return this.inSteps(baseRowsInSteps(this.pages, this.lsn));
  }

  parts(): Promise<readonly RebuildStep[]> {
    return this.inSteps(partsInSteps(this.pages, this.lsn));
  }

  versions(step: RebuildStep): Promise<readonly Lsn[]> {
    return this.paced(async () => {
      const versions: Lsn[] = [];
      for (let done = 0; done < step.count; done += PAGES_PER_TURN) {
        if (done > 0) await turn();
        const count = Math.min(PAGES_PER_TURN, step.count - done);
        versions.push(...baseVersions(this.pages, step, step.first + done, count, this.lsn));
      }
      return versions;
    });
  }

  images(step: RebuildStep): Promise<readonly BaseImage[]> {
    const run = { blkno: step.first, count: step.count, lsn: this.lsn };
    return this.paced(() =>
      step.kind === 'slru'
        ? this.base.slru({ ...run, slru: step.slru })
        : this.base.relation({ ...run, ...step.rel }),
    );
  }

  private async inSteps<T>(steps: Generator<void, T>): Promise<T> {
    for (;;) {
      const step = steps.next();
      if (step.done) return step.value;
      this.options.onStep();
      await turn();
    }
  }

  /** Pauses for as long as the work took, so the pauses grow on a busy machine. */
  private async paced<T>(work: () => Promise<T>): Promise<T> {
    this.options.onStep();
    const begun = performance.now();
    const result = await work();
    this.owedMs += performance.now() - begun;
    if (this.owedMs < PAUSE_MS_MIN) return result;
    await sleep(this.owedMs);
    this.owedMs = 0;
    return result;
  }
}
