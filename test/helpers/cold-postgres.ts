/**
 * A PostgreSQL whose page files are all absent at first: a
 * demand-paged copy of a cleanly stopped data directory.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import pg from 'pg';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { packSorted } from './sorted-forks.js';
import type { PackedManifest, RelationFork, RelmapEntry } from '../../src/engine/pages/types.js';
import { relationPath } from '../../src/engine/wal/relation-path.js';
import { contentsOf } from '../../src/compute/run/data-dir.js';
import { PageAgent, type PageAgentOptions } from '../../src/compute/pagein/page-agent.js';
import { pageinEnvironment, usablePagein } from '../../src/compute/pagein/build.js';
import { freeSharedMemory } from '../../src/postgres/former.js';
import { credentials, findPostgres, giveTo, type PgInstall } from '../../src/postgres/install.js';
import { DatabaseDirectories } from '../../src/compute/pagein/database-directories.js';
import { parseDataPath } from '../../src/compute/pagein/page-path.js';
import { MapFiles, RemoteFiles } from '../../src/compute/pagein/files.js';
import { FakePageSource } from './fake-page-source.js';
import { spreadDirectories } from '../../src/compute/dirs.js';
import { TEST_MAJOR } from './major.js';

const PAGE_FILE =
  /^(?:(?:global|base\/\d+|pg_tblspc\/\d+\/PG_18_\d+\/\d+)\/\d+(?:_(?:fsm|vm|init))?(?:\.\d+)?|pg_xact\/[0-9A-F]+|pg_multixact\/\w+\/[0-9A-F]+)$/;
const DATABASE_DIRECTORY = /^(?:global|base\/\d+|pg_tblspc\/\d+\/PG_18_\d+\/\d+)$/;
/** Not part of what a data directory must have: caches and leftovers of the running server. */
const LEFT_OUT = /(^|\/)(pg_internal\.init|postmaster\.(opts|pid)|pgsql_tmp.*)$/;

export interface ColdOptions {
  settings?: Record<string, string>;
  timeoutMs?: number;
  readAhead?: PageAgentOptions['readAhead'];
  env?: Record<string, string>;
}

/** Removed at the end of a test run by the caller, with `destroy`. */
export class ColdPostgres {
  readonly port = 5432;
  log = '';
  child: ChildProcess | null = null;
  private readonly clients = new Set<pg.Client>();

  private constructor(
    readonly install: PgInstall,
    readonly root: string,
    readonly source: FakePageSource,
    private readonly copy: ColdCopy,
    private readonly options: ColdOptions,
    public agent: PageAgent,
  ) {}

  /** Blocks that are in storage only at the start. */
  get remoteBlocks(): number {
    return this.copy.remoteBlocks;
  }

  get dataDir(): string {
    return path.join(this.root, 'data');
  }

  get mapsDir(): string {
    return path.join(this.root, 'maps');
  }

  static async create(
    install: PgInstall,
    originalDir: string,
    options: ColdOptions = {},
  ): Promise<ColdPostgres> {
    const parent = path.join(serversDir(), 'cold');
    await fs.mkdir(parent, { recursive: true });
    await spreadDirectories(parent);
    const root = await fs.mkdtemp(path.join(parent, 'oa-'));
    await giveTo(install, root);
    const copy = await copyCold(install, originalDir, root);
    const source = new FakePageSource(originalDir);
    const agent = newAgent(root, source, install, options, copy);
    await agent.start();
    return new ColdPostgres(install, root, source, copy, options, agent);
  }

  /** A new agent on the same socket, as after a restart of the daemon. */
  async restartAgent(): Promise<void> {
    await this.agent.close();
    this.agent = newAgent(this.root, this.source, this.install, this.options, this.copy);
    await this.agent.start();
  }

  async environment(): Promise<Record<string, string>> {
    const env = pageinEnvironment({
      library: await testedLibrary(),
      dataDir: this.dataDir,
      mapsDir: this.mapsDir,
      agentSocket: path.join(this.root, 'agent'),
      timeoutMs: this.options.timeoutMs ?? 20_000,
    });
    return { ...env, ...this.options.env };
  }

  arguments(): string[] {
    const settings = {
      listen_addresses: '',
      unix_socket_directories: this.root,
      port: String(this.port),
      fsync: 'off',
      autovacuum: 'off',
      ...this.options.settings,
    };
    return ['-D', this.dataDir, ...Object.entries(settings).flatMap(([k, v]) => ['-c', `${k}=${v}`])];
  }

  async start(): Promise<void> {
    const child = spawn(path.join(this.install.bindir, 'postgres'), this.arguments(), {
      ...credentials(this.install),
      cwd: '/',
      stdio: ['ignore', 'ignore', 'pipe'],
      env: { ...process.env, ...(await this.environment()) },
    });
    this.child = child;
    child.on('exit', () => {
      if (this.child === child) this.child = null;
    });
    await new Promise<void>((resolve, reject) => {
      child.stderr.on('data', (chunk: Buffer) => {
        this.log += chunk.toString();
        if (this.log.includes('ready to accept connections')) resolve();
      });
      child.on('exit', (code) => reject(new Error(`postgres exited with ${code}:\n${this.log}`)));
    });
  }

  async client(database = 'postgres'): Promise<pg.Client> {
    const c = new pg.Client({ host: this.root, port: this.port, user: 'postgres', database });
    c.on('error', () => this.clients.delete(c)); // the server going away is the tests' business
    await c.connect();
    this.clients.add(c);
    return c;
  }

  async sql(text: string, database = 'postgres'): Promise<Record<string, unknown>[]> {
    const c = await this.client(database);
    try {
      const result = (await c.query(text)) as pg.QueryResult | pg.QueryResult[];
      return (Array.isArray(result) ? result.at(-1)! : result).rows as Record<string, unknown>[];
    } finally {
      this.clients.delete(c);
      await c.end();
    }
  }

  async stop(): Promise<void> {
    const child = this.child;
    if (!child) return;
    await Promise.all([...this.clients].map((c) => c.end()));
    this.clients.clear();
    const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
    child.kill('SIGQUIT');
    await gone;
  }

  /** Leaves its sessions running. */
  async killPostmaster(): Promise<void> {
    const exited = once(this.child!, 'exit');
    this.child!.kill('SIGKILL');
    await exited;
  }

  async destroy(): Promise<void> {
    await this.stop();
    await this.agent.close();
    await freeSharedMemory(this.install, this.dataDir);
    await fs.rm(this.root, { recursive: true, force: true });
  }
}

/**
 * Returns the library that a compute would load: that of the last build, unless its sources have changed
 * since.
 */
export async function testedLibrary(): Promise<string> {
  return usablePagein(await findPostgres(), () => true);
}

/** The parent of these servers' directories. */
export function serversDir(): string {
  return path.join(os.tmpdir(), `openaurora-test-${process.getuid?.() ?? 0}`);
}

function newAgent(
  root: string,
  source: FakePageSource,
  install: PgInstall,
  options: ColdOptions,
  { directories }: ColdCopy,
): PageAgent {
  return new PageAgent(source, {
    socketPath: path.join(root, 'agent'),
    owner: install.runAs,
    directories,
    maps: new MapFiles(path.join(root, 'maps'), path.join(root, 'data')),
    readAhead: options.readAhead ?? {},
  });
}

interface ColdCopy {
  readonly remoteBlocks: number;
  readonly directories: DatabaseDirectories;
}

/** As a compute begins: databases are listed only, and everything else is there, its pages in storage. */
async function copyCold(install: PgInstall, from: string, root: string): Promise<ColdCopy> {
  const data = path.join(root, 'data');
  const maps = path.join(root, 'maps');
  const owner = install.runAs;
  const remote = new RemoteFiles(data, maps, owner);
  const forks: RelationFork[] = [];
  const relmaps: RelmapEntry[] = [];
  const others: string[] = [];
  let remoteBlocks = 0;
  const visit = async (rel: string): Promise<void> => {
    const database = DATABASE_DIRECTORY.test(rel) ? parseDataPath(`${rel}/1`) : null;
    if (database === null) {
      await fs.mkdir(path.join(data, rel), { recursive: true, mode: 0o700 });
      await giveTo(install, path.join(data, rel));
    }
    for (const entry of await fs.readdir(path.join(from, rel), { withFileTypes: true })) {
      const name = rel === '' ? entry.name : `${rel}/${entry.name}`;
      if (LEFT_OUT.test(name)) continue;
      if (entry.isDirectory()) await visit(name);
      else if (PAGE_FILE.test(name)) {
        const nblocks = (await fs.stat(path.join(from, name))).size / BLCKSZ;
        const contents = parseDataPath(name);
        if (contents.kind === 'relation') forks.push({ ...contents.rel, fork: contents.fork, nblocks });
        else remote.create(name, nblocks, { hasStamps: true });
        remoteBlocks += nblocks;
      } else if (entry.name === 'pg_filenode.map' && database?.kind === 'relation')
        relmaps.push({ ...database.rel, data: await fs.readFile(path.join(from, name)) });
      else if (database === null || rel === 'global') others.push(name);
    }
  };
  await visit('');
  const manifest = { relations: packSorted(forks), databases: [] } as Partial<PackedManifest>;
  const { frame, relations } = contentsOf(manifest as PackedManifest);
  const { databases } = frame;
  const readFork = async (fork: RelationFork): Promise<Buffer> =>
    fs.readFile(path.join(from, relationPath(fork, fork.fork, TEST_MAJOR)));
  const directories = new DatabaseDirectories({
    dataDir: data,
    mapsDir: maps,
    owner,
    databases,
    relmaps,
    relations,
    readFork,
  });
  await directories.make('global');
  for (const name of others) {
    await fs.copyFile(path.join(from, name), path.join(data, name));
    await giveTo(install, path.join(data, name));
  }
  if (!existsSync(path.join(data, 'PG_VERSION'))) throw new Error(`${from} is not a data directory`);
  return { remoteBlocks, directories };
}
