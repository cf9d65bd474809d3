/** The base of all commands: -D and AURORA_HOME, errors in one line with a hint, and exit statuses. */
import { accessSync, closeSync, constants, openSync } from 'node:fs';
import path from 'node:path';
import { Command, Errors, Flags, type Interfaces } from '@oclif/core';
import { clusterDenied } from '../cluster/directory/owner.js';
import type { ClusterManager } from '../cluster/manager/manager.js';
import { DbError, errnoWords, errorMessage, failureMessage } from '../base/errors.js';
import { jsonText } from '../base/printable.js';
import { withBranch, withHintFields, type HintedBranch } from './hints/branch-hints.js';
import { directoryHint } from './hints/directory-hint.js';
import { printAs, printHintOf } from './output/messages.js';

/** -D of every cluster command; AURORA_HOME stands in for it, as PGDATA does for pg_ctl. */
export const directoryFlag = {
  pgdata: Flags.string({
    char: 'D',
    description: 'directory of the cluster',
    env: 'AURORA_HOME',
    helpValue: 'DIR',
  }),
};

export const branchFlag = {
  branch: Flags.string({
    description: 'branch of the cluster (default: main)',
    helpValue: 'BRANCH',
  }),
};

/** Flags of commands that work on any branch: parse() replaces the cluster's directory with the branch's. */
export const clusterFlag = { ...directoryFlag, ...branchFlag };

/** The exit status that shells report for a program that was killed by each signal. */
const SIGNAL_STATUS: Readonly<Record<string, number>> = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 };

/** Flag values by name, as the framework returns them. */
type Values = Interfaces.OutputFlags<Interfaces.FlagInput>;

/**
 * Commands that print user data, such as statements and settings. Their output must not be rewritten as hints
 * are.
 */
const PRINTS_DATA = /^(inspect:|logs$|top$|config:(get|list)$|createdb$|dropdb$)/;

/** Commands that finish an interrupted restore, upgrade or reset in their own way, or must work without that. */
const LEAVES_CHANGE = /^(start|restart|stop|upgrade|storage:(start|stop|pool))$/;
/** Commands that only look, often at a cluster that is too ill to finish it. */
const REPORTS_CHANGE = /^(status|top|logs|inspect:.*|storage:(status|list))$/;

/**
 * Commands that create no file in a cluster, so that root may run them on another account's. Some do so only at times,
 * such as to start a branch, and are refused then (cluster/directory/lock.ts).
 */
const FOR_ANY_ACCOUNT =
  /^((?!api:).*:(list|status|get|show)|(compute|storage):stop|inspect:.*|trace.*|backup:(check|start|verify)|config:(set|reset)|compute:suspend|branch:schema-diff|follow:verify|replica:remove|status|stop|reload|promote|top|logs|export|gateway|controldata|isready|psql|pg_.*|pgbench|(?!init).*(db|user))$/;

const PARSING = /^Parsing (--[\w-]+)\s+/;

/**
 * The base class. It fails as PostgreSQL's programs do ("aurora createdb: error: ...", a hint, an exit
 * status), without a stack trace unless DEBUG is set.
 */
export abstract class AuroraCommand extends Command {
  /** Exit status for failures without one of their own. */
  protected failureStatus = 1;

  /** Whether parse() catches up with changes of main. A command that must first repair the directory turns it off. */
  protected syncsMain = true;

  /** Null unless the command is about a branch other than main. */
  private hinted: HintedBranch | null = null;

  /** The branch of the `aurora dev` that this command runs under, and its directory; null: there is none. */
  private development: { name: string; directory: string } | null = null;

  /** The program name in messages: "aurora createdb". */
  protected get program(): string {
    return `aurora ${(this.id ?? '').replaceAll(':', ' ')}`;
  }

  /** Handles `-V` and `--version` directly after the command, as PostgreSQL's programs do. */
  protected override async init(): Promise<void> {
    await super.init();
    this.argv = serverOptionsApart(this.argv, this.ctor.flags ?? {});
    if (process.env['AURORA_DEV'] !== undefined && this.syncsMain) {
      const found = (await import('../dev/database.js')).inheritedDatabase(process.env['AURORA_HOME']);
      if (found) process.env['AURORA_HOME'] = found.directory;
      this.development = found && { name: found.entry.name, directory: found.directory };
    }
    if (!/^(-V|--version)$/.test(this.argv[0] ?? '')) return;
    this.log(`${this.program} (OpenAurora) ${this.config.version}`);
    this.exit(0);
  }

  protected override async parse<F extends Values, B extends Values, A extends Values>(
    options?: Interfaces.Input<F, B, A>,
    argv?: string[],
  ): Promise<Interfaces.ParserOutput<F, B, A>> {
    const parsed = await super.parse(options, argv);
    if (!this.syncsMain) return parsed;
    const flags = parsed.flags as {
      pgdata?: string;
      cluster?: string;
      branch?: string;
      host?: string;
      api?: string;
      'maintenance-db'?: string;
    };
    // Where -D names something else, such as the result of an export, --cluster names the cluster.
    const where = 'cluster' in (this.ctor.flags ?? {}) ? 'cluster' : 'pgdata';
    const dir = flags[where] ?? process.env['AURORA_HOME'];
    if (dir && flags[where] && flags.api === undefined)
      await (await managerOf(dir)).admitCommand({ createsFiles: !FOR_ANY_ACCOUNT.test(this.id ?? '') });
    if (flags.branch !== undefined) {
      const { assertNoServer } = await import('../psql/as-of.js');
      assertNoServer('--branch', { host: flags.host, dbname: flags['maintenance-db'] });
      if (dir) await this.finishReplacements(dir);
      if (dir || where === 'pgdata') flags[where] = await this.enterBranch(dir, flags.branch);
    } else if (dir !== undefined && (await (await managerOf(dir)).isBranch())) await this.hintAt(dir);
    else {
      if (flags.pgdata !== undefined) await (await managerOf(flags.pgdata)).syncMain();
      if (dir && flags[where] !== undefined) await this.finishReplacements(dir);
    }
    return parsed;
  }

  /** The branch of the `aurora dev` that has set `dir`, which a command then means in place of main. */
  protected developmentBranch(dir: string | undefined): string | undefined {
    return this.development?.directory === dir ? this.development?.name : undefined;
  }

  /** A failure is a warning: this command may be the one that repairs its cause. */
  protected async finishReplacements(dir: string): Promise<void> {
    if (LEAVES_CHANGE.test(this.id ?? '')) return;
    const cluster = await managerOf(dir);
    const print = this.printNotice;
    try {
      if (!REPORTS_CHANGE.test(this.id ?? ''))
        await cluster.finishReplacements({ progress: print, warn: print });
      else {
        const unfinished = await cluster.unfinishedReplacement();
        if (unfinished === 'main')
          print('note: main is being changed. If that command has ended, finish its work with: aurora start');
        else if (unfinished)
          print('note: the reset or restore of a branch was interrupted. Finish it with: aurora start');
      }
    } catch (err) {
      print(`warning: an interrupted restore, upgrade or reset is not finished: ${errorMessage(err)}`);
    }
  }

  /**
   * Returns the directory of the branch that --branch names. Throws USAGE_NO_CLUSTER, BRANCH_UNKNOWN,
   * BRANCH_UNFINISHED.
   */
  protected async enterBranch(dir: string | undefined, name: string): Promise<string> {
    const { SERVER_VARIABLES } = await import('../psql/as-of.js');
    // A command for a branch must not reach the server that the shell's environment names.
    for (const variable of SERVER_VARIABLES) delete process.env[variable];
    const cluster = await managerOf(this.requireCluster(dir));
    const { root } = await cluster.forBranch(name);
    await this.hintAt(root);
    return root;
  }

  /** Starts a branch's server unless it is running, and returns the branch's directory. */
  protected async startBranch(dir: string, name: string): Promise<string> {
    const cluster = await managerOf(dir);
    return (await cluster.forRunningBranch(name, { onDirectory: (root) => this.hintAt(root) })).root;
  }

  /** From now on, hints name the branch of this directory. */
  protected async hintAt(dir: string): Promise<void> {
    this.hinted = await (await managerOf(dir)).branchLocation();
  }

  /** Adds --branch to the commands in a text, if this command is about a branch. */
  protected forBranch(text: string): string {
    return this.hinted ? withBranch(text, this.hinted, this.config.commands) : text;
  }

  override log(message = '', ...args: unknown[]): void {
    super.log(PRINTS_DATA.test(this.id ?? '') ? message : this.forBranch(message), ...args);
  }

  protected override logJson(json: unknown): void {
    const report = this.hinted ? withHintFields(json, (text) => this.forBranch(text)) : json;
    process.stdout.write(`${jsonText(report, 2)}\n`);
  }

  protected requireCluster(dir: string | undefined): string {
    if (dir !== undefined && dir !== '') return assertOurs(dir);
    throw new DbError(
      'USAGE_NO_CLUSTER',
      'no cluster directory specified and environment variable AURORA_HOME unset',
      {
        hint: `Give it with -D, or try "${this.program} --help" for more information.`,
      },
    );
  }

  /**
   * Returns the arguments of a command that takes any number of them. Throws USAGE_OPTION for a word that
   * starts with "-".
   */
  protected words(argv: readonly unknown[]): string[] {
    const words = argv.map(String);
    const option = words.find((word) => word.startsWith('-'));
    if (option === undefined) return words;
    throw new DbError('USAGE_OPTION', `unrecognized option "${option}"`, {
      hint: `Try "${this.program} --help" for more information.`,
    });
  }

  /** For a command that serves until it is stopped. The directory may be a branch's, which a reset replaces. */
  protected async exitWithCluster(dir: string): Promise<void> {
    await (await managerOf(dir)).exitWithDirectory((line) => this.printNotice(`${this.program}: ${line}`));
  }

  /** Writes a line to standard error, even with --silent. Standard output has only the result that scripts read. */
  protected readonly printNotice = (line: string): void => {
    process.stderr.write(`${this.forBranch(line)}\n`);
  };

  /** Returns a function that prints a line to standard output, unless --silent was given. */
  protected printer({ silent }: { silent: boolean }): (line: string) => void {
    return (line) => {
      if (!silent) this.log(line);
    };
  }

  /** Warns of each of these flags that is on the command line. `raw` is from parse(). */
  protected warnOfIgnored(raw: Interfaces.ParserOutput['raw'], names: readonly string[], why: string): void {
    for (const name of names)
      if (raw.some((token) => token.type === 'flag' && token.flag === name))
        this.printNotice(`warning: --${name} has no effect ${why}`);
  }

  /** For a client command that has failed: says how to name the cluster, if the user has tried -D. */
  protected hintAtHome(args: readonly string[]): void {
    const hint = directoryHint(this.id!, args);
    if (hint) this.printNotice(`${this.program}: hint: ${hint}`);
  }

  protected override async catch(
    err: Error & { exitCode?: number; oclif?: { exit?: number } },
  ): Promise<void> {
    // The command has called this.exit(), which is not a failure.
    if (err instanceof Errors.ExitError) throw err;
    if (process.env['DEBUG']) process.stderr.write(`${err.stack ?? errorMessage(err)}\n`);
    // A flag's own parser may throw anything; the framework then puts the flag in front of the message.
    const usage = PARSING.test(err.message) || (!(err instanceof DbError) && err.oclif !== undefined);
    const message = usage ? usageMessage(err) : this.forBranch(failureMessage(err));
    if (this.jsonEnabled()) {
      process.stdout.write(
        `${JSON.stringify({ error: { code: err instanceof DbError ? err.code : usage ? 'USAGE' : 'INTERNAL', message } })}\n`,
      );
    }
    printAs(this.program, 'error', message);
    printHintOf(this.program, err, (hint) => this.forBranch(hint));
    if (/^(create|drop)db$/.test(this.id ?? '')) this.hintAtHome(this.argv);
    if (usage) printAs(this.program, 'hint', `Try "${this.program} --help" for more information.`);
    this.exit(SIGNAL_STATUS[interruptingSignal(err) ?? ''] ?? this.failureStatus);
  }
}

/** The signal that has interrupted an operation. The error may have been reworded since. */
function interruptingSignal(err: unknown): string | undefined {
  if (!(err instanceof DbError) || err.code !== 'INTERRUPTED') return undefined;
  return (err.details?.['signal'] as string | undefined) ?? interruptingSignal(err.cause);
}

/**
 * Rewrites `-o "-p 5433"` as `--options= -p 5433`. Otherwise oclif would mistake a value that begins with "-"
 * for another option; the added space is harmless. If the next word is exactly one of the command's options,
 * it is left alone, so that a missing value is still reported.
 */
function serverOptionsApart(
  argv: readonly string[],
  flags: Readonly<Record<string, { char?: string | undefined }>>,
): string[] {
  if (flags['options']?.char !== 'o') return [...argv];
  const names = new Set(Object.entries(flags).flatMap(([name, { char }]) => [`--${name}`, `-${char}`]));
  const apart: string[] = [];
  for (let i = 0; i < argv.length; i++) {
    const word = argv[i]!;
    if (word === '--') return [...apart, ...argv.slice(i)];
    const next = argv[i + 1];
    const joined = /^(?:-o|--options=)(-.*)$/s.exec(word)?.[1];
    if (joined !== undefined) apart.push(`--options= ${joined}`);
    else if (/^(-o|--options)$/.test(word) && next?.startsWith('-') && next !== '--' && !names.has(next)) {
      apart.push(`--options= ${next}`);
      i++;
    } else apart.push(word);
  }
  return apart;
}

/**
 * Throws CLUSTER_DENIED when the cluster's files cannot be read: it would otherwise look stopped or missing.
 */
function assertOurs(dir: string): string {
  try {
    accessSync(path.join(dir, 'secret'), constants.R_OK);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'EACCES') throw clusterDenied(dir, cause);
  }
  return dir;
}

/** Loaded on demand, because many commands need no cluster. */
export async function managerOf(dir: string): Promise<ClusterManager> {
  return new (await import('../cluster/manager/manager.js')).ClusterManager(dir, { handleSignals: true });
}

/**
 * Returns the log file's absolute path, because daemons have another working directory. Checks that the file
 * is writable before anything is started. Throws USAGE_LOG_FILE.
 */
export function logFilePath(file: string | undefined): string | undefined {
  if (file === undefined) return undefined;
  const resolved = path.resolve(file);
  try {
    closeSync(openSync(resolved, 'a', 0o600));
  } catch (cause) {
    throw new DbError('USAGE_LOG_FILE', `could not open log file "${file}": ${errnoWords(cause)}`, { cause });
  }
  return resolved;
}

/**
 * Rewrites oclif's message as one line, with the wording of PostgreSQL's programs where there is an
 * equivalent.
 */
function usageMessage(err: Error): string {
  const { args, flags } = err as { args?: unknown; flags?: unknown };
  const first = (list: unknown): unknown => (Array.isArray(list) ? (list as unknown[])[0] : undefined);
  if (/^Unexpected argument/.test(err.message))
    return `too many command-line arguments (first is "${String(first(args))}")`;
  if (/^Nonexistent flag/.test(err.message)) return `unrecognized option "${String(first(flags))}"`;
  if (/^Missing \d+ required arg/.test(err.message))
    return `missing required argument "${String((first(args) as { name?: string } | undefined)?.name)}"`;
  const lines = err.message.replace(PARSING, 'option $1: ').split('\n');
  return lines
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('See more help'))
    .join(' ');
}
