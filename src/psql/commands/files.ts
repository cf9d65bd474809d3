/** Files, the shell and quitting: \i, \o, \copy, \cd, \!, \s, \q, \restrict. */
import { errnoWords } from '../../base/errors.js';
import { expandTilde } from '../io.js';
import { EXIT_SUCCESS } from '../session.js';
import { fail, missingArgument, type SlashCommand, type SlashContext, type SlashResult } from '../slash.js';
import fs from 'node:fs';

async function runInclude(context: SlashContext): Promise<SlashResult> {
  const { session, name } = context;
  const file = context.arg('normal', true);
  if (file === null) return missingArgument(context);
  const isRelative = name === 'ir' || name === 'include_relative';
  const status = await context.runFile(session, expandTilde(file, session.io.env), isRelative);
  return status === EXIT_SUCCESS ? 'done' : 'error';
}

async function runOut(context: SlashContext): Promise<SlashResult> {
  const target = context.arg('file-or-pipe', true);
  return (await context.session.redirect(target)) ? 'done' : 'error';
}

async function runCopy(context: SlashContext): Promise<SlashResult> {
  const { slashCopy } = await import('../queries/copy-command.js');
  return (await slashCopy(context.session, context.arg('line', true))) ? 'done' : 'error';
}

function runCd(context: SlashContext): SlashResult {
  const { session, name } = context;
  const directory = context.arg('normal', true) ?? expandTilde('~', session.io.env);
  try {
    process.chdir(directory);
    return 'done';
  } catch (err) {
    return fail(session, `\\${name}: could not change directory to "${directory}": ${errnoWords(err)}`);
  }
}

async function runShell(context: SlashContext): Promise<SlashResult> {
  const { session } = context;
  const status = await session.shell(context.arg('line'));
  if (status !== 127) return 'done';
  return fail(session, '\\!: failed');
}

/** \s: the history on the screen, or into a file. */
async function runHistory(context: SlashContext): Promise<SlashResult> {
  const { session } = context;
  const file = context.arg('normal', true);
  const text = session.history.map((line) => `${line}\n`).join('');
  if (file === null) {
    const { showText } = await import('../print/pager.js');
    await showText(`${text}\n`, session.print, session.io);
    return 'done';
  }
  try {
    fs.writeFileSync(expandTilde(file, session.io.env), text, { mode: 0o600 });
  } catch (err) {
    return fail(session, `could not save history to file "${file}": ${errnoWords(err)}`);
  }
  if (!session.settings.quiet) session.say(`Wrote history to file "${file}".\n`);
  return 'done';
}

function runRestrict(context: SlashContext): SlashResult {
  const key = context.arg('normal', true);
  if (key === null || key === '') return missingArgument(context);
  context.session.restrictKey = key;
  return 'done';
}

function runUnrestrict(context: SlashContext): SlashResult {
  const { session } = context;
  // A restricted script may run this command, so its argument must not be expanded: backquotes would run a shell.
  const key = context.arg('line', true);
  if (key === null || key === '') return missingArgument(context);
  if (session.restrictKey === key) {
    session.restrictKey = null;
    return 'done';
  }
  return fail(
    session,
    session.restrictKey === null
      ? `\\${context.name}: not currently in restricted mode`
      : `\\${context.name}: wrong key`,
  );
}

const include: SlashCommand = { run: runInclude };
const out: SlashCommand = { run: runOut, skip: 'file-or-pipe' };
const quit: SlashCommand = { run: () => 'quit' };

export const fileCommands: Record<string, SlashCommand> = {
  i: include,
  include,
  ir: include,
  include_relative: include,
  o: out,
  out,
  copy: { run: runCopy, skip: 'line' },
  cd: { run: runCd },
  '!': { run: runShell, skip: 'line' },
  s: { run: runHistory },
  q: quit,
  quit,
  restrict: { run: runRestrict },
  unrestrict: { run: runUnrestrict, skip: 'line' },
};
