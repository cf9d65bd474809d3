/** require_auth: the methods with which a server may ask the client to log in. */
import type pg from 'pg';
import { DbError } from '../../base/errors.js';
import type { LoginChecks } from './channel-binding.js';

const METHODS = ['password', 'md5', 'gss', 'sspi', 'scram-sha-256', 'oauth', 'none'];
/** The requests that the pg package answers. */
const REQUESTS = [
  ['authenticationCleartextPassword', 'password', 'server requested a cleartext password'],
  ['authenticationMD5Password', 'md5', 'server requested a hashed password'],
  ['authenticationSASL', 'scram-sha-256', 'server requested SASL authentication'],
] as const;

/** Throws USAGE_CONNECTION in libpq's words. */
export function allowedMethods(list: string): string[] {
  const isNegated = list.startsWith('!');
  const named: string[] = [];
  for (const word of list.split(',')) {
    const refuse = (message: string): DbError => new DbError('USAGE_CONNECTION', message);
    if (word.startsWith('!') !== isNegated)
      throw refuse(
        isNegated
          ? `require_auth method "${word}" cannot be mixed with negative methods`
          : `negative require_auth method "${word}" cannot be mixed with non-negative methods`,
      );
    const method = isNegated ? word.slice(1) : word;
    if (!METHODS.includes(method)) throw refuse(`invalid require_auth value: "${method}"`);
    if (named.includes(method)) throw refuse(`require_auth method "${word}" is specified more than once`);
    named.push(method);
  }
  return METHODS.filter((method) => named.includes(method) !== isNegated);
}

/** Must be called before the client connects. */
export function requireAuthentication({ connection }: pg.Client, list: string): LoginChecks {
  const allowed = allowedMethods(list);
  const failure = (why: string): Error =>
    new Error(`authentication method requirement "${list}" failed: ${why}`);
  let isComplete = allowed.includes('none');
  let refusal: Error | undefined;
  for (const [request, method, why] of REQUESTS)
    connection.on(request, () => {
      // The package would answer a second request without asking for the password again.
      if (!allowed.includes(method)) connection.stream.destroy((refusal = failure(why)));
      else if (method !== 'scram-sha-256') isComplete = true;
    });
  // The package checks the server's proof.
  connection.on('authenticationSASLFinal', () => (isComplete = true));
  return {
    beforePassword() {
      if (refusal) throw refusal;
    },
    afterLogin() {
      if (refusal || !isComplete) throw refusal ?? failure('server did not complete authentication');
    },
  };
}
