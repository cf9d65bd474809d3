/** Runs the command of `aurora dev -- COMMAND` with its database. It is also a small bundle of its own, for bin/run.js. */
import { readChoices, type Choices } from '../dev/choices.js';
import { choiceNotes, describe, isTemporary, readyDatabase, type Ready } from '../dev/database.js';
import { environmentFor, keepAwake } from '../dev/environment.js';
import { findCheckout, type Checkout } from '../dev/git.js';
import { beginStep, stepsDirectory, titleOf } from '../dev/steps.js';
import { readIfThere } from '../base/absent-files.js';
import { errnoWords, hasErrno } from '../base/errors.js';
import { printable } from '../base/printable.js';
import { runToItsEnd } from './run-program.js';

const TESTS = /\b(test|rspec|pytest|jest|vitest|mocha|phpunit)\b/;

/** Writes to standard error, because standard output belongs to the user's command. */
export function say(line: string): void {
  process.stderr.write(`aurora dev: ${printable(line, '\n')}\n`);
}

export interface Setting {
  readonly checkout: Checkout;
  readonly choices: Choices;
  readonly ready: Ready;
}

/** False: the database needs work first, or there is an error, which the whole command then finds and reports. */
export async function runIfReady(command: readonly string[]): Promise<boolean> {
  let setting: Setting;
  try {
    const checkout = findCheckout();
    const choices = readChoices(checkout.top);
    const ready = readyDatabase(checkout, choices);
    if (!ready) return false;
    choiceNotes(checkout, ready, choices).forEach(say);
    setting = { checkout, choices, ready };
  } catch {
    return false;
  }
  await runWith(setting, command);
  return true;
}

/** Sets the exit status. As in a shell, that is 127 for a missing program, and 126 for one that cannot be run. */
export async function runWith(
  { checkout, choices, ready }: Setting,
  command: readonly string[],
  cleanUp?: (hasFailed: boolean) => Promise<void>,
): Promise<void> {
  const [program = '', ...args] = command;
  const env = environmentFor(ready, await describe(ready, checkout), choices);
  const letSleep = keepAwake(ready, env);
  const { project, key, entry } = ready;
  const step = isTemporary(project, ready)
    ? undefined
    : noting(() =>
        beginStep(stepsDirectory(project, key), { title: titleOf(command), volumeId: entry.volumeId }),
      );
  if (step && TESTS.test(titleOf(command)))
    say('note: tests may empty this database. Give them a copy, with: aurora dev --temporary -- COMMAND');
  let ending: Promise<void> | undefined;
  const end = async (hasFailed: boolean): Promise<void> => {
    letSleep();
    noting(() => step?.note('endedMs'));
    await cleanUp?.(hasFailed);
  };
  try {
    if (program === '') throw new Error('its name is empty');
    await runToItsEnd(program, args, env, isFromKeyboard, (hasFailed) => (ending = end(hasFailed)));
  } catch (err) {
    say(`error: could not run "${program}": ${errnoWords(err)}`);
    process.exitCode = hasErrno(err, 'ENOENT') ? 127 : 126;
    await (ending ?? end(false));
  }
}

/** A full disk must not keep a command from freeing space. */
function noting<T>(write: () => T): T | undefined {
  try {
    return write();
  } catch (err) {
    say(`warning: could not record this command for "aurora dev undo": ${errnoWords(err)}`);
    return undefined;
  }
}

/** A terminal signals its whole foreground group, and many programs skip their clean-up at a second ^C. */
function isFromKeyboard(signal: NodeJS.Signals): boolean {
  if (signal !== 'SIGINT' && signal !== 'SIGQUIT') return false;
  const [, , group, , , foreground] = (readIfThere('/proc/self/stat') ?? '').replace(/.*\) /s, '').split(' ');
  return group !== undefined && group === foreground;
}
