/** A daemon's log: a disk without space for it keeps the daemon neither from its work nor from its end. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { readLogs } from '../../src/cluster/status/log-files.js';
import { LogOutput } from '../../src/base/daemon/daemon-log.js';
import { useDirectory } from '../helpers/fixture.js';

const MODULE = pathToFileURL(
  path.resolve(import.meta.dirname, '../../dist/src/base/daemon/daemon-log.js'),
).href;
/** More than is kept of what cannot be written. */
const LINES = 10_000;
const DAEMON = `
  import { daemonLogger, LogOutput } from ${JSON.stringify(MODULE)};
  const log = daemonLogger('test', 'info', {}, new LogOutput());
  for (let i = 0; i < ${LINES}; i++) log.info({ i }, 'a line of the usual length, about something that happened');
  setImmediate(() => { process.stderr.write('goes on'); log.fatal('the last words'); process.exit(3); });`;

describe("a daemon's log", function () {
  this.timeout(60_000);
  const temp = useDirectory('for each test');

  it('follows a rotation by rename, and is not made again when it was deleted', () => {
    const file = temp.path('log');
    const output = new LogOutput(file);
    output.write('a');
    renameSync(file, `${file}.2`);
    writeFileSync(file, '');
    output.write('b');
    renameSync(file, `${file}.1`);
    output.write('c');
    assert.deepEqual(
      ['.2', '.1', ''].map((end) => readFileSync(file + end, 'utf8')),
      ['a', 'b', 'c'],
    );
    rmSync(file);
    output.write('d');
    assert.equal(existsSync(file), false);
  });

  it('is rotated when it is full, without a line lost to its readers, unless its name is a link', async () => {
    const [file, link] = [temp.path('log'), temp.path('link')];
    const full = 64 * 1024 * 1024;
    const output = new LogOutput(file);
    const fill = (): void => {
      truncateSync(file, full - 4);
      output.write('\n\n\n\n');
    };
    const read = async (count: number, more: (() => void)[]): Promise<string[]> => {
      const seen: string[] = [];
      const show = async (lines: { text: string }[]): Promise<boolean> => {
        seen.push(...lines.map(({ text }) => text));
        more.shift()?.();
        return seen.at(-1) !== 'b';
      };
      await readLogs([{ name: 'log', file }], {
        count,
        follow: true,
        signal: AbortSignal.timeout(20_000),
        show,
      });
      return seen;
    };
    truncateSync(file, full - 5);
    output.write('\n\n\n');
    assert.deepEqual(await read(0, [() => ['a\n', 'b\n'].forEach((line) => output.write(line))]), ['a', 'b']);
    assert.deepEqual([statSync(`${file}.1`).size, readFileSync(file, 'utf8')], [full, 'b\n']);
    assert.deepEqual(await read(2, []), ['a', 'b']);
    fill();
    output.write('c\n');
    assert.deepEqual([existsSync(`${file}.2`), readFileSync(file, 'utf8')], [false, 'c\n']);
    fill();
    symlinkSync(file, link);
    new LogOutput(link).write('d\n');
    assert.deepEqual([existsSync(`${link}.1`), statSync(file).size], [false, full + 2]);
  });

  it('does not stop the daemon from working or exiting when the disk is full', async function () {
    if (!existsSync('/dev/full')) this.skip();
    const full = openSync('/dev/full', 'w');
    const daemon = spawn(process.execPath, ['--input-type=module', '-e', DAEMON], {
      stdio: ['ignore', full, 'pipe'],
    });
    closeSync(full);
    const killed = setTimeout(() => daemon.kill('SIGKILL'), 30_000);
    let said = '';
    daemon.stderr!.on('data', (chunk: Buffer) => (said += chunk.toString()));
    const [status] = (await once(daemon, 'close')) as [number | null];
    clearTimeout(killed);
    assert.equal(said, 'goes on');
    assert.equal(status, 3);
  });
});
