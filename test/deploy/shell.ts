/** What the tests of the templates share: command lines, and clients of the gateways. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { ROOT_CACHES } from '../../src/postgres/machine.js';
import { eventually } from '../helpers/cluster.js';

export const ROOT = path.resolve(import.meta.dirname, '../..');
export const TEMPLATES = path.join(ROOT, 'templates');
/** What is kept between runs: the root file system, npm's downloads and the layers of the image. */
export const CACHE = process.env['DEPLOY_CACHE'] ?? path.join(ROOT_CACHES[0]!, 'deploy');
export const PASSWORD = 'pass@word$1';
export const SECRET = 'a-secret-of-the-three-hosts';
/** For a cluster to form, or a host to come back, on a busy machine. */
export const PATIENCE_MS = 420_000;

/** These tests add bridges, mounts and firewall rules, and leave it to the enclosure to remove them. */
export function assertEnclosed(): void {
  assert.match(readFileSync('/proc/1/cmdline', 'utf8'), /enclosure\.sh/, 'run this with "npm run test:long"');
}

export interface Ended {
  readonly ok: boolean;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a script of the shell, whose arguments are `$1` and so on. */
export function attempt(script: string, ...args: string[]): Promise<Ended> {
  return new Promise((resolve) => {
    const words = ['-eo', 'pipefail', '-c', script, 'bash', ...args];
    execFile('bash', words, { maxBuffer: 256 * 2 ** 20 }, (err, stdout, stderr) =>
      resolve({ ok: err === null, stdout: stdout.trim(), stderr }),
    ).stdin!.end();
  });
}

export async function sh(script: string, ...args: string[]): Promise<string> {
  const { ok, stdout, stderr } = await attempt(script, ...args);
  assert.ok(ok, `${[script, ...args].join(' ')}\n${stdout}\n${stderr}`);
  return stdout;
}

export function until<T>(what: string, probe: () => Promise<T | null | undefined | false>): Promise<T> {
  return eventually(what, probe, PATIENCE_MS);
}

export async function answers(url: string): Promise<boolean> {
  return (await attempt('curl --silent --fail --noproxy "*" --max-time 5 "$1"', url)).ok;
}

export function urlOf(address: string, database = 'postgres'): string {
  return `postgresql://postgres:${encodeURIComponent(PASSWORD)}@${address}/${database}`;
}

/** Runs statements in a new session, and returns what psql prints. */
export function sql(url: string, text: string): Promise<string> {
  return sh('PGCONNECT_TIMEOUT=60 psql -wAtXq -v ON_ERROR_STOP=1 -c "$2" "$1"', url, text);
}

/** Inserts rows through these gateways while `work` runs. Checks that writes went on, and that no row is lost. */
export async function whileWriting(gateways: readonly string[], work: () => Promise<void>): Promise<void> {
  const anyGateway = urlOf(gateways.join(','));
  await sql(anyGateway, 'drop table if exists written; create table written (id int primary key)');
  const ended = new AbortController();
  let acknowledged = 0;
  let longestWaitMs = 0;
  let last = performance.now();
  async function write(): Promise<void> {
    for (let turn = 0; !ended.signal.aborted; turn++) {
      const connectionString = urlOf(gateways[turn % gateways.length]!);
      const client = new pg.Client({
        connectionString,
        connectionTimeoutMillis: 3000,
        query_timeout: 10_000,
      });
      client.on('error', () => undefined); // the next query fails with it
      try {
        await client.connect();
        while (!ended.signal.aborted) {
          // The row may be there already, from a commit whose answer was lost.
          await client.query('insert into written values ($1) on conflict do nothing', [acknowledged + 1]);
          acknowledged++;
          longestWaitMs = Math.max(longestWaitMs, performance.now() - last);
          last = performance.now();
          await sleep(200);
        }
      } catch {
        await sleep(100); // before the next gateway is tried
      } finally {
        void client.end().catch(() => undefined);
      }
    }
  }
  const writing = write();
  try {
    await until('a first row', async () => acknowledged > 0);
    await work();
    const before = acknowledged;
    await until('a further row', async () => acknowledged > before);
  } finally {
    ended.abort();
    await writing;
  }
  const kept = await sql(anyGateway, `select count(*) from written where id <= ${acknowledged}`);
  assert.equal(Number(kept), acknowledged);
  console.log(`      ${acknowledged} rows; the longest wait was ${(longestWaitMs / 1000).toFixed(1)} s`);
}

/** Checks that a host's output has the lines of all its daemons, and PostgreSQL's. */
export function assertLogs(output: string): void {
  for (const source of ['serve', 'storage-\\d+', 'compute-\\S+', 'postgres-\\S+', 'gateway'])
    assert.match(output, new RegExp(`^${source} +\\| `, 'm'));
  for (const secret of [PASSWORD, SECRET]) assert.ok(!output.includes(secret), 'a secret is in the output');
}

/** In a `describe`: gives its tests time. After a failure it prints the hosts' output, and skips the rest. */
export function showOnFailure(suite: Mocha.Suite, output: () => Promise<string>): void {
  suite.timeout(5 * PATIENCE_MS);
  let hasFailed = false;
  beforeEach(function () {
    if (hasFailed) this.skip();
  });
  afterEach(async function () {
    if (this.currentTest?.state !== 'failed') return;
    hasFailed = true;
    console.log(await output());
  });
}
