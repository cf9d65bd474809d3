/** The HTTP application: limits, the check of keys, the routes, and the OpenAPI description made from them. */
import { randomUUID } from 'node:crypto';
import type { ServerOptions } from 'node:https';
import type { FastifyInstance } from 'fastify';
import type { Logger } from 'pino';
import { DbError } from '../../base/errors.js';
import { ValueCounter } from '../../base/json-values.js';
import { ownRelease } from '../../base/package-root.js';
import { fastify, swagger } from '../../net/framework.js';
import type { Project } from '../project/project.js';
import { noRoute } from '../project/refusals.js';
import { addRoutes } from '../routes/all.js';
import type { Keyring } from './keyring.js';
import { admitByKey } from './admission.js';
import { asDbError, statusOf, validationError } from './errors.js';
import { withoutNulls, type Shape } from './nulls.js';

const BODY_BYTES_MAX = 1024 * 1024;
/** No request needs more than a few dozen. */
const VALUES_MAX = 10_000;
/** For receiving a request. The answer may take much longer. */
const RECEIVE_MS = 30_000;
const CONNECTIONS_MAX = 1000;
const QUEUE_RETRY_SECONDS = 5;

export interface AppOptions {
  readonly project: Project;
  readonly keys: Keyring;
  /** Requests a minute for each key. */
  readonly rate: number;
  readonly tls: Pick<ServerOptions, 'cert' | 'key'> | null;
  readonly log: Logger;
}

export async function createApp({ project, keys, rate, tls, log }: AppOptions): Promise<FastifyInstance> {
  const app = fastify({
    https: tls && { ...tls, handshakeTimeout: RECEIVE_MS },
    bodyLimit: BODY_BYTES_MAX,
    requestTimeout: RECEIVE_MS,
    routerOptions: { maxParamLength: 256, ignoreTrailingSlash: true },
    exposeHeadRoutes: false,
    genReqId: () => randomUUID(),
    // A field that is silently dropped might have been meant to protect something.
    // The default, coerceTypes: 'array', would take [null] for null, and that for false.
    ajv: { customOptions: { removeAdditional: false, allowUnionTypes: true, coerceTypes: true } },
    schemaErrorFormatter: validationError,
  }) as unknown as FastifyInstance;
  app.server.maxConnections = CONNECTIONS_MAX;
  app.server.headersTimeout = RECEIVE_MS;

  await admitByKey(app, keys, rate);
  readBodiesAsJson(app);
  // Not earlier, because the body must be read within RECEIVE_MS.
  app.addHook('preValidation', () => project.recovered());
  await app.register(swagger, {
    openapi: {
      openapi: '3.1.0',
      info: { title: 'OpenAurora', version: ownRelease() },
      components: { securitySchemes: { key: { type: 'http', scheme: 'bearer' } } },
      security: [{ key: [] }],
    },
  });

  app.setNotFoundHandler(async ({ method, url }) => {
    throw noRoute(method, url.split('?')[0]!);
  });
  app.setErrorHandler(async (cause, request, reply) => {
    const err = asDbError(cause);
    const status = statusOf(err);
    if (status === 500) log.error({ err: cause, request: request.id }, 'request failed');
    if (err.code === 'API_QUEUE_FULL') reply.header('retry-after', QUEUE_RETRY_SECONDS);
    return reply
      .code(status)
      .send({ code: err.code, message: err.message, hint: err.hint, request_id: request.id });
  });
  app.addHook('onSend', async (_, reply) => {
    reply.header('cache-control', 'no-store'); // answers contain passwords
  });
  app.addHook('onResponse', async ({ id, method, url, ip, caller }, { statusCode, elapsedTime }) => {
    const from = { address: ip, keyName: (caller as typeof caller | undefined)?.key.name };
    log.info(
      { request: id, ...from, method, url, status: statusCode, ms: Math.round(elapsedTime) },
      'request',
    );
  });

  await app.register(async (api) => addRoutes(api.withTypeProvider(), project), { prefix: '/api/v2' });
  await app.ready();
  return app;
}

/** Clients send empty bodies with any content type, and `curl -d` sends JSON as a form. */
function readBodiesAsJson(app: FastifyInstance): void {
  const parse = app.getDefaultJsonParser('error', 'error');
  app.removeAllContentTypeParsers();
  app.addContentTypeParser<Buffer>('*', { parseAs: 'buffer' }, (request, bytes, done) => {
    const values = new ValueCounter();
    values.push(bytes);
    if (values.count > VALUES_MAX)
      done(new DbError('API_TOO_LARGE', `the body of the request has more than ${VALUES_MAX} values`));
    else if (bytes.length === 0) done(null);
    else void parse(request, bytes.toString(), done);
  });
  app.addHook('preValidation', async (request) => {
    request.body = withoutNulls(request.body ?? {}, request.routeOptions.schema?.body as Shape | undefined);
  });
}
