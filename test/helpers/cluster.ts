/**
 * A whole cluster for end-to-end tests: real daemons, real PostgreSQL, in a temporary directory, removed at
 * the end.
 */
import { execFile } from 'node:child_process';
import { existsSync, promises as fs, readdirSync, readFileSync, statSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { ClusterDriver, PRIMARY } from '../../lab/servers/cluster-driver.js';
import { adoptCluster, createCluster } from '../../src/cluster/create/create.js';
import { createPlainCluster } from './cluster-template.js';
import { DROPS_TEMPLATES } from './small-catalog.js';
import { createBranch } from '../../src/cluster/branches/create/create.js';
import { MAIN } from '../../src/cluster/branches/registry/registry.js';
import { freePort } from '../../src/cluster/ports.js';
import type { Moment } from '../../src/engine/moment.js';
import { defaultQuorum } from '../../src/engine/quorum/config.js';
import { loadSecret } from '../../src/net/security/secret.js';
import { StorageClient } from '../../src/net/storage-client.js';
import { TEST_MAJOR } from './major.js';

// Tests, the fault matrix and soaks decide when a killed node comes back, and must notice one that dies on
// its own. Clusters that commands start (test/commands/cli.ts) restart their nodes, as users' do.
process.env['AURORA_RESTART'] = 'off';

const run = promisify(execFile);
export const SMALL_STRIPES = { stripeBlocks: 16, groups: 32 };
const INITDB_ARGS = ['-E', 'UTF8', '--locale', 'C'];

/** Timeout for steps that take a second: tests run beside others, on machines with few cores. */
export const PATIENCE_MS = 60_000;

export interface TestClusterOptions {
  /** Default: TEST_MAJOR. */
  postgresMajor?: number;
  /** Default: 3. A test that is not about copies needs only 1. */
  storageNodes?: number;
  /** Spreads the pages, in stripes so small that any table of a test is on all nodes. */
  copies?: number;
  /** The zones to which the nodes are assigned in turn. */
  zones?: string[];
  writeQuorum?: number;
  /** Settings on PostgreSQL's command line at each start. */
  settings?: Record<string, string>;
  /** Has template0 and template1, as CREATE DATABASE needs. A cluster with any of the options below has them anyway. */
  hasTemplates?: boolean;
  /** More options for PostgreSQL's initdb. */
  initdbArgs?: string[];
  /** TLS between the daemons, with the cluster's own CA. */
  tls?: boolean;
  /** Allows the laboratory's switches in its daemons. */
  laboratory?: boolean;
  /** The superuser's, which TCP connections then need. */
  password?: string;
  /** Begins with the databases of this data directory, and not with new ones. */
  pgdata?: string;
}

/** Whether the cluster can be a copy of a template: it has the default quorum, and nothing else that initdb decides. */
function isPlain({ storageNodes = 3, writeQuorum, ...others }: TestClusterOptions): boolean {
  if (writeQuorum !== undefined && writeQuorum !== defaultQuorum(storageNodes).writeQuorum) return false;
  return Object.entries(others).every(
    ([name, value]) =>
      name === 'settings' || name === 'hasTemplates' || value === undefined || value === false,
  );
}

export class TestCluster extends ClusterDriver {
  private constructor(
    readonly root: string,
    private readonly options: TestClusterOptions,
    directory = path.join(root, 'c'),
  ) {
    super(directory, PATIENCE_MS);
  }

  /** A directory for a cluster that the test makes in its own way; poll() finds it there. */
  static async place(options: TestClusterOptions = {}): Promise<TestCluster> {
    const root = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-e2e-'));
    await fs.chmod(root, 0o711);
    return new TestCluster(root, options);
  }

  /** Creates (not starts) a cluster. */
  static async create(options: TestClusterOptions = {}): Promise<TestCluster> {
    const cluster = await TestCluster.place(options);
    const { root } = cluster;
    try {
      cluster.port = await freePort();
      const common = {
        computeName: PRIMARY, // as in clusters of older releases
        superuser: options.pgdata ? undefined : 'postgres',
        root: cluster.layout.root,
        port: cluster.port,
        storageNodes: options.storageNodes ?? 3,
        copies: options.copies,
        striping: SMALL_STRIPES,
        zones: options.zones,
        writeQuorum: options.writeQuorum,
      };
      const isSmall = DROPS_TEMPLATES && !options.hasTemplates;
      if (options.pgdata) await adoptCluster({ ...common, pgdata: options.pgdata });
      else if (isPlain(options)) await createPlainCluster({ ...common, initdbArgs: INITDB_ARGS, isSmall });
      else
        await createCluster({
          ...common,
          postgresMajor: options.postgresMajor ?? TEST_MAJOR.postgresMajor,
          authLocal: 'trust',
          authHost: options.password === undefined ? 'trust' : 'scram-sha-256',
          password: options.password ?? null,
          laboratory: options.laboratory ?? false,
          tls: options.tls ? 'own' : null,
          initdbArgs: [...INITDB_ARGS, ...(options.initdbArgs ?? [])],
        });
      cluster.poll();
      return cluster;
    } catch (err) {
      await fs.rm(root, { recursive: true, force: true });
      throw err;
    }
  }

  /** Created and started. */
  static async start(options: TestClusterOptions = {}): Promise<TestCluster> {
    const cluster = await TestCluster.create(options);
    try {
      await cluster.start();
      // One node less is no reason for a cluster not to start, but the test that stops another would wait for ever.
      const absent = cluster.storageNodes.filter(({ id }) => cluster.storagePid(id) === null);
      if (absent.length > 0) throw new Error(`no storage node ${absent.map(({ id }) => id).join(', ')}`);
      return cluster;
    } catch (err) {
      const log = await cluster.logs();
      await cluster.destroy();
      throw new Error(`the cluster did not start: ${(err as Error).message}\n${log}`, { cause: err });
    }
  }

  async start(): Promise<void> {
    await this.manager.start({ timeoutMs: PATIENCE_MS, settings: this.options.settings ?? {} });
  }

  /** Makes and starts a branch, which can be used like a cluster. It is destroyed with this cluster. */
  async branch(name: string, moment: Moment | null = null, { isAwaited = false } = {}): Promise<TestCluster> {
    const from = { name: MAIN, moment };
    const home = this.layout.root;
    const made = await createBranch({
      root: home,
      name,
      from,
      expiresAt: null,
      isAwaited,
      progress: () => undefined,
    });
    const branch = new TestCluster(this.root, this.options, made.root);
    branch.port = made.port;
    branch.poll();
    await branch.start();
    return branch;
  }

  /** Runs SQL in a session of its own; the last statement's rows. */
  async sql(text: string, database = 'postgres'): Promise<Record<string, unknown>[]> {
    const client = await this.client(database);
    try {
      const result = (await client.query(text)) as pg.QueryResult | pg.QueryResult[];
      return (Array.isArray(result) ? result[result.length - 1]! : result).rows as Record<string, unknown>[];
    } finally {
      await client.end();
    }
  }

  /** The real psql: a stock libpq client. */
  async psql(args: string[], database = 'postgres'): Promise<string> {
    const { stdout } = await run(
      'psql',
      [
        '-X',
        '-h',
        this.socketDir,
        '-p',
        String(this.port),
        '-U',
        this.superuser,
        '-v',
        'ON_ERROR_STOP=1',
        '-d',
        database,
        ...args,
      ],
      { maxBuffer: 64 * 1024 * 1024 },
    );
    return stdout;
  }

  /** Bytes on disk of a compute's files of databases. */
  bytesOnDisk(computeDir = this.computeDir): number {
    const base = path.join(computeDir, 'pgdata', 'base');
    const names = existsSync(base) ? readdirSync(base, { recursive: true, encoding: 'utf8' }) : [];
    const blocksOf = (name: string): number =>
      statSync(path.join(base, name), { throwIfNoEntry: false })?.blocks ?? 0;
    return names.reduce((sum, name) => sum + blocksOf(name) * 512, 0);
  }

  /** A tool's connection to a storage node, for as long as `use` takes. */
  async withNode<T>(
    id: string,
    use: (client: StorageClient) => Promise<T>,
    role: 'tool' | 'compute' = 'tool',
  ): Promise<T> {
    const node = this.storageNodes.find((n) => n.id === id)!;
    const volumeId = this.withManifest((manifest) => manifest.volume.volumeId);
    const secret = loadSecret(this.layout.secret);
    const options = { secret, volumeId, role, clientId: 'test', connectTimeoutMs: 30_000 } as const;
    using client = await StorageClient.connect(node, options);
    return await use(client);
  }

  /**
   * amcheck over everything: every B-tree index with heapallindexed, every heap. Throws on the first finding.
   */
  async amcheck(database = 'postgres'): Promise<{ indexes: number; heaps: number }> {
    const client = await this.client(database);
    try {
      await client.query('create extension if not exists amcheck');
      const indexes = await client.query(
        `select count(*)::int as n from (select bt_index_check(c.oid, true) from pg_class c join pg_index i on i.indexrelid = c.oid
         where c.relam = 403 and c.relkind = 'i' and c.relpersistence = 'p' and i.indisvalid and i.indisready) s`,
      );
      const findings = await client.query(
        `select c.oid::regclass::text as rel, v.* from pg_class c, lateral verify_heapam(c.oid) v where c.relkind in ('r', 't', 'm') and c.relpersistence = 'p'`,
      );
      if (findings.rows.length > 0)
        throw new Error(`verify_heapam: ${JSON.stringify(findings.rows.slice(0, 5))}`);
      const heaps = await client.query(
        `select count(*)::int as n from pg_class where relkind in ('r', 't', 'm') and relpersistence = 'p'`,
      );
      return { indexes: indexes.rows[0].n as number, heaps: heaps.rows[0].n as number };
    } finally {
      await client.end();
    }
  }

  /** Tails of all daemon logs, for failure messages. */
  async logs(lines = 15): Promise<string> {
    const dir = path.join(this.layout.root, 'log');
    const names = await fs.readdir(dir).catch(() => []);
    const tails = names.map(
      (name) =>
        `== ${name}\n${readFileSync(path.join(dir, name), 'utf8').trimEnd().split('\n').slice(-lines).join('\n')}`,
    );
    for (const compute of this.withManifest((manifest) => manifest.computes)) {
      const log = await fs.readFile(path.join(compute.dir, 'postgresql.log'), 'utf8').catch(() => '');
      tails.push(`== PostgreSQL of ${compute.name}\n${log.trimEnd().split('\n').slice(-lines).join('\n')}`);
    }
    return tails.join('\n');
  }

  /** Ends every process of the cluster and removes it. */
  async destroy(): Promise<void> {
    await this.close();
    // A killed daemon's children may still write for a moment.
    await fs.rm(this.root, { recursive: true, force: true, maxRetries: 5 });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.destroy();
  }
}

/**
 * Waits until `probe` returns something truthy; fails with `what` after the deadline. For states that have no
 * event to wait for. A cluster's status costs some 30 ms of processor time, which the daemons need as well:
 * so the pauses grow with the wait, and a probe that takes long, as a command does, is followed by as long a
 * pause.
 */
export async function eventually<T>(
  what: string,
  probe: () => Promise<T | null | undefined | false> | T | null | undefined | false,
  timeoutMs = PATIENCE_MS,
): Promise<T> {
  const begun = Date.now();
  for (;;) {
    const asked = Date.now();
    const value = await probe();
    if (value) return value;
    const elapsedMs = Date.now() - begun;
    if (elapsedMs > timeoutMs) throw new Error(`not within ${timeoutMs} ms: ${what}`);
    const pauseMs = Math.max(50, Math.min(elapsedMs / 8, 250), Math.min(Date.now() - asked, 1000));
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}
