/** Finds out which settings a server really runs with, and whether its policies have behaved. */
import { isDeepStrictEqual } from 'node:util';
import { DbError } from '../../src/base/errors.js';
import type { DaemonSettings, Server, Settings } from '../../src/experiment/index.js';
import { orAfter, unlessAborted } from '../../src/base/time/waiting.js';
import { badSetting } from './options.js';

const TIMEOUT_MS = 60_000;
/** Settings of PostgreSQL that say where a server is, and differ from run to run. */
const OF_ONE_RUN = ['port', 'listen_addresses', 'unix_socket_directories', 'hba_file', 'ident_file'];

/** The settings that a server has run with. */
export interface Applied {
  /** All that differ from PostgreSQL's defaults or were asked for, as `SHOW` has them. */
  readonly postgres: Settings;
  /** All settings of the primary's daemon. */
  readonly compute?: DaemonSettings;
  /** All settings of each storage node that runs. */
  readonly nodes?: Readonly<Record<string, DaemonSettings>>;
  /** All settings of the daemon of each reader that has its own. */
  readonly readers?: Readonly<Record<string, DaemonSettings>>;
}

/** What a server needs of its bench. */
export interface ServerContext {
  readonly signal: AbortSignal;
  readonly say: (text: string) => void;
  /** False for benchmarks, which time starts and stops, and record no settings. */
  readonly isInspected: boolean;
}

/** A server, as its bench sees it. */
export interface Inspected {
  /** Returns each set of settings that it has run with. Throws LAB_SETTINGS, and LAB_FAILED for a policy. */
  inspect(): Promise<readonly Applied[]>;
  /** Returns what inspections have found since the last call that casts doubt on the figures. */
  takeWarnings?(): Promise<string[]>;
  close(): Promise<void>;
}

interface Questions {
  applied(): Promise<Applied>;
  policyErrors?(): Promise<string[]>;
}

/**
 * It asks after a round, and before a process ends and takes its answers along. It does not ask right after a
 * restart, because its query would warm the caches.
 */
export class Inspector {
  private readonly applied: Applied[] = [];
  private failure: { readonly cause: unknown } | null = null;
  private isUp = false;

  constructor(
    private readonly context: ServerContext,
    private readonly questions: Questions,
  ) {}

  /** Call it when a process of the server has started. */
  started(): void {
    this.isUp = true;
  }

  /** Call it before a process ends. What it finds wrong is thrown by the next `inspect()`. */
  async look(): Promise<void> {
    if (!this.context.isInspected || !this.isUp || this.failure) return;
    try {
      const answered = this.ask().then(() => true);
      answered.catch(() => undefined); // of no interest once the wait has ended
      if (!(await unlessAborted(orAfter(answered, TIMEOUT_MS, false), this.context.signal)))
        throw new DbError(
          'LAB_NOT_SETTLED',
          `a server has not shown its settings within ${TIMEOUT_MS / 1000} s`,
        );
    } catch (cause) {
      this.failure = { cause };
    }
  }

  /** Call it before the primary stops. */
  async stopping(): Promise<void> {
    await this.look();
    this.isUp = false;
  }

  async inspect(): Promise<readonly Applied[]> {
    await this.look();
    if (this.failure) throw this.failure.cause;
    return this.applied;
  }

  private async ask(): Promise<void> {
    const errors = (await this.questions.policyErrors?.()) ?? [];
    if (errors.length > 0) throw new DbError('LAB_FAILED', errors.join('; '), { reaction: 'usage' });
    // Each time, since an experiment can also restart a server or change its settings by other means than ours.
    const now = await this.questions.applied();
    if (!this.applied.some((known) => isDeepStrictEqual(known, now))) this.applied.push(now);
  }
}

/** Asks PostgreSQL for its settings. Throws LAB_SETTINGS if one of `asked` belongs to no library that is loaded. */
export async function postgresSettings(server: Pick<Server, 'client'>, asked: Settings): Promise<Settings> {
  const names = Object.keys(asked).map((name) => name.toLowerCase().replaceAll('-', '_'));
  const client = await server.client();
  try {
    if (names.some((name) => name.startsWith('plpgsql.'))) await client.query(`load 'plpgsql'`);
    const { rows } = await client.query<{ name: string; value: string }>(
      `select name, current_setting(name) as value from pg_settings
        where lower(name) = any($1) or (source not in ('default', 'override', 'client', 'session') and name <> all($2))
        order by name`,
      [names, OF_ONE_RUN],
    );
    // PostgreSQL itself refuses other unknown names, but takes one with a dot for a placeholder.
    const unknown = names.find(
      (one) => one.includes('.') && !rows.some(({ name }) => name.toLowerCase() === one),
    );
    if (unknown !== undefined)
      throw badSetting(
        `PostgreSQL has no setting "${unknown}"`,
        'Add its library to shared_preload_libraries. Set a variable of your own with ALTER DATABASE ... SET.',
      );
    return Object.fromEntries(rows.map(({ name, value }) => [name, value]));
  } finally {
    await client.end();
  }
}
