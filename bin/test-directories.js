/**
 * Root hook for mocha's workers: a test file gets its temporary directories in memory, below the directory that
 * OA_TEST_MEMORY names (bin/test.js sets it), unless it is about the file system. Clusters write, sync and remove
 * thousands of small files, and tests end processes, never the machine: a sync that reaches a disk proves nothing.
 */
import path from 'node:path';

/** Test files that stay on disk. */
const ON_DISK = [
  // The compute's cache depends on how a file system treats holes.
  /^(answers\/|compute\/.*pagein|e2e\/disk-cache\.)/,
  // One cluster that is killed under load has a real disk.
  /^e2e\/disk-is-a-cache\./,
  // Its last load may write gigabytes.
  /^e2e\/back-pressure\./,
  // The laboratory measures the disk.
  /^lab\//,
  // PostgreSQL's psql runs without TMPDIR there, and prints the names of temporary files.
  /^psql\//,
];

export const mochaHooks = {
  beforeAll() {
    const memory = process.env.OA_TEST_MEMORY;
    if (memory === undefined) return;
    const file = path.relative('test', this.test.parent.suites[0]?.file ?? '');
    if (ON_DISK.some((pattern) => pattern.test(file))) delete process.env.TMPDIR;
    else process.env.TMPDIR = memory;
  },
};
