/**
 * A client for S3 and compatible servers: five kinds of request, signed by aws4fetch. Servers other than
 * Amazon's are addressed by path, get no Amazon-specific headers, and may have skewed clocks.
 */
import { createHash } from 'node:crypto';
import type { Agent } from 'node:https';
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { AwsV4Signer } from 'aws4fetch';
import { backoffMs } from '../../../base/backoff.js';
import { DbError, isDbError } from '../../../base/errors.js';
import { unlessAborted } from '../../../base/time/waiting.js';
import { HostKeys, type EndingKeys, type Environment, type S3Access } from './credentials.js';
import { agentTrusting, exchange, failureOf, isUntrusted, type HttpAnswer } from './http.js';
import { answerCode, listedObjects, type ListedPage } from './answers.js';
import {
  assertName,
  noObject,
  sha256,
  type ObjectStore,
  type PutOptions,
  type StoredObject,
} from '../object-store.js';

export interface S3Options {
  readonly bucket: string;
  /** Without slashes at its ends; '' for the whole bucket. */
  readonly prefix: string;
  readonly access: S3Access;
  /**
   * Names the source of temporary credentials when `access` has none. Default: this process's environment.
   */
  readonly env?: Environment;
  readonly signal?: AbortSignal | undefined;
  readonly retries?: RetryPolicy;
  /** Timeout of one request, in addition to its transfer time on a slow link. */
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 15_000;
/** A smaller clock skew cannot be the reason for a refusal. */
const SKEW_MS = 60_000;
const HASHED_AT_ONCE = 1024 * 1024;
/** Errors that may not recur on a retry: a body corrupted in transit, or two concurrent writers. */
const PASSING = new Set([
  'RequestTimeout',
  'BadDigest',
  'XAmzContentSHA256Mismatch',
  'IncompleteBody',
  'ConditionalRequestConflict',
  'OperationAborted',
]);
/** Amazon's domains other than amazonaws.com, by the beginning of a region's name. */
const DOMAINS = [
  ['cn-', 'amazonaws.com.cn'],
  ['eusc-', 'amazonaws.eu'],
  ['us-iso-', 'c2s.ic.gov'],
  ['us-isob-', 'sc2s.sgov.gov'],
  ['us-isof-', 'csp.hci.ic.gov'],
  ['eu-isoe-', 'cloud.adc-e.uk'],
] as const;

interface Question {
  readonly method: 'GET' | 'PUT' | 'HEAD' | 'DELETE';
  readonly name?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
}

export class S3Store implements ObjectStore {
  readonly url: string;
  /** How far the server's clock is ahead of ours, as of its last refusal for that reason. */
  clockOffsetMs = 0;
  /** False once the server has said that it does not know `If-None-Match`. */
  knowsConditions = true;
  private readonly agent: Agent | undefined;
  /** Null: the fixed credentials of `access` are used. */
  private readonly renewed: HostKeys | null;
  private keys: EndingKeys | null = null;
  private readonly base: string;

  constructor(private readonly options: S3Options) {
    const { bucket, prefix, access } = options;
    this.url = `s3://${[bucket, prefix].filter((part) => part !== '').join('/')}`;
    this.agent = agentTrusting(access.authorities);
    this.renewed = access.renewed ? new HostKeys(options.env) : null;
    this.base = bucketAddress(bucket, access);
  }

  async put(name: string, body: Buffer, { ifAbsent = false, checksum }: PutOptions = {}): Promise<boolean> {
    const conditional = ifAbsent && this.knowsConditions;
    const headers: Record<string, string> = {
      // This makes the server refuse a body that was truncated or corrupted in transit.
      'x-amz-content-sha256': checksum ?? (await sha256(body)),
      // Buckets with Object Lock demand a checksum beside it, and this is the one that all servers know.
      'content-md5': await md5(body),
      ...(conditional ? { 'if-none-match': '*' } : {}),
    };
    const { status, body: said } = await this.ask({ method: 'PUT', name, headers, body }, [412, 501]);
    if (status === 501 && conditional) {
      this.knowsConditions = false;
      return this.put(name, body);
    }
    if (status === 501) throw this.refusal(status, said, `PUT ${name}`);
    return status !== 412;
  }

  async get(name: string): Promise<Buffer> {
    const { status, body } = await this.ask({ method: 'GET', name }, [404]);
    if (status === 404) throw this.absent(body, name);
    return body;
  }

  async head(name: string): Promise<StoredObject | null> {
    const { status, headers } = await this.ask({ method: 'HEAD', name }, [404]);
    if (status === 404) return null;
    return {
      name,
      bytes: Number(headers['content-length']),
      modified: new Date(headers['last-modified'] ?? 0),
    };
  }

  async *list(prefix: string, after?: string): AsyncGenerator<StoredObject[], void> {
    const start = this.options.prefix === '' ? '' : `${this.options.prefix}/`;
    for (let token: string | null = ''; token !== null;) {
      const query: Record<string, string> = { 'list-type': '2', prefix: start + prefix };
      if (token !== '') query['continuation-token'] = token;
      else if (after !== undefined) query['start-after'] = start + after;
      const page = await this.retrying(() => this.listOnce(query));
      // Some servers do not support start-after.
      yield page.objects
        .map((object) => ({ ...object, name: object.name.slice(start.length) }))
        .filter(({ name }) => after === undefined || name > after);
      token = page.next;
    }
  }

  /** The server refuses a request that is signed with a wrong time, and then tells its own. */
  async now(name: string): Promise<Date> {
    await this.head(name);
    return new Date(Date.now() + this.clockOffsetMs);
  }

  async delete(name: string): Promise<void> {
    await this.ask({ method: 'DELETE', name }, [404]);
  }

  /** Reads one page of a listing. An incomplete page is an error, because it would hide backups. */
  private async listOnce(query: Readonly<Record<string, string>>): Promise<ListedPage> {
    const { body } = await this.askOnce({ method: 'GET', query }, []);
    const page = listedObjects(body.toString('utf8'));
    if (page && page.next !== query['continuation-token']) return page;
    throw this.away('GET list', 'the listing is truncated and has no continuation token');
  }

  /** Sends a request, and returns a response whose status is below 300 or one of `expected`. */
  private ask(question: Question, expected: readonly number[]): Promise<HttpAnswer> {
    return this.retrying(() => this.askOnce(question, expected));
  }

  private retrying<T>(work: () => Promise<T>): Promise<T> {
    const { signal, retries = RETRIES } = this.options;
    return attempt(work, retries, signal);
  }

  private async askOnce(question: Question, expected: readonly number[]): Promise<HttpAnswer> {
    const what = `${question.method} ${question.name ?? 'list'}`;
    const usedOffsetMs = this.clockOffsetMs;
    let answer = await this.send(question, what);
    // A wrong clock is detected by the date, not by the error code: the answer to HEAD has no code.
    const offsetMs = Date.parse(answer.headers.date ?? '') - Date.now();
    if (answer.status === 403 && Math.abs(offsetMs - usedOffsetMs) > SKEW_MS) {
      this.clockOffsetMs = Math.abs(offsetMs) > SKEW_MS ? offsetMs : 0;
      answer = await this.send(question, what);
    }
    if (answer.status < 300 || expected.includes(answer.status)) return answer;
    if (this.keys && answerCode(answer.body) === 'ExpiredToken') {
      // The credentials expired by the server's clock, or were revoked. The source may have new ones by now.
      this.renewed!.forget(this.keys);
      throw new DbError('BACKUP_STORE_DENIED', `${this.url} reports that the credentials have expired`, {
        reaction: 'retry',
      });
    }
    throw this.refusal(answer.status, answer.body, what);
  }

  private async send(question: Question, what: string): Promise<HttpAnswer> {
    const { method, name, query = {}, headers = {}, body } = question;
    if (name !== undefined) assertName(name);
    const { access, signal, timeoutMs = TIMEOUT_MS } = this.options;
    // A stop must not wait for a credential_process.
    if (this.renewed) this.keys = await unlessAborted(this.renewed.get(), signal);
    const key = [...this.options.prefix.split('/'), ...(name?.split('/') ?? [])].filter(
      (part) => part !== '',
    );
    const place = name === undefined ? this.base : [this.base, ...key.map(encodeURIComponent)].join('/');
    const search = new URLSearchParams(query).toString().replaceAll('+', '%20');
    const url = search === '' ? place : `${place}?${search}`;
    const { accessKeyId, secretAccessKey, sessionToken } = this.keys ?? access;
    try {
      const signed = await new AwsV4Signer({
        url,
        method,
        headers,
        accessKeyId,
        secretAccessKey,
        ...(sessionToken === null ? {} : { sessionToken }),
        service: 's3',
        region: access.region,
        datetime: amzDate(Date.now() + this.clockOffsetMs),
      }).sign();
      const request = { method, headers: Object.fromEntries(signed.headers), body };
      return await exchange(url, { ...request, agent: this.agent, signal, timeoutMs });
    } catch (cause) {
      throw this.away(what, failureOf(cause), cause);
    }
  }

  private away(what: string, why: string, cause?: unknown): DbError {
    return new DbError('BACKUP_STORE_AWAY', `${this.url} cannot be reached (${what}): ${why}`, {
      reaction: 'retry',
      cause,
      hint:
        cause && isUntrusted(cause)
          ? 'Set AWS_CA_BUNDLE to a file with the certificate of the CA that signed the certificate of this server.'
          : `The request went to ${new URL(this.base).origin}; AWS_ENDPOINT_URL sets that address.`,
    });
  }

  private absent(body: Buffer, name: string): DbError {
    return answerCode(body) === 'NoSuchBucket' ? this.refusal(404, body, name) : noObject(this.url, name);
  }

  private refusal(status: number, body: Buffer, what: string): DbError {
    const code = answerCode(body);
    const says = `${this.url} refuses ${what}: ${code ?? 'no reason given'} (HTTP ${status})`;
    if (code === 'QuotaExceeded' || code === 'XMinioStorageFull' || status === 507)
      return new DbError('BACKUP_STORE_FULL', `${this.url} is full: ${code ?? `HTTP ${status}`}`, {
        hint: 'Free some space there, or shorten --retention.',
      });
    if (status >= 500 || status === 429 || status === 408 || PASSING.has(code ?? ''))
      return new DbError('BACKUP_STORE_AWAY', says, { reaction: 'retry' });
    if (code === 'NoSuchBucket')
      return new DbError('BACKUP_STORE_REFUSED', `there is no bucket "${this.options.bucket}"`, {
        hint: 'Create it first, or check AWS_ENDPOINT_URL and AWS_REGION.',
      });
    if (code === 'InvalidObjectState')
      return new DbError('BACKUP_STORE_REFUSED', `${says}: the object is in an archive storage class`, {
        hint: 'Restore the archived objects in S3 first, and remove the lifecycle rule that archives them.',
      });
    if (status === 401 || status === 403)
      return new DbError('BACKUP_STORE_DENIED', says, {
        hint: 'Check that the credentials are correct and allow reading, writing, listing and deleting there.',
      });
    return new DbError('BACKUP_STORE_REFUSED', says);
  }
}

/** Returns the URL below which a bucket's objects are. */
export function bucketAddress(
  bucket: string,
  { region, endpoint }: Pick<S3Access, 'region' | 'endpoint'>,
): string {
  if (endpoint !== null) return `${endpoint}/${bucket}`;
  const host = `s3.${region}.${DOMAINS.find(([start]) => region.startsWith(start))?.[1] ?? 'amazonaws.com'}`;
  // A certificate for *.s3.amazonaws.com does not cover names with dots.
  return bucket.includes('.') ? `https://${host}/${bucket}` : `https://${bucket}.${host}`;
}

/** Hashes in slices, because Node cannot compute MD5 in another thread. */
async function md5(bytes: Buffer): Promise<string> {
  const hash = createHash('md5');
  for (let at = 0; at < bytes.length; at += HASHED_AT_ONCE) {
    if (at > 0) await turn();
    hash.update(bytes.subarray(at, at + HASHED_AT_ONCE));
  }
  return hash.digest('base64');
}

function amzDate(ms: number): string {
  return new Date(ms).toISOString().replace(/[:-]|\.\d{3}/g, '');
}

/** Bounded retries with backoff, which object stores expect of clients when they are busy or unreachable. */
export interface RetryPolicy {
  /** Total number of attempts. */
  readonly attempts: number;
  /** Pause before the second attempt. It doubles each time, with jitter. */
  readonly firstMs: number;
  readonly longestMs: number;
}

const RETRIES: RetryPolicy = { attempts: 5, firstMs: 200, longestMs: 5000 };

/** Runs `work` again while it throws errors with the reaction `retry`. Throws the last one. */
async function attempt<T>(
  work: () => Promise<T>,
  { attempts, firstMs, longestMs }: RetryPolicy,
  signal: AbortSignal | undefined,
): Promise<T> {
  for (let tried = 1; ; tried++) {
    try {
      return await work();
    } catch (err) {
      const mayHelp = isDbError(err) && err.reaction === 'retry';
      if (!mayHelp || tried >= attempts || signal?.aborted) throw err;
      const ceiling = backoffMs(tried - 1, firstMs, longestMs);
      await sleep(ceiling / 2 + (Math.random() * ceiling) / 2, undefined, { signal }).catch(() => undefined);
      if (signal?.aborted) throw err;
    }
  }
}
