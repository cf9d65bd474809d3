/**
 * The check of every request's key and rate. It runs before the body is read, and also for paths that no route
 * has, so a route cannot forget it.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { DbError } from '../../engine/errors.js';
import { rateLimit } from '../../net/framework.js';
import type { ApiKey, ApiKeys } from '../store/keys.js';

/** For each address. They are counted apart, so that they cannot use up the rate of a valid key. */
const REFUSALS_A_MINUTE = 60;
const MINUTE_MS = 60_000;

/** `rate`: requests a minute for each key. */
export async function admitByKey(app: FastifyInstance, keys: ApiKeys, rate: number): Promise<void> {
  await app.register(rateLimit, { global: false, timeWindow: MINUTE_MS });
  const countRefusal = app.createRateLimit({ max: REFUSALS_A_MINUTE });
  const countUse = app.createRateLimit({ max: rate, keyGenerator: ({ caller }) => caller.key.id });

  app.decorateRequest('caller');
  app.addHook('onRequest', async (request, reply) => {
    const key = keyOf(request, keys);
    const isActive = key?.state === 'active';
    if (isActive) {
      const gone = new AbortController();
      reply.raw.once('close', () => gone.abort(new DbError('INTERRUPTED', 'interrupted by the client')));
      request.caller = { key, signal: gone.signal };
    }
    const count = await (isActive ? countUse : countRefusal)(request);
    if (!count.isAllowed && count.isExceeded) {
      reply.header('retry-after', count.ttlInSeconds);
      throw new DbError('API_RATE_LIMIT', `more than ${count.max} requests in a minute`, {
        hint: `Repeat the request in ${count.ttlInSeconds} seconds.`,
      });
    }
    if (isActive) return keys.recordUse(key);
    reply.header('www-authenticate', 'Bearer');
    throw new DbError(
      'API_UNAUTHORIZED',
      key ? `the API key is ${key.state}` : 'the request has no valid API key',
      { hint: 'Send "Authorization: Bearer KEY", with a key from: aurora api key create NAME' },
    );
  });
}

function keyOf({ headers }: FastifyRequest, keys: ApiKeys): ApiKey | undefined {
  const [, key] = /^Bearer +([^ ].*)$/is.exec(headers.authorization ?? '') ?? [];
  // Node.js reads a header as Latin-1, and curl sends a password in UTF-8.
  return key === undefined ? undefined : (keys.find(key) ?? keys.find(Buffer.from(key, 'latin1').toString()));
}
