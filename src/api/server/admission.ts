/**
 * The check of every request's key and rate. It runs before the body is read, and also for paths that no route
 * has, so a route cannot forget it.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { DbError, isDbError } from '../../base/errors.js';
import { rateLimit } from '../../net/framework.js';
import type { ApiKey } from '../store/keys.js';
import type { Keyring } from './keyring.js';

/** For each address. They are counted apart, so that they cannot use up the rate of a valid key. */
const REFUSALS_A_MINUTE = 60;
const MINUTE_MS = 60_000;

/** `rate`: requests a minute for each key. */
export async function admitByKey(app: FastifyInstance, keys: Keyring, rate: number): Promise<void> {
  await app.register(rateLimit, { global: false, timeWindow: MINUTE_MS });
  const countRefusal = app.createRateLimit({ max: REFUSALS_A_MINUTE });
  const countUse = app.createRateLimit({ max: rate, keyGenerator: ({ caller }) => caller.key.id });

  app.decorateRequest('caller');
  app.addHook('onRequest', async (request, reply) => {
    const gone = new AbortController();
    reply.raw.once('close', () => gone.abort(new DbError('INTERRUPTED', 'interrupted by the client')));
    const found = await keyOf(request, keys).catch((err: unknown) => {
      if (isDbError(err, 'API_UNAUTHORIZED')) return err;
      throw err;
    });
    const key = isDbError(found) ? undefined : found;
    const isActive = key?.state === 'active';
    if (isActive) request.caller = { key, signal: gone.signal };
    const count = await (isActive ? countUse : countRefusal)(request);
    if (!count.isAllowed && count.isExceeded) {
      reply.header('retry-after', count.ttlInSeconds);
      throw new DbError('API_RATE_LIMIT', `more than ${count.max} requests in a minute`, {
        hint: `Repeat the request in ${count.ttlInSeconds} seconds.`,
      });
    }
    if (isActive) return keys.recordUse(key);
    reply.header('www-authenticate', 'Bearer');
    if (isDbError(found)) throw found;
    throw new DbError(
      'API_UNAUTHORIZED',
      key ? `the API key is ${key.state}` : 'the request has no valid API key',
      { hint: 'Send "Authorization: Bearer KEY", with a key from: aurora api key create NAME' },
    );
  });
}

async function keyOf({ headers, socket }: FastifyRequest, keys: Keyring): Promise<ApiKey | undefined> {
  const [, key] = /^Bearer +([^ ].*)$/is.exec(headers.authorization ?? '') ?? [];
  // Node.js reads a header as Latin-1, and curl sends a password in UTF-8.
  return key === undefined ? undefined : keys.find([key, Buffer.from(key, 'latin1').toString()], socket);
}
