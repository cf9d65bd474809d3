/** What the commands for following share: the source's URL, and the text of a follower's status. */
import { Args } from '@oclif/core';
import chalk from 'chalk';
import type { SourceOptions } from '../cluster/follow/source-url.js';
import type { FollowStatus } from '../compute/control/status.js';
import { lagText } from '../engine/computes/types.js';
import { DbError } from '../engine/errors.js';
import { printable } from '../engine/printable.js';
import { parseConnectionString } from '../psql/connection/connection-string.js';
import { promptPassword } from '../terminal/progress.js';
import { shortBytes } from '../terminal/units.js';

export const sourceArg = (description: string) => ({
  url: Args.string({ description, required: true, ignoreStdin: true }),
});

/** Throws USAGE_PASSWORD for a password in `url`. */
export function sourceOptions(url: string): SourceOptions {
  if (parseConnectionString(url).password !== undefined)
    throw new DbError('USAGE_PASSWORD', 'a password in the URL would be visible in the list of processes', {
      hint: 'Leave it out, and type it when asked; or put it into ~/.pgpass or PGPASSWORD.',
    });
  return { env: process.env, askPassword: (user) => promptPassword(`Password for user ${user}: `) };
}

export function followLines(follow: FollowStatus): string[] {
  const { state, source, lagBytes, lagMs, problem, hint } = follow;
  const lag = `${shortBytes(lagBytes)} and ${lagText(lagMs)} behind`;
  const paint = state === 'connecting' ? chalk.yellow : chalk.red;
  return [
    `following ${printable(source ?? 'no server')}: ${state}, ${lag}`,
    ...(problem === null ? [] : [paint(`  ${printable(problem)}`)]),
    ...(hint === null ? [] : [`  hint: ${printable(hint)}`]),
  ];
}
