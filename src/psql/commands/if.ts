/** \if, \elif, \else, \endif. */
import { parseBoolean } from '../settings.js';
import {
  fail,
  remainingArguments,
  type SlashCommand,
  type SlashContext,
  type SlashResult,
} from '../slash.js';

/** The arguments as one expression, true or not; null (and a message) when it is neither. */
function isTrue(context: SlashContext, what: string): boolean {
  const expression = remainingArguments(context).join(' ');
  const value = parseBoolean(expression);
  if (value === null)
    context.session.error(`unrecognized value "${expression}" for "${what}": Boolean expected`);
  return value ?? false;
}

/** The length of the query text when a branch began. */
function saveText({ conditions, query, sql }: SlashContext): void {
  const level = conditions.top!;
  if (query) level.queryLength = query.text.length;
  if (sql) level.progress = { ...sql.progress };
}

/** Forgets query text of a branch not taken. */
function discardText({ conditions, query, sql }: SlashContext): void {
  const level = conditions.top!;
  if (query) query.text = query.text.slice(0, level.queryLength);
  if (sql) sql.progress = { ...level.progress };
}

function runIf(context: SlashContext): SlashResult {
  const { conditions } = context;
  const wasActive = conditions.isActive;
  conditions.push(wasActive ? 'true' : 'ignored'); // active first, for the expression's variables to be expanded
  saveText(context);
  if (!wasActive) remainingArguments(context);
  else if (!isTrue(context, '\\if expression')) conditions.top!.state = 'false';
  return 'done';
}

function runElif(context: SlashContext): SlashResult {
  const { conditions, session } = context;
  const level = conditions.top;
  switch (level?.state) {
    case 'true':
      saveText(context);
      level.state = 'ignored';
      remainingArguments(context);
      return 'done';
    case 'false':
      discardText(context);
      level.state = 'true';
      if (!isTrue(context, '\\elif expression')) level.state = 'false';
      return 'done';
    case 'ignored':
      discardText(context);
      remainingArguments(context);
      return 'done';
    default:
      return fail(session, level ? '\\elif: cannot occur after \\else' : '\\elif: no matching \\if');
  }
}

function runElse(context: SlashContext): SlashResult {
  const { conditions, session } = context;
  const level = conditions.top;
  switch (level?.state) {
    case 'true':
      saveText(context);
      level.state = 'else-false';
      return 'done';
    case 'false':
      discardText(context);
      level.state = 'else-true';
      return 'done';
    case 'ignored':
      discardText(context);
      level.state = 'else-false';
      return 'done';
    default:
      return fail(session, level ? '\\else: cannot occur after \\else' : '\\else: no matching \\if');
  }
}

function runEndif(context: SlashContext): SlashResult {
  const { conditions, session } = context;
  const level = conditions.top;
  if (!level) return fail(session, '\\endif: no matching \\if');
  if (level.state !== 'true' && level.state !== 'else-true') discardText(context);
  conditions.pop();
  return 'done';
}

export const ifCommands: Record<string, SlashCommand> = {
  if: { run: runIf, isBranching: true },
  elif: { run: runElif, isBranching: true },
  else: { run: runElse, isBranching: true },
  endif: { run: runEndif, isBranching: true },
};
