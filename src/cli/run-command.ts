/**
 * Handles the command line before any command is loaded: PostgreSQL's spellings of help and version, colours,
 * write errors on output, and hints for unknown commands.
 */
import type { Hook, Interfaces } from '@oclif/core';
import { errnoWords } from '../base/errors.js';
import { ownRelease } from '../base/package-root.js';
import { printable } from '../base/printable.js';
import { proposal } from './hints/proposal.js';
import { checkDaemonSettings, checkEnvironment } from './inputs/environment.js';
import { exitOn, printWarning } from './output/messages.js';
import { writeWholeOrFail } from './output/whole-writes.js';

/** Commands that run the PostgreSQL program of the same name (postgres-program.ts). */
const PROGRAMS =
  /^(pg_(dump|dumpall|restore|basebackup|amcheck)|pgbench|(create|drop)user|(vacuum|reindex|cluster)db)$/;

export async function runCommand({ loadOptions }: { loadOptions: Interfaces.Options }): Promise<void> {
  const argv = process.argv.slice(2);
  // The colour packages ignore NO_COLOR, but they check for this option when they are loaded.
  if (process.env['NO_COLOR']) process.argv.splice(2, 0, '--no-color');
  // Otherwise oclif loads the 47 files of semver for every command, just to check the version of Node.js.
  process.env['OCLIF_DISABLE_ENGINE_WARNING'] = '1';
  const oclif = await import('@oclif/core');
  delete process.env['OCLIF_DISABLE_ENGINE_WARNING'];
  writeWholeOrFail();
  // psql writes its results itself and reports its own write errors.
  if (argv[0] !== 'psql') guardOutput();
  process.on('uncaughtException', exitOn);
  const args = asOclif(argv);
  checkEnvironment(process.env, args[0] === 'serve').forEach(printWarning);
  (await checkDaemonSettings(process.env)).forEach(printWarning);
  // Not execute(), which ends by waiting for standard output to drain. After a write error that never happens.
  await oclif.run(args, { ...loadOptions, version: ownRelease() }).catch(oclif.handle);
}

/** pg_ctl also accepts options before these words. */
const PG_CTL_VERB = /^(start|stop|restart|reload|status|promote)$/;

/** Moves the command to the front of `-D DIR COMMAND ...`, and of pg_ctl's `OPTIONS VERB`. */
function commandFirst(argv: readonly string[]): readonly string[] {
  const [first = ''] = argv;
  const directoryWords = /^(-D|--pgdata)$/.test(first) ? 2 : /^(-D|--pgdata=)/.test(first) ? 1 : 0;
  const rest = argv.slice(directoryWords);
  const words = commandWords(rest);
  // For PostgreSQL's programs, -D does not name the cluster.
  if (words.length > 0)
    return PROGRAMS.test(words[0]!)
      ? argv
      : [...words, ...argv.slice(0, directoryWords), ...rest.slice(words.length)];
  return PG_CTL_VERB.test(rest.at(-1) ?? '') ? [argv.at(-1)!, ...argv.slice(0, -1)] : argv;
}

/**
 * Translates `-h`, `-?`, `-V`, `version`, `help CMD`, `CMD -?` and options before the command into oclif's
 * spelling.
 */
export function asOclif(given: readonly string[]): string[] {
  const argv = commandFirst(given);
  const [first, ...rest] = argv;
  if (first === 'help') return [...commandWords(rest), '--help'];
  if (first === '-h' || first === '-?') return ['--help'];
  if (first === '-V' || first === 'version') return ['--version'];
  // All options belong to the program, including --help.
  if (first !== undefined && PROGRAMS.test(first)) return [first, '--', ...rest];
  const words = commandWords(argv).length;
  return argv[words] === '-?' ? [...argv.slice(0, words), '--help'] : [...argv];
}

/** The words before the first option. */
function commandWords(argv: readonly string[]): string[] {
  const options = argv.findIndex((word) => word.startsWith('-'));
  return argv.slice(0, options < 0 ? argv.length : options);
}

/**
 * Handles write errors on standard output: a full disk, or a reader that has exited (`| head`). The command
 * continues, because a half-done restart is worse than a lost line. The error is reported once, and in the
 * exit status.
 */
function guardOutput(): void {
  let failed = false;
  // The framework's own listener throws, in the middle of whatever the command is doing.
  process.stdout.removeAllListeners('error');
  process.stdout.on('error', (err: NodeJS.ErrnoException) => {
    // EPIPE is not reported, as with a program that SIGPIPE kills: the reader wants no more output.
    if (failed || err.code === 'EPIPE') return;
    failed = true;
    process.stderr.write(`aurora: error: could not write to standard output: ${errnoWords(err)}\n`);
    process.once('exit', () => {
      if (!process.exitCode) process.exitCode = 1;
    });
  });
  // A write error on standard error cannot be reported anywhere.
  process.stderr.on('error', () => undefined);
}

/** The commands that have a special exit status for usage errors. */
const USAGE_STATUS: Readonly<Record<string, number>> = { isready: 3 };

/** Answers "aurora strat" or "aurora pg_ctl" with the command that was probably meant. */
export const commandNotFound: Hook<'command_not_found'> = async ({ id, config }) => {
  const wanted = id.replaceAll(':', ' ');
  const names = config.commands
    .filter(({ hidden }) => !hidden)
    .map((command) => command.id.replaceAll(':', ' '));
  // "inspect leases x" is "inspect leases" with an extra word, so look for the longest prefix that is a
  // command.
  const known = names.filter((name) => wanted.startsWith(`${name} `)).sort((a, b) => b.length - a.length)[0];
  const say = (who: string, what: string, hint: string): void =>
    void process.stderr.write(`${who}: error: ${printable(what)}\n${who}: hint: ${hint}\n`);
  if (known !== undefined) {
    const first = wanted.slice(known.length + 1).split(' ')[0];
    say(
      `aurora ${known}`,
      `too many command-line arguments (first is "${first}")`,
      `Try "aurora ${known} --help" for more information.`,
    );
    process.exit(USAGE_STATUS[known] ?? 1);
  }
  const first = wanted.split(' ')[0]!;
  if (Object.hasOwn(OURS, first))
    say(
      'aurora',
      `"${first}" is a program of PostgreSQL's, not a command of aurora`,
      `Here it is: aurora ${OURS[first]}.`,
    );
  else if (/^(failover|switchover)$/.test(first))
    say(
      'aurora',
      `unknown command "${wanted}"`,
      'To make a replica the primary, see "aurora promote --help".',
    );
  else {
    const near = proposal(wanted, names);
    const topic = names.some((name) => name.startsWith(`${first} `)) ? `${first} ` : '';
    const hint =
      near === null
        ? `Try "aurora ${topic}--help" for more information.`
        : `Perhaps you meant "aurora ${near}".`;
    say('aurora', `unknown command "${wanted}"`, hint);
  }
  process.exit(1);
};

/** PostgreSQL's programs that our commands replace. */
const OURS: Readonly<Record<string, string>> = {
  pg_ctl: 'start, stop, restart, reload and status',
  pg_isready: 'isready',
  pg_controldata: 'controldata',
  pg_waldump: 'inspect wal',
  pg_upgrade: 'import',
  postgres: 'start',
};
