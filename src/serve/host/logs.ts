/** Copies the logs of this host's daemons and servers to the output of `aurora serve`, those of branches too. */
import { existsSync } from 'node:fs';
import { LogFileTail, logFiles, type LogFile } from '../../cluster/status/log-files.js';
import { hostedBranches } from '../../cluster/computes/host-computes.js';
import { isDbError, withHint } from '../../base/errors.js';
import { withoutRepeats, type Output } from '../output.js';
import { pause } from '../../base/timers.js';

const ROUND_MS = 250;
/** New logs are looked for less often, and so are the lines of branches, of which there may be hundreds. */
const LIST_ROUNDS = 8;

interface Followed {
  readonly tail: LogFileTail;
  source: string;
  readonly isOfBranch: boolean;
}

export class LogCopier {
  private readonly followed = new Map<string, Followed>();
  private readonly ended = new AbortController();
  private running: Promise<void> = Promise.resolve();

  constructor(
    private readonly root: string,
    private readonly output: Output,
  ) {}

  /** Skips what the logs have now. */
  async begin(): Promise<void> {
    await this.list();
    for (const { tail } of this.followed.values()) await tail.last(0);
    this.running = this.run();
  }

  /** Copies the last lines. */
  async end(): Promise<void> {
    this.ended.abort();
    await this.running;
    for (const { tail } of this.followed.values()) await tail.close();
  }

  private async run(): Promise<void> {
    const warn = withoutRepeats(this.output.say);
    for (let round = 1, goesOn = true; goesOn; round++) {
      goesOn = await pause(ROUND_MS, this.ended.signal);
      const isWhole = !goesOn || round % LIST_ROUNDS === 0;
      try {
        if (isWhole) await this.list();
        for (const followed of this.followed.values())
          if (isWhole || !followed.isOfBranch) await this.copy(followed);
      } catch (err) {
        warn(`warning: could not read the logs: ${withHint(err)}`);
      }
    }
  }

  private async copy({ source, tail }: Followed): Promise<void> {
    this.output.pass(source, await tail.more());
  }

  private async list(): Promise<void> {
    for (const { name: branch, root } of hostedBranches(this.root)) {
      for (const log of logsOf(root)) {
        const own = log.name.startsWith('postgresql-')
          ? log.name.replace('postgresql', 'postgres')
          : log.name;
        const source = branch === null ? own : `${branch}/${own}`;
        const known = this.followed.get(log.file);
        if (known) known.source = source;
        else this.followed.set(log.file, { tail: new LogFileTail(log), source, isOfBranch: branch !== null });
      }
      await new Promise(setImmediate);
    }
    for (const [file, followed] of this.followed) {
      if (!followed.isOfBranch || existsSync(file)) continue;
      await this.copy(followed);
      await followed.tail.close();
      this.followed.delete(file);
    }
  }
}

function logsOf(root: string): LogFile[] {
  try {
    return logFiles(root);
  } catch (err) {
    if (isDbError(err, 'CLUSTER_MISSING')) return []; // the branch was deleted
    throw err;
  }
}
