/**
 * Runs backslash commands: finds the one named, hands it its arguments, deals with what is left of the line.
 */
import type { ScanInput } from './scan/input.js';
import { SlashScanner } from './scan/slash-scanner.js';
import { scanHost } from './scan-host.js';
import type { Session } from './session.js';
import { fail, type SlashContext, type SlashPlace, type SlashResult } from './slash.js';

export async function runSlash(session: Session, input: ScanInput, place: SlashPlace): Promise<SlashResult> {
  const { conditions } = place;
  const scanner = new SlashScanner(input, scanHost(session, conditions), () => conditions.isActive);
  const name = scanner.commandName();
  const context: SlashContext = {
    session,
    name,
    ...place,
    quotedArg: (kind, strip) => scanner.argument(kind, strip),
    arg: (kind, strip) => scanner.argument(kind, strip)?.text ?? null,
  };
  const { lostTables } = session;
  let result = await dispatch(context);
  if (result === 'done' && session.lostTables > lostTables) result = 'error';
  if (result === 'send' && place.query && place.previous && place.query.text === '')
    place.query.text = place.previous.text;
  if (result !== 'error') {
    const wasActive = conditions.isActive;
    conditions.push('ignored'); // extra arguments are not expanded
    for (let extra = scanner.argument(); extra; extra = scanner.argument())
      if (wasActive) session.warning(`\\${name}: extra argument "${extra.text}" ignored`);
    conditions.pop();
  } else scanner.argument('line');
  scanner.end();
  await session.queryOut.drained();
  return result;
}

async function dispatch(context: SlashContext): Promise<SlashResult> {
  const { session, name, conditions } = context;
  if (session.restrictKey !== null && name !== 'unrestrict')
    return fail(session, 'backslash commands are restricted; only \\unrestrict is allowed');
  const { findCommand } = await import('./commands/index.js');
  const command = findCommand(name);
  if (!command) {
    session.error(`invalid command \\${name}`);
    if (session.isInteractive) session.hint('Try \\? for help.');
    return 'error';
  }
  if (conditions.isActive || command.isBranching) return command.run(context);
  if (session.isInteractive)
    session.warning(`\\${name} command ignored; use \\endif or Ctrl-C to exit current \\if block`);
  if (command.skip === 'line') context.arg('line');
  else while (context.arg(command.skip) !== null) continue;
  return 'done';
}
