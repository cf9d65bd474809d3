/** A daemon's log: a disk without space for it keeps the daemon neither from its work nor from its end. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { LogOutput } from '../../src/net/daemon/daemon-log.js';

const MODULE = pathToFileURL(
  path.resolve(import.meta.dirname, '../../dist/src/net/daemon/daemon-log.js'),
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

  it('follows a rotation by rename, and is not made again when it was deleted', () => {
    const dir = mkdtempSync(path.join(os.tmpdir(), 'oa-log-'));
    try {
      const file = path.join(dir, 'log');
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
    } finally {
      rmSync(dir, { recursive: true });
    }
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
