/**
 * An S3 server for tests, on loopback: bodies on disk, signatures checked, conditions, listings in pages; and faults,
 * which are what it is for. It knows buckets by path only, and has no more of S3 than backups need.
 */
import { createHash, randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createTlsServer, Server as TlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { gzipSync } from 'node:zlib';
import type { S3Access } from '../../src/archive/stores/s3/credentials.js';
import { signatureProblem } from './s3-signature.js';

export interface Fault {
  /**
   * busy: 503; away: the connection ends without an answer; cut: half of the body of an answer; late: it is
   * done, and the answer never comes; full: no free space; answer: it says `answer`, and does nothing.
   */
  readonly kind: 'busy' | 'away' | 'cut' | 'late' | 'full' | 'answer';
  readonly answer?: readonly [status: number, body: string];
  /** Requests that it hits; the others go through. Default: all. */
  readonly on?: (method: string, key: string) => boolean;
  /** How many of them. Default: all until faults are cleared. */
  times?: number;
}

interface Stored {
  readonly file: string;
  readonly bytes: number;
  readonly modified: Date;
  readonly etag: string;
}

const SKEW_MS_MAX = 15 * 60_000;

export class S3Server {
  readonly requests: string[] = [];
  faults: Fault[] = [];
  /** How far this server's clock is ahead. */
  clockMs = 0;
  /** Keys in one page of a listing. */
  pageKeys = 1000;
  /** Off: as of servers that know no conditions. */
  conditions = true;
  /** On: a PUT needs Content-MD5, as in a bucket with Object Lock. */
  locked = false;
  /** Session tokens that have ended. */
  readonly endedTokens = new Set<string>();
  /** Keys in an archive storage class. */
  readonly archived = new Set<string>();
  readonly access: S3Access;
  private readonly objects = new Map<string, Stored>();

  private constructor(
    private readonly dir: string,
    private readonly server: Server,
    readonly bucket: string,
  ) {
    const { port } = server.address() as AddressInfo;
    this.access = {
      accessKeyId: 'AKIATEST',
      secretAccessKey: randomBytes(16).toString('hex'),
      sessionToken: null,
      region: 'test-1',
      endpoint: `${server instanceof TlsServer ? 'https' : 'http'}://127.0.0.1:${port}`,
    };
  }

  /** `pem`: a certificate and its key, to speak TLS. */
  static async start(bucket = 'backups', pem?: string): Promise<S3Server> {
    const dir = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-s3-'));
    let found: S3Server | null = null;
    const server: Server = pem ? createTlsServer({ key: pem, cert: pem }) : createServer();
    server.on('request', (request, response) => {
      found!.serve(request, response).catch((err: unknown) => response.destroy(err as Error));
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    return (found = new S3Server(dir, server, bucket));
  }

  /** As commands and daemons read it. */
  get environment(): Record<string, string> {
    return {
      AWS_ACCESS_KEY_ID: this.access.accessKeyId,
      AWS_SECRET_ACCESS_KEY: this.access.secretAccessKey,
      AWS_REGION: this.access.region,
      AWS_ENDPOINT_URL: this.access.endpoint!,
    };
  }

  get keys(): string[] {
    return [...this.objects.keys()].sort();
  }

  async body(key: string): Promise<Buffer> {
    return fs.readFile(this.objects.get(key)!.file);
  }

  async close(): Promise<void> {
    this.server.closeAllConnections();
    await new Promise((resolve) => this.server.close(resolve));
    await fs.rm(this.dir, { recursive: true, force: true });
  }

  private async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = new URL(request.url!, this.access.endpoint!);
    const method = request.method!;
    const [, bucket = '', key = ''] = /^\/([^/]*)\/?(.*)$/s.exec(decodeURIComponent(url.pathname)) ?? [];
    const chunks: Buffer[] = [];
    for await (const chunk of request) chunks.push(chunk as Buffer);
    const body = Buffer.concat(chunks);
    this.requests.push(`${method} ${key || `list ${url.searchParams.get('prefix') ?? ''}`}`);
    response.setHeader('date', new Date(this.now()).toUTCString());
    const fault = this.faultFor(method, key);
    if (fault?.kind === 'away') return void request.socket.destroy();
    if (fault?.answer) return void response.writeHead(fault.answer[0]).end(fault.answer[1]);
    if (fault?.kind === 'busy') return fail(response, 503, 'SlowDown');
    if (fault?.kind === 'full' && method === 'PUT') return fail(response, 507, 'QuotaExceeded');
    const problem = this.refusal(request, url, bucket, body);
    if (problem) return fail(response, ...problem);
    if (fault?.kind === 'late') {
      await this.act(method, key, request, url, body, silent(response));
      return; // the client times out in the end
    }
    await this.act(method, key, request, url, body, fault?.kind === 'cut' ? cutting(response) : response);
  }

  private faultFor(method: string, key: string): Fault | undefined {
    const fault = this.faults.find(({ on, times }) => (times ?? 1) > 0 && (on?.(method, key) ?? true));
    if (fault?.times !== undefined) fault.times -= 1;
    return fault;
  }

  private refusal(
    request: IncomingMessage,
    url: URL,
    bucket: string,
    body: Buffer,
  ): [status: number, code: string] | null {
    const at = String(request.headers['x-amz-date']).replace(
      /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/,
      '$1-$2-$3T$4:$5:$6Z',
    );
    if (Math.abs(Date.parse(at) - this.now()) > SKEW_MS_MAX) return [403, 'RequestTimeTooSkewed'];
    if (this.endedTokens.has(String(request.headers['x-amz-security-token']))) return [400, 'ExpiredToken'];
    const code = signatureProblem(request, url, this.access);
    if (code !== null) return [403, code];
    const sum = request.headers['x-amz-content-sha256'];
    if (sum !== 'UNSIGNED-PAYLOAD' && sum !== createHash('sha256').update(body).digest('hex'))
      return [400, 'XAmzContentSHA256Mismatch'];
    return bucket === this.bucket ? null : [404, 'NoSuchBucket'];
  }

  private async act(
    method: string,
    key: string,
    request: IncomingMessage,
    url: URL,
    body: Buffer,
    response: ServerResponse,
  ): Promise<void> {
    if (method === 'GET' && key === '') return this.list(url.searchParams, response);
    const found = this.objects.get(key);
    if (method === 'PUT') return this.put(key, request, body, response);
    if (method === 'DELETE') {
      this.objects.delete(key);
      if (found) await fs.rm(found.file, { force: true });
      response.writeHead(204).end();
      return;
    }
    if (!found) return fail(response, 404, 'NoSuchKey');
    response.setHeader('last-modified', found.modified.toUTCString());
    response.setHeader('etag', found.etag);
    if (method === 'HEAD') {
      response.writeHead(200, { 'content-length': found.bytes }).end();
      return;
    }
    if (this.archived.has(key)) return fail(response, 403, 'InvalidObjectState');
    const [, begin, end] = /^bytes=(\d+)-(\d+)$/.exec(request.headers.range ?? '') ?? [];
    const whole = await fs.readFile(found.file);
    const part = begin === undefined ? whole : whole.subarray(Number(begin), Number(end) + 1);
    response.writeHead(begin === undefined ? 200 : 206, { 'content-length': part.length });
    response.end(part);
  }

  private async put(
    key: string,
    request: IncomingMessage,
    body: Buffer,
    response: ServerResponse,
  ): Promise<void> {
    if (this.locked && request.headers['content-md5'] !== createHash('md5').update(body).digest('base64'))
      return fail(response, 400, 'InvalidRequest');
    if (request.headers['if-none-match'] !== undefined) {
      if (!this.conditions) return fail(response, 501, 'NotImplemented');
      if (this.objects.has(key)) return fail(response, 412, 'PreconditionFailed');
    }
    const file = path.join(this.dir, randomBytes(8).toString('hex'));
    await fs.writeFile(file, body);
    const former = this.objects.get(key);
    const etag = `"${createHash('md5').update(body).digest('hex')}"`;
    this.objects.set(key, { file, bytes: body.length, modified: new Date(this.now()), etag });
    if (former) await fs.rm(former.file, { force: true });
    response.writeHead(200, { etag, 'content-length': 0 }).end();
  }

  private list(query: URLSearchParams, response: ServerResponse): void {
    const after = query.get('continuation-token') ?? query.get('start-after') ?? '';
    const wanted = this.keys.filter((key) => key.startsWith(query.get('prefix') ?? '') && key > after);
    const page = wanted.slice(0, this.pageKeys);
    const more = wanted.length > page.length;
    const entries = page.map((key) => {
      const { bytes, modified, etag } = this.objects.get(key)!;
      return `<Contents><Key>${escaped(key)}</Key><LastModified>${modified.toISOString()}</LastModified><ETag>${escaped(etag)}</ETag><Size>${bytes}</Size><StorageClass>${this.archived.has(key) ? 'GLACIER' : 'STANDARD'}</StorageClass></Contents>`;
    });
    const token = more ? `<NextContinuationToken>${escaped(page.at(-1)!)}</NextContinuationToken>` : '';
    const xml = `<?xml version="1.0"?><ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><KeyCount>${page.length}</KeyCount><IsTruncated>${more}</IsTruncated>${token}${entries.join('')}</ListBucketResult>`;
    // MinIO packs listings for a client that allows it.
    const isPacked = String(response.req.headers['accept-encoding']).includes('gzip');
    const body = isPacked ? gzipSync(xml) : Buffer.from(xml);
    if (isPacked) response.setHeader('content-encoding', 'gzip');
    response.writeHead(200, { 'content-type': 'application/xml', 'content-length': body.length });
    response.end(body);
  }

  private now(): number {
    return Date.now() + this.clockMs;
  }
}

function fail(response: ServerResponse, status: number, code: string): void {
  response.writeHead(status, { 'content-type': 'application/xml' });
  response.end(`<?xml version="1.0"?><Error><Code>${code}</Code><Message>${code}</Message></Error>`);
}

function escaped(text: string): string {
  return text.replace(/[<>&"]/g, (char) => `&#${char.charCodeAt(0)};`);
}

/** Sends half of the body, and then nothing. */
function cutting(response: ServerResponse): ServerResponse {
  const end = response.end.bind(response);
  response.end = ((body?: Buffer | string) => {
    if (body === undefined || body.length < 2) return end();
    response.write(body.slice(0, body.length / 2), () => response.destroy());
    return response;
  }) as typeof response.end;
  return response;
}

/** Takes the answer and keeps it. */
function silent(response: ServerResponse): ServerResponse {
  response.end = () => response;
  response.writeHead = () => response;
  return response;
}
