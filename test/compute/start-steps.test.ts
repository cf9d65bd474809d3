/** The directories of a start: a disk error is reported, with the directory and a remedy. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, promises as fs, writeFileSync } from 'node:fs';
import path from 'node:path';
import { computeDirs, newRunDirs, removeOtherRuns } from '../../src/compute/dirs.js';
import { directoriesOfStart, onDisk } from '../../src/compute/run/start-steps.js';
import { DbError, isDbError } from '../../src/base/errors.js';
import type { RunContext } from '../../src/compute/run/context.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the directories of a start', () => {
  const temp = useDirectory('for each test');
  const contextIn = (root: string): RunContext =>
    ({
      config: { past: null, socketDir: temp.path('sockets') },
      install: { runAs: null },
      dirs: computeDirs(root, temp.path('sockets'), 'primary'),
    }) as RunContext;

  it('are new ones, and removed when the start fails', async () => {
    const undo: (() => Promise<void> | void)[] = [];
    const dirs = await directoriesOfStart(contextIn(temp.path('primary')), (step) => undo.push(step));
    assert.ok(existsSync(path.dirname(dirs.data)));
    for (const step of undo) await step();
    assert.equal(existsSync(path.dirname(dirs.data)), false);
  });

  it('replace those of earlier runs, which cost the daemon next to nothing to remove', async () => {
    const dirs = computeDirs(temp.path('primary'), temp.path('sockets'), 'primary');
    const [former, own] = [await newRunDirs(dirs), await newRunDirs(dirs)];
    for (const { data } of [former, own]) mkdirSync(data);
    for (let i = 0; i < 10_000; i++) writeFileSync(path.join(former.data, String(i)), '');
    const before = process.cpuUsage();
    await removeOtherRuns(own);
    const { user, system } = process.cpuUsage(before);
    assert.deepEqual(await fs.readdir(dirs.root), [path.basename(path.dirname(own.data))]);
    // A request for each file takes more than twice of that, most of it in one go: no heartbeat is sent
    // meanwhile.
    assert.ok(user + system < 200_000, `${(user + system) / 1000} ms of processor time`);
  });

  it('fail with a final error that names the directory and the cause when they cannot be created', async () => {
    await fs.writeFile(temp.path('file'), '');
    const root = temp.path('file', 'primary');
    await assert.rejects(
      directoriesOfStart(contextIn(root), () => assert.fail('there is nothing to undo')),
      (err) =>
        isDbError(err, 'COMPUTE_DISK') &&
        err.message === `could not make a data directory in "${root}": Not a directory` &&
        err.reaction === 'usage' &&
        /Free some space/.test(err.hint ?? ''),
    );
  });

  it('leave all other errors alone', async () => {
    const refused = new DbError('NODE_NONE_READABLE', 'no node');
    const fails = onDisk(contextIn(temp.dir), () => Promise.reject(refused));
    await assert.rejects(fails, (err) => err === refused);
  });
});
