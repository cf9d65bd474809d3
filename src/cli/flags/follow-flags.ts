/** The source's URL and password, for the commands that take one. */
import { Args } from '@oclif/core';
import type { SourceOptions } from '../../cluster/follow/source-url.js';
import { DbError } from '../../base/errors.js';
import { parseConnectionString } from '../../pgwire/client/connection-string.js';
import { promptPassword } from '../../terminal/progress.js';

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
