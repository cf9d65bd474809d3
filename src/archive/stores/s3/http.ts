/**
 * HTTP requests to S3 and to credential services. Node's fetch() is unsuitable: it accepts no CA, follows
 * redirects, and decompresses responses.
 */
import http from 'node:http';
import https from 'node:https';
import { createSecureContext } from 'node:tls';

export interface HttpRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer | undefined;
  /** The result of agentTrusting(). */
  readonly agent?: https.Agent | undefined;
  readonly signal?: AbortSignal | undefined;
  /**
   * Timeout for the request, and again for the response, in addition to their transfer time on a slow link.
   */
  readonly timeoutMs: number;
}

export interface HttpAnswer {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
}

/** The slowest transfer rate that we wait for, of all transfers together. */
const BYTES_PER_MS = 128;
/** Servers close idle connections; it is better to close them first. */
const IDLE_MS = 4000;

/** The requests that are under way, each with the largest number of them that has shared the link. */
const underWay = new Set<{ sharers: number }>();

/**
 * Makes an agent that trusts these certificates (PEM) and no others. Undefined stands for Node's default CAs.
 */
export function agentTrusting(ca: string | undefined): https.Agent | undefined {
  if (ca === undefined) return undefined;
  return new https.Agent({ keepAlive: true, timeout: IDLE_MS, secureContext: createSecureContext({ ca }) });
}

/** Checks whether a request failed because no trusted CA has signed the server's certificate. */
export function isUntrusted(err: unknown): boolean {
  return /SELF_SIGNED|UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)/.test(String((err as NodeJS.ErrnoException).code));
}

/**
 * Describes why a request failed. Node provides only a code when all addresses of a host name refuse the
 * connection.
 */
export function failureOf(err: unknown): string {
  const { message, code } = err as NodeJS.ErrnoException;
  return message || String(code);
}

/**
 * Sends one request and reads the whole answer. Throws Node's own errors, also for an answer that is cut off.
 */
export async function exchange(url: string, request: HttpRequest): Promise<HttpAnswer> {
  const { method = 'GET', body, agent, signal, timeoutMs } = request;
  const options = { method, headers: { ...request.headers, 'accept-encoding': 'identity' }, signal };
  const sent =
    new URL(url).protocol === 'https:'
      ? https.request(url, { ...options, agent })
      : http.request(url, options);
  let timer: NodeJS.Timeout | undefined;
  const own = { sharers: 1 };
  for (const one of underWay.add(own)) one.sharers = Math.max(one.sharers, underWay.size);
  const allow = (bytes: number): void => {
    const transferMs = bytes / BYTES_PER_MS;
    const giveUp = (): void => void sent.destroy(new Error('no answer in time'));
    clearTimeout(timer);
    timer = setTimeout(
      () => (timer = setTimeout(giveUp, transferMs * (own.sharers - 1))),
      timeoutMs + transferMs,
    );
  };
  try {
    return await new Promise((resolve, reject) => {
      sent.on('error', reject).on('response', (answer) => {
        const { statusCode: status = 0, headers } = answer;
        const chunks: Buffer[] = [];
        allow(Number(headers['content-length'] ?? 0));
        answer.on('data', (chunk: Buffer) => chunks.push(chunk));
        answer.on('error', (cause) => reject(new Error('the answer was cut off', { cause })));
        answer.on('end', () => resolve({ status, headers, body: Buffer.concat(chunks) }));
      });
      allow(body?.length ?? 0);
      sent.end(body);
    });
  } finally {
    underWay.delete(own);
    clearTimeout(timer);
    // A server may refuse a body without reading it.
    if (!sent.writableFinished) sent.destroy();
  }
}
