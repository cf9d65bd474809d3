/**
 * The alarm that deletes expired branches. Storage nodes are the only processes that always run, but a
 * deletion also stops computes and changes the registry. So commands record the time of the next expiry in
 * the cluster's run/ directory, and at that time a node runs `aurora branch expire`.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { readIfThere } from '../../base/absent-files.js';
import { errorMessage } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';
import type { OwnCommands } from './own-commands.js';

const NEVER = 'never';
/**
 * The expiry file is read at random intervals of one to two times this, so that usually only one node of a
 * host acts.
 */
const CHECK_MS = 5000;
/** Bounds of the pause after a run that left an expired branch. It doubles each time. */
const RETRY_MS_MIN = 30_000;
const RETRY_MS_MAX = 3_600_000;

const expiryFile = (runDir: string): string => path.join(runDir, 'next-expiry');

/**
 * `at`: ISO 8601; null: no branch expires. The file is not synced: a node runs the command once if it cannot
 * read it.
 */
export function writeExpiryFile(runDir: string, at: string | null): void {
  const file = expiryFile(runDir);
  if (readIfThere(file) === (at ?? NEVER)) return;
  replaceFileNow(file, at ?? NEVER, { isDurable: false, isShared: true });
}

export class ExpiryAlarm {
  private timer: NodeJS.Timeout | undefined;
  private isRunning = false;
  /** The file's content at the last run, and the pause before the same content causes another run. */
  private last: { readonly expiry: string | null; readonly atMs: number; readonly pauseMs: number } | null =
    null;

  constructor(
    private readonly commands: OwnCommands,
    private readonly logger: Logger,
  ) {
    this.schedule();
  }

  stop(): void {
    clearTimeout(this.timer);
  }

  private schedule(): void {
    this.timer = setTimeout(
      () => {
        this.schedule();
        try {
          this.check();
        } catch (err) {
          this.logger.warn(`could not check for expired branches: ${errorMessage(err)}`);
        }
      },
      CHECK_MS * (1 + Math.random()),
    ).unref();
  }

  private check(): void {
    const { home, runDir } = this.commands;
    if (this.isRunning || !existsSync(path.join(home, 'branches'))) return;
    const expiry = readIfThere(expiryFile(runDir));
    if (expiry === NEVER || Date.parse(expiry ?? '') > Date.now()) return;
    const last = this.last?.expiry === expiry ? this.last : null;
    if (last && performance.now() - last.atMs < last.pauseMs) return;
    this.last = {
      expiry,
      atMs: performance.now(),
      pauseMs: last ? Math.min(last.pauseMs * 2, RETRY_MS_MAX) : RETRY_MS_MIN,
    };
    this.logger.info({ due: expiry }, 'deleting expired branches');
    this.isRunning = true;
    void this.commands.run(['branch', 'expire']).then(({ complaint }) => {
      this.isRunning = false;
      if (complaint !== '') this.logger.warn(`deleting expired branches: ${complaint}`);
    });
  }
}
