/** An S3 server for benchmarks: SeaweedFS on loopback, behind a proxy that delays each request and counts bytes. */
import { spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync, rmSync } from 'node:fs';
import http from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { pipeline } from 'node:stream';
import { AwsClient } from 'aws4fetch';
import { freePort } from '../src/cluster/ports.js';
import { isAbsent } from '../src/base/errors.js';
import { until } from '../lab/servers/waiting.js';

const HOST = '127.0.0.1';
const BUCKET = 'backups';
const REGION = 'us-east-1';
const START_MS = 120_000;
const PARTS = ['master', 'volume', 'filer', 's3'];
const PORT_FLAGS = PARTS.flatMap((part) => [`${part}.port`, `${part}.port.grpc`]);

export interface Traffic {
  /** Of the answers to GET, including listings. */
  bytes: number;
  /** The packs of pages among those answers. */
  packs: number;
}

export class DistantStore {
  readonly url = `s3://${BUCKET}`;
  delayMs = 0;
  private traffic: Traffic = { bytes: 0, packs: 0 };
  /** The paths of the manifests that were stored. */
  private readonly manifests: string[] = [];
  private readonly proxy = http.createServer((request, response) => {
    if (this.delayMs === 0) this.forward(request, response);
    else setTimeout(() => this.forward(request, response), this.delayMs);
  });

  private constructor(
    private readonly weed: ChildProcess,
    private readonly port: number,
    private readonly keys: { AWS_ACCESS_KEY_ID: string; AWS_SECRET_ACCESS_KEY: string },
  ) {}

  /** Starts `weed` from the PATH, with its files in the empty directory `dir`. `signal` kills it. */
  static async start(dir: string, signal: AbortSignal): Promise<DistantStore> {
    const ports = new Set<number>();
    while (ports.size < PORT_FLAGS.length) ports.add(await freePort());
    const portOf = (flag: string): number => [...ports][PORT_FLAGS.indexOf(flag)]!;
    const keys = { AWS_ACCESS_KEY_ID: 'benchmark', AWS_SECRET_ACCESS_KEY: randomBytes(16).toString('hex') };
    const args = [
      'server',
      `-dir=${dir}`,
      `-ip=${HOST}`,
      `-ip.bind=${HOST}`,
      '-master.telemetry=false',
      '-master.volumeSizeLimitMB=8192',
      '-volume.max=100',
      `-filer.localSocket=${path.join(dir, 'filer.sock')}`,
      '-s3',
      `-s3.ip.bind=${HOST}`,
      '-s3.port.iceberg=0',
      `-s3.localSocket=${path.join(dir, 's3.sock')}`,
      ...PORT_FLAGS.map((flag) => `-${flag}=${portOf(flag)}`),
    ];
    const logFile = path.join(dir, 'weed.log');
    const log = openSync(logFile, 'a');
    const weed = spawn('weed', args, {
      cwd: dir,
      env: { ...process.env, ...keys },
      stdio: ['ignore', log, log],
    });
    closeSync(log);
    await once(weed, 'spawn').catch((cause: unknown) => {
      if (!isAbsent(cause)) throw cause;
      throw new Error(
        '"weed" is not on the PATH; get it with: micromamba create -p DIR -c conda-forge seaweedfs',
        { cause },
      );
    });
    // SeaweedFS has no option for the place of these sockets.
    const sockets = PARTS.map((part) => `/tmp/seaweedfs-${part}-grpc-${portOf(`${part}.port.grpc`)}.sock`);
    weed.once('exit', () => sockets.forEach((file) => rmSync(file, { force: true })));
    signal.addEventListener('abort', () => weed.kill('SIGKILL'));
    const store = new DistantStore(weed, portOf('s3.port'), keys);
    try {
      await once(store.proxy.listen(0, HOST), 'listening');
      await store.makeBucket(signal);
      return store;
    } catch (cause) {
      await store.close();
      throw new Error(`SeaweedFS did not start:\n${readFileSync(logFile, 'utf8').slice(-2000)}`, { cause });
    }
  }

  /** For the commands that use it. */
  get environment(): Record<string, string> {
    const { port } = this.proxy.address() as AddressInfo;
    return { ...this.keys, AWS_REGION: REGION, AWS_ENDPOINT_URL: `http://${HOST}:${port}` };
  }

  /** Returns the traffic since the last call. */
  takeTraffic(): Traffic {
    const { traffic } = this;
    this.traffic = { bytes: 0, packs: 0 };
    return traffic;
  }

  /** Whether a base backup has been completed in this destination. */
  hasManifest(url: string): boolean {
    return this.manifests.some((name) => `s3:/${name}`.startsWith(`${url}/`));
  }

  async close(): Promise<void> {
    this.proxy.close().closeAllConnections();
    if (this.hasEnded) return;
    this.weed.kill('SIGKILL');
    await once(this.weed, 'exit');
  }

  private get hasEnded(): boolean {
    return this.weed.exitCode !== null || this.weed.signalCode !== null;
  }

  /** It also writes an object, because SeaweedFS allocates its files at the first one. */
  private async makeBucket(signal: AbortSignal): Promise<void> {
    const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = this.keys;
    const client = new AwsClient({ accessKeyId, secretAccessKey, service: 's3', region: REGION, retries: 0 });
    for (const [name, body] of [
      [BUCKET, ''],
      [`${BUCKET}/first`, randomBytes(4096).toString('hex')],
    ] as const) {
      const isStored = async (): Promise<boolean> => {
        if (this.hasEnded) throw new Error('weed has ended');
        const answer = client.fetch(`http://${HOST}:${this.port}/${name}`, { method: 'PUT', body });
        return answer.then(
          ({ ok }) => ok,
          () => false,
        ); // it does not listen yet
      };
      await until(isStored, { failure: `${name} cannot be made`, timeoutMs: START_MS, signal });
    }
  }

  /** A failure ends the client's connection, as a network would. */
  private forward(request: http.IncomingMessage, response: http.ServerResponse): void {
    const { method, url = '', headers } = request;
    const cut = (err: Error | null): void => void (err && response.destroy(err));
    const sent = http.request({ host: HOST, port: this.port, method, path: url, headers }, (answer) => {
      if (method === 'PUT' && url.includes('/manifest.') && answer.statusCode === 200)
        this.manifests.push(url);
      if (method === 'GET') {
        if (url.includes('/packs/')) this.traffic.packs++;
        answer.on('data', ({ length }: Buffer) => (this.traffic.bytes += length));
      }
      pipeline(answer, response.writeHead(answer.statusCode!, answer.headers), cut);
    });
    pipeline(request, sent.on('error', cut), cut);
  }
}
