/**
 * The page pool that a cluster's nodes on one host share: where its file is, and when that is made and removed.
 * Any node may remove it at any time, and the next read makes another. docs/architecture/pool.md says when one must.
 */
import { createHash, createHmac, randomBytes } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type { Logger } from 'pino';
import { makeWithParents, removeFile, unlessAbsentNow } from '../../base/absent-files.js';
import { errorMessage } from '../../base/errors.js';
import { withDirectoryNames } from '../../base/held-paths.js';
import { ownRelease } from '../../base/package-root.js';
import { PoolCheck } from '../../engine/pages/pool/check.js';
import type { Pool } from '../../engine/pages/pool/names.js';
import { PoolFile, setsFor } from '../../engine/pages/pool/pool-file.js';
import type { StorageConfig } from '../config.js';
import {
  defaultPoolDirectory,
  makePoolDirectory,
  openIfExists,
  OWNER_AT,
  poolLimit,
  poolsIn,
  poolsOf,
  readAt,
  roomIn,
  whyNoGrowth,
  whyNoPool,
} from '../pool-files.js';
import { removeAtDeath } from './pool-remover.js';

/** In the node's directory, from a clean stop to the next start. */
const TOKEN_FILE = 'pool-token';
/** In the node's directory while `pool.directory` is in use; it has that path. */
const DIRECTORY_FILE = 'pool-directory';
/** The nodes' tokens, in the header's block. */
const TOKENS = { at: 1024, count: 96, bytes: 32 } as const;
/** How long a node may still use a file that has been removed. Its pages are right, but nobody finds them. */
const CHECK_MS = 1000;
const COMPLAIN_MS = 600_000;
/** A cluster whose computes have all been asleep or stopped for so long gives the memory back. */
const UNUSED_MS = 600_000;
/** A scan could fill a small file system within CHECK_MS, so the free space is also checked after so many pages. */
const CHECK_PAGES = 128;

type PoolConfig = Pick<StorageConfig, 'pool' | 'dir' | 'nodeId' | 'volumeId'> &
  Partial<Pick<StorageConfig, 'fabric'>>;

export class HostPool implements Pool {
  /** Only members of the cluster can work the name out, and other accounts cannot list the directory. */
  readonly path: string;
  readonly outlastsProcess: boolean;
  readonly takesAll: boolean;
  readonly checked = PoolCheck.fromEnvironment();
  hasRoom = true;
  /** Why there is no pool although one is wanted, or why it does not grow. */
  problem: string | null = null;
  /** Called when this node has begun to use another file, or none. */
  onReplaced: (() => void) | null = null;
  private readonly directory: string;
  /** The parent of the nodes' directories, and its identity, which differs in a copy. */
  private readonly owner: string;
  private readonly ownerId: string;
  private readonly spaces = new Map<string, Buffer>();
  private readonly releasing = new Set<Promise<void>>();
  private current: PoolFile | null = null;
  private checkAtMs = 0;
  private uncheckedPages = 0;
  private complainAtMs = 0;
  private isOn = false;
  /** The limit as of the start. Peers ask for the status often, and working it out reads several files. */
  private firstLimit = 0;
  private usedAtMs = performance.now();
  private stopRemover: (() => Promise<void>) | null = null;

  constructor(
    private readonly config: PoolConfig,
    secret: Buffer,
    private readonly logger: Logger,
  ) {
    const { directory } = config.pool;
    this.outlastsProcess = directory !== null;
    this.takesAll = this.outlastsProcess || Boolean(config.fabric?.provider);
    this.directory = directory ?? defaultPoolDirectory();
    makeWithParents(config.dir, 0o700);
    this.owner = fs.realpathSync(path.dirname(withDirectoryNames(config.dir)));
    const { dev, ino } = fs.statSync(this.owner, { bigint: true });
    this.ownerId = `${dev}:${ino}`;
    const name = createHmac('sha256', secret).update(`pool ${config.volumeId} ${this.owner}`).digest('hex');
    this.path = path.join(this.directory, `pool-${name.slice(0, 32)}`);
  }

  /** Eight bytes; null while there is no file. */
  get id(): Buffer | null {
    return this.current?.id ?? null;
  }

  /** The space that it leaves free in its file system. */
  get reserveBytes(): number {
    return this.attempt(() => roomIn(this.config.pool.directory).reserveBytes) ?? 0;
  }

  /** The memory that the pool takes now, and the most that it will take. */
  get size(): { usedBytes: number; limitBytes: number } {
    const file = this.file(false);
    const usedBytes = file ? fs.fstatSync(file.fd).blocks * 512 : 0;
    return {
      usedBytes,
      limitBytes: file?.bytes ?? (this.isOn ? this.firstLimit : 0),
    };
  }

  /**
   * Call it once the node has its directory to itself. Unless the node continues from a clean stop, its volumes may
   * have another history than the pool's pages, so the file is removed. After a failure this node has no pool.
   */
  start(): void {
    const { bytes } = this.config.pool;
    this.attempt(() => this.removeFormerPools());
    const started = this.attempt(() => {
      const token = this.takeToken();
      this.problem = whyNoPool(this.config.pool);
      if (bytes === 0 || this.problem !== null) return;
      makePoolDirectory(this.directory);
      fs.accessSync(this.directory, fs.constants.W_OK);
      if (!this.continues(token)) this.remove(this.path);
      this.firstLimit = this.limit();
      this.isOn = true;
      this.removeOrphans();
    });
    if (started === undefined && !this.isOn)
      this.problem = `${this.problem}; fix that or choose another --pool-dir, and restart the storage nodes`;
  }

  /** Call it when the stores are closed. */
  async stop(): Promise<void> {
    const { isOn } = this;
    const file = this.outlastsProcess ? this.file(false) : null;
    this.isOn = false;
    if (file) await this.leaveToken(file).catch((err: unknown) => this.failed(err));
    else if (isOn && !this.outlastsProcess) this.attempt(() => this.remove(this.path));
    this.use(null);
    await Promise.all([...this.releasing, this.stopRemover?.()]);
  }

  /** Call it regularly. `isUsed`: a compute or a command is connected to the node. */
  noteUse(isUsed: boolean, nowMs = performance.now()): void {
    if (!isUsed && nowMs - this.usedAtMs < UNUSED_MS) return;
    this.usedAtMs = nowMs;
    if (!isUsed && !this.takesAll) this.discard();
  }

  /** `creates`: whether a missing file is made. */
  file(creates = true): PoolFile | null {
    if (!this.isOn) return null;
    const nowMs = performance.now();
    if (nowMs < this.checkAtMs) return this.current;
    const isChecked = this.attempt(() => this.check(creates)) !== undefined;
    if (this.current || !isChecked) this.checkAtMs = nowMs + CHECK_MS;
    return this.current;
  }

  /** Makes the next call of file() look at the directory. */
  doubt(): void {
    if (this.current) this.checkAtMs = 0;
  }

  added(pages: number): void {
    if ((this.uncheckedPages += pages) >= CHECK_PAGES) this.doubt();
  }

  space(volumeId: string): Buffer {
    let space = this.spaces.get(volumeId);
    if (!space) {
      const hash = createHash('sha256').update(this.current!.id).update(`${this.ownerId} ${volumeId}`);
      this.spaces.set(volumeId, (space = hash.digest().subarray(0, 8)));
    }
    return space;
  }

  discard(): void {
    if (!this.isOn) return;
    this.use(null);
    this.checkAtMs = 0;
    this.isOn = this.attempt(() => this.remove(this.path)) !== undefined;
  }

  failed(err: unknown): void {
    this.hasRoom = false;
    // The file's name is secret.
    this.problem = errorMessage(err).replaceAll(this.path, 'the pool');
    if (performance.now() < this.complainAtMs) return;
    this.complainAtMs = performance.now() + COMPLAIN_MS;
    this.logger.warn(
      { err: this.problem },
      `the page pool in ${this.directory} cannot be used fully, so more pages are built`,
    );
  }

  private attempt<T>(work: () => T): T | null | undefined {
    try {
      return work() ?? null;
    } catch (err) {
      this.failed(err);
      return undefined;
    }
  }

  private limit(): number {
    return poolLimit(this.config.pool);
  }

  private check(creates: boolean): void {
    const { current } = this;
    const isSound = current && fs.fstatSync(current.fd).nlink > 0 && PoolFile.header(current.fd) !== null;
    if (!isSound) {
      this.use(null);
      this.use(this.open(creates));
    }
    if (!this.current) return;
    this.uncheckedPages = 0;
    this.problem = whyNoGrowth(this.config.pool);
    this.hasRoom = this.problem === null;
  }

  private open(creates: boolean): PoolFile | null {
    makePoolDirectory(this.directory);
    const found = this.openExisting();
    if (found || !creates) return found;
    if (!this.outlastsProcess)
      this.stopRemover ??= removeAtDeath(this.path, (err) =>
        this.logger.warn(
          { err: errorMessage(err) },
          'the page pool will stay in memory if this node is killed',
        ),
      );
    const draft = `${this.path}.${process.pid}`;
    removeFile(draft);
    const fd = fs.openSync(draft, 'wx', 0o600);
    try {
      PoolFile.create(fd, setsFor(this.limit()));
      fs.writeSync(fd, this.owner, OWNER_AT);
      fs.linkSync(draft, this.path);
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code !== 'EEXIST') throw err; // another node was quicker
    } finally {
      fs.closeSync(fd);
      removeFile(draft);
    }
    return this.openExisting();
  }

  /** Removes a file that is no pool. */
  private openExisting(): PoolFile | null {
    const fd = openIfExists(this.path);
    if (fd === null) return null;
    let file: PoolFile | null = null;
    try {
      file = PoolFile.open(fd);
      if (!file) removeFile(this.path);
      return file;
    } finally {
      if (!file) this.release(fd);
    }
  }

  private use(file: PoolFile | null): void {
    if (this.current === file) return;
    if (this.current) this.release(this.current.fd);
    this.current = file;
    this.spaces.clear();
    this.onReplaced?.();
  }

  private remove(file: string): void {
    const fd = openIfExists(file);
    if (fd === null) return;
    try {
      removeFile(file);
    } finally {
      this.release(fd);
    }
  }

  /** Closes a file. A removed one is emptied first, because computes may keep it open for long. */
  private release(fd: number): void {
    const work = async (): Promise<void> => {
      try {
        if (fs.fstatSync(fd).nlink === 0) await promisify(fs.ftruncate)(fd, 0);
      } finally {
        await promisify(fs.close)(fd);
      }
    };
    const done: Promise<void> = work()
      .catch((err: unknown) => this.failed(err))
      .finally(() => this.releasing.delete(done));
    this.releasing.add(done);
  }

  /** Removes the pools of clusters that were killed and then deleted, and this one's from before a new secret. */
  private removeOrphans(): void {
    for (const { file, owner } of poolsIn(this.directory))
      if (!file.startsWith(this.path) && (owner === this.owner || !fs.existsSync(owner))) this.remove(file);
  }

  /** Nothing else would remove a pool that was turned off or moved, and it has pages of all branches. */
  private removeFormerPools(): void {
    const record = path.join(this.config.dir, DIRECTORY_FILE);
    const former = unlessAbsentNow(() => fs.readFileSync(record, 'utf8'), null);
    const current = this.config.pool.bytes === 0 ? null : this.directory;
    for (const directory of [former, defaultPoolDirectory()])
      if (directory && directory !== current)
        for (const file of poolsOf(this.owner, directory)) this.remove(file);
    if (!current || !this.outlastsProcess) removeFile(record);
    else if (former !== current) fs.writeFileSync(record, current, { mode: 0o600 });
  }

  /** Nodes whose tokens have the same place only make each other start cold. */
  private get tokenAt(): number {
    const place = createHash('sha256').update(this.config.nodeId).digest().readUInt32LE(0);
    const number = Number(this.config.nodeId);
    return (
      TOKENS.at +
      ((Number.isSafeInteger(number) && number >= 0 ? number : place) % TOKENS.count) * TOKENS.bytes
    );
  }

  private async leaveToken({ fd }: PoolFile): Promise<void> {
    const token = randomBytes(TOKENS.bytes);
    fs.writeSync(fd, stampOf(token), 0, TOKENS.bytes, this.tokenAt);
    await promisify(fs.fdatasync)(fd);
    await fs.promises.writeFile(path.join(this.config.dir, TOKEN_FILE), token, { mode: 0o600 });
  }

  private takeToken(): Buffer | null {
    const file = path.join(this.config.dir, TOKEN_FILE);
    if (!fs.existsSync(file)) return null;
    const token = fs.readFileSync(file);
    fs.unlinkSync(file);
    return token;
  }

  /** Whether the file is as this node's last stop left it. A token is good for one start. */
  private continues(token: Buffer | null): boolean {
    const file = token && this.outlastsProcess ? this.openExisting() : null;
    if (!token || !file) return false;
    try {
      const stamp = readAt(file.fd, this.tokenAt, TOKENS.bytes);
      if (!stamp.equals(stampOf(token)) || file.setCount !== setsFor(this.limit())) return false;
      fs.writeSync(file.fd, Buffer.alloc(TOKENS.bytes), 0, TOKENS.bytes, this.tokenAt);
      fs.fdatasyncSync(file.fd);
      return true;
    } finally {
      fs.closeSync(file.fd);
    }
  }
}

/** Another release may build a page differently. */
function stampOf(token: Buffer): Buffer {
  return createHash('sha256').update(token).update(ownRelease()).digest();
}
