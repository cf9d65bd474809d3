/** The ssh connection to one host, from its set-up to its clean-up. */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { orAfter } from '../../src/base/time/waiting.js';
import { bootstrapScript, COPY_SECONDS } from './bootstrap.js';
import { Channel, type Message } from './channel.js';
import type { HostEntry, HostsFile } from './hosts-file.js';

/** The exit status of ssh's own failures. */
const SSH_FAILED = 255;
const CLEAN_UP_MS = 300_000;
const LAST_WORDS_MS = 2000;
const ERRORS_KEPT = 2000;
const LINE_BYTES_MAX = 4096;

export interface Supplies {
  /** This package's directory. */
  readonly root: string;
  archive(of: 'node' | 'package'): Promise<Buffer>;
}

export class Connection {
  private readonly ssh: ChildProcessWithoutNullStreams;
  private readonly exited: Promise<number | null>;
  private readonly mark = randomBytes(8).toString('hex');
  private channel: Channel | null = null;
  /** The end of what ssh and the host have written to standard error, without the login's output. */
  private errors = '';
  private isLost = false;

  constructor(
    readonly host: HostEntry,
    private readonly file: HostsFile,
  ) {
    const options = [
      'BatchMode=yes',
      `ConnectTimeout=${file.timeoutSeconds}`,
      'ClearAllForwardings=yes',
      'RemoteCommand=none',
    ];
    const config = file.sshConfig === undefined ? [] : ['-F', file.sshConfig];
    const args = [
      ...config,
      '-Tax',
      ...options.flatMap((one) => ['-o', one]),
      '--',
      host.ssh ?? host.name,
      'sh -s',
    ];
    // A session of its own: ^C must not end it before the host has cleaned up.
    this.ssh = spawn('ssh', args, { detached: true });
    this.ssh.stdin.on('error', () => undefined); // ssh has ended, and its status says why
    this.ssh.stderr.on('data', (chunk: Buffer) => {
      this.errors = (this.errors + chunk.toString()).split(this.mark).at(-1)!.slice(-ERRORS_KEPT);
    });
    this.exited = new Promise((resolve) => {
      this.ssh.once('exit', resolve).once('error', (err) => {
        this.errors = `cannot run ssh: ${err.message}`;
        resolve(SSH_FAILED);
      });
    });
  }

  /** Sets the host up. `onLost` gets the reason when the connection ends later. Throws what is wrong there. */
  async open(
    supplies: Supplies,
    onMessage: (message: Message) => void,
    onLost: (why: string) => void,
  ): Promise<void> {
    const { stdin, stdout } = this.ssh;
    const { timeoutSeconds } = this.file;
    stdin.write(bootstrapScript(this.host, supplies.root, this.mark, timeoutSeconds));
    for (let seconds = 2 * timeoutSeconds; ; seconds = COPY_SECONDS) {
      const answer = await orAfter(this.nextAnswer(), seconds * 1000, `failed no answer for ${seconds} s`);
      if (answer === 'ready') break;
      if (answer !== 'send node' && answer !== 'send package')
        throw new Error(await this.explained(answer.replace(/^failed /, '')));
      const archive = await supplies.archive(answer === 'send node' ? 'node' : 'package');
      stdin.write(`${archive.length}\n`);
      stdin.write(archive);
    }
    this.channel = new Channel(stdout, stdin, timeoutSeconds, onMessage);
    void this.channel.ended.then(async (why) => {
      if (stdin.writableEnded) return;
      this.isLost = true;
      onLost(await this.explained(why));
    });
  }

  send(message: Message): void {
    this.channel?.send(message);
  }

  /** Ends the connection, upon which the host cleans up. Returns why that is not confirmed; null if it is. */
  async close(): Promise<string | null> {
    const { stdin, stdout, stderr } = this.ssh;
    // An archive that is still waiting to be sent is dropped.
    if (this.channel) stdin.end();
    else stdin.destroy();
    stdout.resume();
    const waitMs = this.channel && !this.isLost ? CLEAN_UP_MS : 5 * LAST_WORDS_MS;
    const status = await orAfter(this.exited, waitMs, undefined);
    if (status === undefined) this.ssh.kill('SIGKILL');
    // A master process of ssh may keep these open.
    for (const stream of [stdin, stdout, stderr]) stream.destroy();
    if (status === 0 || !this.channel) return null;
    if (typeof status === 'number' && status !== SSH_FAILED)
      return `it could not clean up: ${this.lastErrors()}`;
    return `it has not confirmed its clean-up, which begins by itself after ${this.file.timeoutSeconds} s without a connection`;
  }

  /** Reads up to the end of the script's next line, and no further. */
  private async nextAnswer(): Promise<string> {
    const { stdout } = this.ssh;
    let line = '';
    for (;;) {
      const byte = stdout.read(1) as Buffer | null;
      if (byte === null) {
        if (stdout.readableEnded || stdout.destroyed) return 'failed ssh has ended';
        await new Promise<void>((resolve) => {
          const onEvent = (): void => {
            stdout.off('readable', onEvent).off('close', onEvent);
            resolve();
          };
          stdout.on('readable', onEvent).on('close', onEvent);
        });
      } else if (byte.toString() !== '\n') line = (line + byte.toString('latin1')).slice(0, LINE_BYTES_MAX);
      else if (line.startsWith(`${this.mark} `))
        return Buffer.from(line.slice(this.mark.length + 1), 'latin1').toString();
      else line = '';
    }
  }

  private async explained(why: string): Promise<string> {
    await orAfter(this.exited, LAST_WORDS_MS, null);
    return this.errors.trim() === '' ? why : `${why} (${this.lastErrors()})`;
  }

  private lastErrors(): string {
    return this.errors
      .trim()
      .split(/\s*\n\s*/)
      .slice(-3)
      .join('; ');
  }
}
