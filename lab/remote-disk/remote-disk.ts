/**
 * A remote disk, for an unmodified PostgreSQL: client.c is preloaded into it, server.c has the files. Both
 * are compiled on first use, because only one experiment needs them.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { promisify } from 'node:util';
import { findPostgres, giveTo } from '../../src/compute/postgres/install.js';
import { DbError, errorMessage, isAbsent } from '../../src/engine/errors.js';
import { packageRoot } from '../../src/engine/package-root.js';

const run = promisify(execFile);

/** Characters: DISK_SECRET_LENGTH in protocol.h. */
const SECRET_LENGTH = 32;
const COUNTS_OP = 7;
const HEADER_BYTES = 24;
const COUNTS_BYTES = 32;

/** Bytes that have gone over the network since the disk's start, headers included. */
export interface DiskCounts {
  /** Bytes of files in pg_wal, sent to the disk. */
  readonly logBytes: number;
  /** Bytes of all other files, sent to the disk. */
  readonly pageBytes: number;
  /** Bytes read from the disk. */
  readonly readBytes: number;
  readonly syncs: number;
}

export class RemoteDisk {
  private hasData = false;

  private constructor(
    private readonly dir: string,
    private readonly server: ChildProcess,
    private readonly port: number,
    private readonly secret: string,
  ) {}

  /** Compiles and starts the disk in `dir`, an empty directory. Throws CLUSTER_NO_COMPILER, LAB_DISK. */
  static async start(dir: string): Promise<RemoteDisk> {
    const files = path.join(dir, 'files');
    await fs.mkdir(files);
    await compile(['client.c', '-shared', '-fPIC', '-ldl'], path.join(dir, 'client.so'));
    await compile(['server.c', '-pthread'], path.join(dir, 'server'));
    const secret = randomBytes(SECRET_LENGTH / 2).toString('hex');
    const server = spawn(path.join(dir, 'server'), {
      cwd: files,
      env: { AURORA_LAB_DISK_SECRET: secret },
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    let said = '';
    server.stderr.on('data', (text: Buffer) => (said += text.toString()));
    const ended = once(server, 'exit').then(() => {
      throw new DbError('LAB_DISK', `the remote disk ended: ${said.trim()}`);
    });
    ended.catch(() => undefined); // later, PostgreSQL says that its disk is gone
    const [port] = (await Promise.race([once(server.stdout, 'data'), ended])) as [Buffer];
    return new RemoteDisk(dir, server, Number(port.toString()), secret);
  }

  /** The directory with the disk's files. */
  get files(): string {
    return path.join(this.dir, 'files');
  }

  /**
   * Variables for a PostgreSQL that is about to start on `dataDir`, with nothing in its
   * page cache. The first call copies the data directory to the disk.
   */
  async environment(dataDir: string): Promise<Record<string, string>> {
    if (!this.hasData) await run('cp', ['-a', `${dataDir}/.`, this.files]);
    this.hasData = true;
    // Next to the data directory, whose parent belongs to PostgreSQL's account.
    const maps = `${dataDir}-on-disk`;
    const library = `${dataDir}-disk.so`;
    await fs.rm(maps, { recursive: true, force: true });
    await fs.mkdir(maps);
    await fs.copyFile(path.join(this.dir, 'client.so'), library);
    const install = await findPostgres();
    for (const place of [maps, library]) await giveTo(install, place);
    return {
      LD_PRELOAD: library,
      AURORA_LAB_DISK_PORT: String(this.port),
      AURORA_LAB_DISK_SECRET: this.secret,
      AURORA_LAB_DISK_DATA: dataDir,
      AURORA_LAB_DISK_MAPS: maps,
    };
  }

  async counts(): Promise<DiskCounts> {
    const socket = net.connect({ host: '127.0.0.1', port: this.port });
    try {
      const header = Buffer.alloc(HEADER_BYTES);
      header.writeUInt32LE(COUNTS_OP);
      socket.write(Buffer.concat([Buffer.from(this.secret), header]));
      let answer = Buffer.alloc(0);
      for await (const bytes of socket) {
        answer = Buffer.concat([answer, bytes as Buffer]);
        if (answer.length >= COUNTS_BYTES) break;
      }
      if (answer.length < COUNTS_BYTES) throw new DbError('LAB_DISK', 'the remote disk does not answer');
      const [logBytes, pageBytes, readBytes, syncs] = [0, 8, 16, 24].map((at) =>
        Number(answer.readBigUInt64LE(at)),
      );
      return { logBytes: logBytes!, pageBytes: pageBytes!, readBytes: readBytes!, syncs: syncs! };
    } finally {
      socket.destroy();
    }
  }

  /** PostgreSQL must have ended before. */
  async close(): Promise<void> {
    const { server } = this;
    if (server.exitCode !== null || server.signalCode !== null) return;
    const gone = once(server, 'exit');
    server.stdin!.end();
    await gone;
  }
}

/** Compiles `[source, ...flags]`. Libraries come after the source. */
async function compile([source, ...flags]: readonly string[], output: string): Promise<void> {
  const compiler = process.env['CC'] || 'cc';
  const file = path.join(packageRoot(), 'lab', 'remote-disk', source!);
  try {
    await run(compiler, ['-O2', '-o', output, file, ...flags]);
  } catch (cause) {
    const hint = 'Install a C compiler (e.g. apt install gcc libc6-dev), or name it in CC.';
    if (isAbsent(cause))
      throw new DbError(
        'CLUSTER_NO_COMPILER',
        `no C compiler: "${compiler}" was not found, and the remote disk must be compiled`,
        { hint, cause },
      );
    throw new DbError('LAB_DISK', `cannot compile the remote disk: ${errorMessage(cause)}`, { hint, cause });
  }
}
