/** The directory of a WAL in memory, for the simulation of repair. It knows what a power failure would leave. */
import path from 'node:path';
import type { LogFs } from '../../src/engine/log/index.js';

interface File {
  bytes: Buffer;
  synced: Buffer;
}

export class MemoryDirectory implements LogFs {
  /** Called before each change. */
  onChange: () => void = () => undefined;
  private durableNames: Map<string, File>;
  private readonly opened: File[] = [];

  constructor(readonly files = new Map<string, File>()) {
    this.durableNames = new Map(files);
  }

  /** `hasNewNames`: whether the changes to the directory have reached the disk without a sync. */
  afterCrash(hasNewNames: boolean): MemoryDirectory {
    const files = [...(hasNewNames ? this.files : this.durableNames)];
    return new MemoryDirectory(new Map(files.map(([name, { synced }]) => [name, { bytes: synced, synced }])));
  }

  /** As by a user. A file that is open can still be used. */
  remove(names: readonly string[]): void {
    for (const name of names) for (const files of [this.files, this.durableNames]) files.delete(name);
  }

  /** Changes what a file has on the disk. */
  corrupt(name: string, change: (bytes: Buffer) => Buffer): void {
    const file = this.find(name);
    file.bytes = file.synced = change(file.synced);
  }

  mkdir = async (): Promise<void> => undefined;
  list = async (): Promise<string[]> => [...this.files.keys()];
  readFile = async (file: string): Promise<Buffer> => this.find(file).bytes;
  openSync = (file: string): number => this.opened.push(this.find(file)) - 1;
  close = (): void => undefined;
  readSync = (fd: number, into: Buffer, at: number): number => this.opened[fd]!.bytes.subarray(at).copy(into);
  read = async (fd: number, into: Buffer, at: number): Promise<number> => this.readSync(fd, into, at);
  isPersistentMemory = async (): Promise<boolean> => false;

  async open(file: string, flags: string): Promise<number> {
    if (flags === 'wx+') await this.replaceFile(file, Buffer.alloc(0));
    return this.openSync(file);
  }

  async replaceFile(file: string, bytes: Buffer): Promise<void> {
    this.onChange();
    this.files.set(path.basename(file), { bytes, synced: bytes });
  }

  async writev(fd: number, buffers: Buffer[], at: number): Promise<number> {
    this.onChange();
    const [file, added] = [this.opened[fd]!, Buffer.concat(buffers)];
    file.bytes = Buffer.concat([file.bytes.subarray(0, at), added, file.bytes.subarray(at + added.length)]);
    return added.length;
  }

  async datasync(fd: number): Promise<void> {
    this.onChange();
    this.opened[fd]!.synced = this.opened[fd]!.bytes;
  }

  async syncDir(): Promise<void> {
    this.onChange();
    this.durableNames = new Map(this.files);
  }

  async unlink(file: string): Promise<void> {
    this.onChange();
    this.files.delete(path.basename(file));
  }

  async rename(from: string, to: string): Promise<void> {
    const file = this.find(from);
    await this.unlink(from);
    this.files.set(path.basename(to), file);
  }

  private find(file: string): File {
    const found = this.files.get(path.basename(file));
    if (!found) throw Object.assign(new Error(`ENOENT: ${file}`), { code: 'ENOENT' });
    return found;
  }
}
