/**
 * A PostgreSQL started from a page store as of any LSN in its WAL: the way a compute starts, without a
 * cluster around it.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { packForks } from '../../src/engine/pages/rows/packed-forks.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { type RunDirs, spreadDirectories } from '../../src/compute/dirs.js';
import { PageAgent, type PageSource } from '../../src/compute/pagein/page-agent.js';
import { pageinEnvironment } from '../../src/compute/pagein/build.js';
import { parseDataPath } from '../../src/compute/pagein/page-path.js';
import { giveTo, type PgInstall } from '../../src/postgres/install.js';
import { MapFiles } from '../../src/compute/pagein/files.js';
import {
  EarlyLog,
  makeStartPoint,
  startSegments,
  type ReadLog,
} from '../../src/compute/primary/start-point.js';
import { PostgresProcess } from '../../src/postgres/process.js';
import type { DatabaseDirectories } from '../../src/compute/pagein/database-directories.js';
import { contentsOf, synthesizeDataDir } from '../../src/compute/run/data-dir.js';
import { serversDir, testedLibrary } from './cold-postgres.js';

export interface PointInTimeComputeOptions {
  readonly install: PgInstall;
  readonly store: PageStore;
  readonly readLog: ReadLog;
  /**
   * A record's end at which a batch was ingested, so that the store has the control state of that exact
   * position.
   */
  readonly lsn: Lsn;
  readonly settings?: Record<string, string>;
}

export class PointInTimeCompute {
  readonly port = 5432;

  private constructor(
    private readonly root: string,
    private readonly agent: PageAgent,
    private readonly postgres: PostgresProcess,
  ) {}

  static async start(options: PointInTimeComputeOptions): Promise<PointInTimeCompute> {
    const { install, store, lsn } = options;
    const parent = path.join(serversDir(), 'past');
    await fs.mkdir(parent, { recursive: true });
    await spreadDirectories(parent);
    const root = await fs.mkdtemp(path.join(parent, 'oa-'));
    const dirs = directoriesIn(root);
    let agent: PageAgent | null = null;
    try {
      await giveTo(install, root);
      const directories = await makeDataDir(options, dirs);
      agent = new PageAgent(new StoreSource(store, lsn), {
        socketPath: dirs.agentSocket,
        owner: install.runAs,
        directories,
        maps: new MapFiles(dirs.maps, dirs.data),
      });
      await agent.start();
      const postgres = await PostgresProcess.start({
        install,
        dataDir: dirs.data,
        settings: {
          listen_addresses: '',
          unix_socket_directories: root,
          port: '5432',
          fsync: 'off',
          full_page_writes: 'off',
          autovacuum: 'off',
          ...options.settings,
        },
        env: pageinEnvironment({
          library: await testedLibrary(),
          dataDir: dirs.data,
          mapsDir: dirs.maps,
          agentSocket: dirs.agentSocket,
          timeoutMs: 30_000,
        }),
        logFile: dirs.postgresLog,
      });
      return new PointInTimeCompute(root, agent, postgres);
    } catch (err) {
      await agent?.close();
      await fs.rm(root, { recursive: true, force: true });
      throw err;
    }
  }

  async client(database = 'postgres'): Promise<pg.Client> {
    const client = new pg.Client({ host: this.root, port: this.port, user: 'postgres', database });
    client.on('error', () => undefined); // ended by destroy()
    await client.connect();
    return client;
  }

  async destroy(): Promise<void> {
    await this.postgres.kill();
    await this.agent.close();
    await fs.rm(this.root, { recursive: true, force: true });
  }
}

class StoreSource implements PageSource {
  constructor(
    private readonly store: PageStore,
    private readonly lsn: Lsn,
  ) {}

  fetch(relPath: string, firstBlock: number, count: number): Promise<Buffer> {
    const file = parseDataPath(relPath);
    const at = file.firstBlock + firstBlock;
    if (file.kind === 'relation')
      return Promise.resolve(this.store.getPages(file.rel, file.fork, at, count, this.lsn));
    const pages = Buffer.alloc(count * BLCKSZ);
    for (let i = 0; i < count; i++)
      this.store.getSlruPage(file.slru, at + i, this.lsn)?.copy(pages, i * BLCKSZ);
    return Promise.resolve(pages);
  }

  putFile(): Promise<void> {
    return Promise.resolve();
  }
}

function directoriesIn(root: string): RunDirs {
  return {
    root,
    current: path.join(root, 'pgdata'),
    data: path.join(root, 'data'),
    walGate: path.join(root, 'walgate'),
    maps: path.join(root, 'maps'),
    agentSocket: path.join(root, 'agent'),
    postgresLog: path.join(root, 'postgresql.log'),
  };
}

async function makeDataDir(options: PointInTimeComputeOptions, dirs: RunDirs): Promise<DatabaseDirectories> {
  const { install, store, lsn, readLog } = options;
  const snapshot = store.controlSnapshot(lsn);
  if (snapshot?.lsn !== lsn) throw new Error('no control state at this LSN: end an ingest batch there');
  const point = makeStartPoint(snapshot.state, lsn, Math.floor(Date.now() / 1000));
  const manifest = store.manifest(lsn);
  const contents = contentsOf({ ...manifest, relations: packForks(manifest.relations) });
  return synthesizeDataDir({
    dirs,
    install,
    manifest: contents.frame,
    relations: contents.relations,
    state: point.state,
    controlFile: point.controlFile,
    walSegments: await startSegments(new EarlyLog(readLog, lsn, point.state.segmentSize), point, lsn),
    keepStatistics: false,
    readFork: (fork) => Promise.resolve(store.getPages(fork, fork.fork, 0, fork.nblocks, lsn)),
  });
}
