/** Requests to an API server, with the repetitions that a restart of the server or its limits call for. */
import http from 'node:http';
import https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import type { OperationOptions } from '../../cluster/manager/operation.js';
import { DbError, errorMessage, type ErrorCode } from '../../base/errors.js';
import { textOf } from '../../base/stream-text.js';
import { assertNotCancelled } from '../../cluster/operation/operation.js';
import { isLoopback } from '../../net/security/tls.js';
import { jsonOrNull } from '../../base/absent-files.js';

export interface ApiAddress {
  /** With or without /api/v2 at its end. */
  readonly url: string;
  /** Default: the environment variable AURORA_API_KEY. */
  readonly key?: string | undefined;
  /** The certificates to trust, as PEM. Default: those of Node.js, and NODE_EXTRA_CA_CERTS. */
  readonly ca?: string | undefined;
}

export interface ApiRequest extends Pick<OperationOptions, 'signal' | 'warn'> {
  readonly method: 'GET' | 'POST' | 'PATCH' | 'DELETE';
  /** Below /api/v2. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly body?: object;
  /** Whether it may be sent again if its answer is lost, or the cluster was busy. Default: only a GET may. */
  readonly isRepeatable?: boolean;
  /** It may run init SQL, which has no time limit, and would be stopped if the client gave up. */
  readonly isUnlimited?: boolean;
}

interface Answer {
  readonly status: number;
  readonly retryAfter: string | undefined;
  readonly text: string;
}

/** The server answers when the work is done, which includes the wait in its queue. */
const ANSWER_MS = 15 * 60_000;
/** The longest answers are differences of schemas. */
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;
/** After this time without an answer, TCP checks that the server is still there. */
const PROBE_MS = 60_000;
const CONNECT_MS = 30_000;
const PAUSE_MS = 1000;
/** Enough for a restart of the server. */
const FAILURES_MAX = 30;
const BUSY_MAX = 10;
const RETRY_AFTER_MAX_MS = 60_000;
const LOST = new Set(['ECONNRESET', 'EPIPE']);

export class ApiConnection {
  private readonly base: string;
  private readonly key: string;
  private readonly ca: string | undefined;

  /** Throws USAGE_API_URL, USAGE_API_KEY, USAGE_TLS_REQUIRED. */
  constructor({ url, key = process.env['AURORA_API_KEY'], ca }: ApiAddress) {
    const parsed = URL.canParse(url) ? new URL(url) : null;
    if (!parsed || !/^https?:$/.test(parsed.protocol))
      throw new DbError('USAGE_API_URL', `invalid URL of an API server "${url}"`, {
        hint: 'Write it like https://db.example.org:8443.',
      });
    if (parsed.protocol === 'http:' && !isLoopback(parsed.hostname.replace(/^\[|\]$/g, '')))
      throw new DbError('USAGE_TLS_REQUIRED', `the API key would go to ${parsed.host} without TLS`, {
        hint: 'Use https:// for any host but this one.',
      });
    this.key = key?.trim() ?? '';
    if (!/^[!-~]+$/.test(this.key))
      throw new DbError('USAGE_API_KEY', 'environment variable AURORA_API_KEY does not hold an API key', {
        hint: "Create one on the server's host with: aurora api key create NAME",
      });
    this.base = `${parsed.origin}${parsed.pathname.replace(/(\/api\/v2)?\/*$/, '')}/api/v2`;
    this.ca = ca;
  }

  /** Throws the server's error, NET_API_UNREACHABLE, NET_API_ANSWER, INTERRUPTED. */
  async send<T>(request: ApiRequest): Promise<T> {
    const { signal, warn, isRepeatable = request.method === 'GET' } = request;
    for (let failures = 0, busy = 0; ;) {
      assertNotCancelled(signal);
      let pauseMs = PAUSE_MS;
      const answer = await this.attempt(request).catch((cause: unknown) => {
        assertNotCancelled(signal);
        const { code = '' } = cause as NodeJS.ErrnoException;
        const reason = errorMessage(cause) || code;
        const mayRepeat = code === 'ECONNREFUSED' || (isRepeatable && LOST.has(code));
        if (!mayRepeat || ++failures > FAILURES_MAX)
          throw new DbError('NET_API_UNREACHABLE', `no answer from ${this.base}: ${reason}`, {
            hint: LOST.has(code)
              ? 'The request may have been carried out. Check that before you repeat it.'
              : 'Check the URL, and that "aurora api" runs there. NODE_EXTRA_CA_CERTS names a CA of your own.',
            cause,
          });
        if (failures === 1) warn?.(`warning: no answer from ${this.base}: ${reason}; trying again`);
        return null;
      });
      if (answer) {
        // After 429 nothing was done. After 503 a part may have been.
        const isBusy = answer.status === 429 || (answer.status === 503 && isRepeatable);
        if (!isBusy || ++busy > BUSY_MAX) return this.resultOf(answer) as T;
        pauseMs = Math.min(Number(answer.retryAfter) * 1000 || PAUSE_MS, RETRY_AFTER_MAX_MS);
      }
      await sleep(pauseMs, undefined, { signal }).catch(() => assertNotCancelled(signal));
    }
  }

  private async attempt({
    method,
    path,
    query = {},
    body,
    signal,
    isUnlimited,
  }: ApiRequest): Promise<Answer> {
    const url = new URL(this.base + path);
    for (const [name, value] of Object.entries(query))
      if (value !== undefined) url.searchParams.set(name, value);
    const headers = {
      authorization: `Bearer ${this.key}`,
      ...(body && { 'content-type': 'application/json' }),
    };
    const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
      // No connection is kept: the server might close it just when a request that cannot be repeated is sent.
      const options = { method, headers, signal, ca: this.ca, agent: false, timeout: CONNECT_MS };
      const sent = (url.protocol === 'https:' ? https : http).request(url, options, resolve);
      sent.on('error', reject);
      sent.on('finish', () =>
        sent.setTimeout(isUnlimited ? 0 : ANSWER_MS).setSocketKeepAlive(true, PROBE_MS),
      );
      sent.on('timeout', () => sent.destroy(new Error('timed out')));
      sent.end(body && JSON.stringify(body));
    });
    const { statusCode, headers: received } = response;
    return {
      status: statusCode!,
      retryAfter: received['retry-after'],
      text: await textOf(response, ANSWER_BYTES_MAX),
    };
  }

  private resultOf({ status, text }: Answer): unknown {
    const body = objectIn(text);
    if (body && status < 300) return body;
    const { code, message, hint } = body ?? {};
    if (typeof code === 'string' && typeof message === 'string')
      throw new DbError(code as ErrorCode, message, {
        reaction: status === 429 || status === 503 ? 'retry' : 'usage',
        ...(typeof hint === 'string' && { hint }),
      });
    throw new DbError(
      'NET_API_ANSWER',
      `${this.base} answered with status ${status}, but not as an API server`,
      {
        hint: 'Check the URL, and any proxy in front of the server.',
      },
    );
  }
}

function objectIn(text: string): Record<string, unknown> | null {
  const value = jsonOrNull<Record<string, unknown>>(text); // null for a proxy's error page, say
  return typeof value === 'object' ? value : null;
}
