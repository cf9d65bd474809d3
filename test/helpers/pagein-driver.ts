/** A small program that makes the calls that PostgreSQL makes, on files that the page-in library looks after. */
import { execFile, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';

/** Its path, in a directory of its own. */
export async function compileDriver(): Promise<string> {
  const program = path.join(await fs.mkdtemp(path.join(os.tmpdir(), 'oa-driver-')), 'driver');
  const source = path.join(import.meta.dirname, '../compute/pagein-driver.c');
  await promisify(execFile)('cc', ['-O1', '-o', program, source]);
  return program;
}

/** A process that makes calls for us, one line each. */
export class Driver {
  private readonly answers: AsyncIterator<string>;
  said = '';

  constructor(readonly child: ChildProcess) {
    this.answers = createInterface(child.stdout!)[Symbol.asyncIterator]();
    child.stderr!.on('data', (chunk: Buffer) => (this.said += chunk.toString()));
  }

  async call(line: string): Promise<string> {
    this.child.stdin!.write(`${line}\n`);
    const { value, done } = (await this.answers.next()) as { value: string; done: boolean };
    if (done) throw new Error(`the driver ended: ${this.said}`);
    return value;
  }

  async end(): Promise<number | null> {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return this.child.exitCode;
    const exit = once(this.child, 'exit');
    this.child.stdin!.end();
    return ((await exit) as [number | null])[0];
  }
}
