/** A cluster behind a gateway with an SQL port, and Neon's published driver pointed at that port. */
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { Client, neonConfig } from '@neondatabase/serverless';
import pg from 'pg';
import { WebSocket } from 'ws';
import { freePort } from '../../src/cluster/ports.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { eventually, TestCluster } from './cluster.js';

export const PASSWORD = 'secret of app';

/** Main has the ordinary role "app", which may create tables. */
export async function startWithApp(storageNodes = 1): Promise<TestCluster> {
  const cluster = await TestCluster.start({ storageNodes, password: 'secret of postgres' });
  await cluster.sql(`create role app login password '${PASSWORD}';
    grant create on schema public to app; grant create on database postgres to app`);
  return cluster;
}

/** Nothing listens on the URL's port: the driver ignores it. */
export function urlOf(branch = 'main', password = PASSWORD, role = 'app'): string {
  return `postgresql://${role}:${encodeURIComponent(password)}@${branch}.localhost/postgres`;
}

/** A session of pg on main's own port. */
export async function directClient({ port }: TestCluster): Promise<pg.Client> {
  const client = new pg.Client({
    host: '127.0.0.1',
    port,
    user: 'app',
    password: PASSWORD,
    database: 'postgres',
  });
  await client.connect();
  return client;
}

/** Uses a session of the driver over a WebSocket, and ends it. */
export async function withWebSocket<T>(url: string, use: (client: Client) => Promise<T>): Promise<T> {
  const client = new Client(url).on('error', () => undefined); // the query gets the error too
  const ended = new Promise((resolve) => client.once('end', resolve));
  try {
    await client.connect();
    return await use(client);
  } finally {
    // The driver's end() never returns if the connection has been lost before.
    await Promise.race([client.end(), ended]);
  }
}

export async function threePorts(): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < 3) ports.push(await freePort('127.0.0.1', ports));
  return ports;
}

export class SqlGateway {
  output = '';
  private child!: ChildProcess;
  private ended!: Promise<CliResult>;

  private constructor(readonly port: number) {}

  static async start(cluster: TestCluster, flags: string[] = [], env = {}): Promise<SqlGateway> {
    const ports = await threePorts();
    const gateway = new SqlGateway(ports[2]!);
    const portFlags = ['--port', '--read-port', '--sql-port'].flatMap((flag, i) => [flag, `${ports[i]}`]);
    gateway.ended = aurora(['gateway', '-D', cluster.layout.root, '--branches', ...portFlags, ...flags], {
      env: { AURORA_RESTART: 'off', ...env },
      started: (child) => (gateway.child = child),
      onOutput: (text) => (gateway.output = text),
    });
    await Promise.race([
      eventually('the gateway listens', () => gateway.output.includes('SQL over') || !gateway.isRunning),
      gateway.ended,
    ]);
    if (!gateway.isRunning) throw new Error(`the gateway did not start: ${(await gateway.ended).stderr}`);
    gateway.aimDriver();
    return gateway;
  }

  get isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** The most memory that its process has ever had. */
  get peakMib(): number {
    return Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${this.child.pid}/status`, 'utf8'))![1]) / 1024;
  }

  /** The settings of the manual. Whatever host a URL has, the driver then connects only to this gateway. */
  aimDriver(): void {
    neonConfig.fetchEndpoint = `http://${this.address}/sql`;
    neonConfig.wsProxy = `${this.address}/v2`;
    neonConfig.useSecureWebSocket = false;
    neonConfig.webSocketConstructor = WebSocket;
  }

  /** A request as the driver makes it, with any body. */
  post(body: string, headers: Record<string, string> = {}): Promise<Response> {
    return fetch(`http://${this.address}/sql`, { method: 'POST', body, headers: { ...HEADERS, ...headers } });
  }

  stop(): Promise<CliResult> {
    this.child.kill();
    return this.ended;
  }
}

export const HEADERS = {
  'neon-connection-string': urlOf(),
  'neon-raw-text-output': 'true',
  'neon-array-mode': 'true',
};
