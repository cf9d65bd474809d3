/**
 * A remote disk, for an unmodified PostgreSQL: client.c is preloaded into it, server.c has the files. Both
 * are compiled on first use, because few experiments need them.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { existsSync, promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../../src/cluster/ports.js';
import { findPostgres, giveTo } from '../../src/postgres/install.js';
import { DbError, errorMessage, isAbsent } from '../../src/base/errors.js';
import { packageRoot } from '../../src/base/package-root.js';
import type { DiskCounts, RemoteDiskOptions, Settings } from '../../src/experiment/index.js';

const run = promisify(execFile);

/** Characters: DISK_SECRET_LENGTH in protocol.h. */
const SECRET_LENGTH = 32;
const COUNTS_OP = 7;
const HEADER_BYTES = 24;
const COUNTS_BYTES = 32;

/** How a PostgreSQL reaches its disk, as plain data. */
export interface DiskAccess {
  readonly host: string;
  readonly port: number;
  readonly secret: string;
}

export class RemoteDisk {
  private constructor(
    private readonly server: ChildProcess,
    readonly access: DiskAccess,
  ) {}

  /**
   * Compiles and starts the disk in the new directory `dir`. `fill` copies a data directory to its argument. Throws
   * CLUSTER_NO_COMPILER, LAB_DISK.
   */
  static async start(
    dir: string,
    address: string,
    { roundTripUs = 0, bytesPerSecond = 0 }: RemoteDiskOptions,
    fill: (files: string) => Promise<unknown>,
  ): Promise<RemoteDisk> {
    const files = path.join(dir, 'files');
    await fs.mkdir(files, { recursive: true, mode: 0o700 });
    await compile(['server.c', '-pthread'], path.join(dir, 'server'));
    await fill(files);
    const secret = randomBytes(SECRET_LENGTH / 2).toString('hex');
    const { address: host } = await lookup(address);
    const port = await freePort(host);
    const server = spawn(path.join(dir, 'server'), [host, port, roundTripUs, bytesPerSecond].map(String), {
      cwd: files,
      env: { AURORA_LAB_DISK_SECRET: secret },
      detached: true, // ^C must not end it before its PostgreSQL
    });
    let said = '';
    server.stderr.on('data', (text: Buffer) => (said += text.toString()));
    const ended = once(server, 'exit').then(() => {
      throw new DbError('LAB_DISK', `the remote disk ended: ${said.trim()}`);
    });
    ended.catch(() => undefined); // later, PostgreSQL says that its disk is gone
    await Promise.race([once(server.stdout, 'data'), ended]);
    return new RemoteDisk(server, { host, port, secret });
  }

  get pid(): number {
    return this.server.pid!;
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

/** Variables for a PostgreSQL that is about to start on `dataDir`. `isCold` empties its page cache. */
export async function diskEnvironment(
  { host, port, secret }: DiskAccess,
  dataDir: string,
  isCold: boolean,
  { kernelCache }: RemoteDiskOptions = {},
): Promise<Settings> {
  // Next to the data directory, whose parent belongs to PostgreSQL's account.
  const maps = `${dataDir}-on-disk`;
  const library = `${dataDir}-disk.so`;
  if (isCold) await fs.rm(maps, { recursive: true, force: true });
  await fs.mkdir(maps, { recursive: true });
  if (!existsSync(library)) await compile(['client.c', '-shared', '-fPIC', '-ldl'], library);
  const install = await findPostgres();
  for (const place of [maps, library]) await giveTo(install, place);
  return {
    LD_PRELOAD: library,
    AURORA_LAB_DISK_HOST: host,
    AURORA_LAB_DISK_PORT: String(port),
    AURORA_LAB_DISK_SECRET: secret,
    AURORA_LAB_DISK_DATA: dataDir,
    AURORA_LAB_DISK_MAPS: maps,
    ...(kernelCache && { AURORA_LAB_DISK_CACHE: '1' }),
  };
}

export async function diskCounts({ host, port, secret }: DiskAccess): Promise<DiskCounts> {
  const socket = net.connect({ host, port });
  try {
    const header = Buffer.alloc(HEADER_BYTES);
    header.writeUInt32LE(COUNTS_OP);
    socket.write(Buffer.concat([Buffer.from(secret), header]));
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
