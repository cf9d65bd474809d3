/** Every file of tests is run by one of the three tiers (bin/tiers.js), and CI and the nightly workflow run those. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { importsOf } from '../helpers/imports.js';
import { PREVIOUS_RELEASE, VERSION } from '../install/releases.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');

interface Tiers {
  first: string[];
  second: string[];
  all: string[];
  /** The programs and test files of the long tier's jobs. */
  jobs: string[];
  /** All other files that tiers.js names. */
  named: string[];
  /** The test files of each nightly piece of `thorough`. */
  thoroughPieces: string[][];
}

/** In a process of its own, because this file may run from a compiled copy that has no bin/. */
function readTiers(): Tiers {
  const script = `import { BENCHMARKS, LONG_TIER, NAMED_FILES, NIGHTLY, testFiles } from './bin/tiers.js';
    const filesOf = (jobs) => Object.values(jobs).flatMap((job) => job.tests ?? job.program ?? []);
    const passed = Object.values(LONG_TIER).flatMap((job) => job.args ?? []).filter((arg) => arg.startsWith('test/'));
    console.log(JSON.stringify({
      first: testFiles('first'), second: testFiles('second'), all: testFiles('all'),
      thoroughPieces: filesOf(NIGHTLY).filter((arg) => arg.startsWith('--tier=')).map((arg) => testFiles(arg.split('=')[1])),
      jobs: filesOf(LONG_TIER), named: [...NAMED_FILES, ...passed, ...filesOf(BENCHMARKS)] }))`;
  const args = ['--input-type=module', '--eval', script];
  return JSON.parse(execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' })) as Tiers;
}

describe('the tiers of tests', () => {
  let tiers: Tiers;
  before(() => (tiers = readTiers()));

  it('name only files that exist, and the first two share none', () => {
    const files = [...tiers.jobs, ...tiers.named].filter((name) => !name.startsWith('--'));
    assert.deepEqual(
      files.filter((file) => !existsSync(path.join(ROOT, file))),
      [],
    );
    assert.deepEqual(
      tiers.first.filter((file) => tiers.second.includes(file)),
      [],
    );
  });

  it('reach every file: it is run, imported, or started by name from one that is', () => {
    assert.ok(tiers.jobs.includes('--tier=all'), 'the long tier runs all test files');
    const imports = importsOf(ROOT, ['test', 'lab']);
    const files = [...imports.keys()].filter((file) => file.startsWith('test/'));
    const reached = new Set([...tiers.all, ...tiers.jobs.filter((file) => imports.has(file))]);
    for (const file of reached) {
      const started = [...read(file).matchAll(/'([\w./-]+\.ts)'/g)].map(([, name]) =>
        path.join(path.dirname(file), name!),
      );
      for (const next of [...imports.get(file)!, ...started]) if (imports.has(next)) reached.add(next);
    }
    assert.deepEqual(
      files.filter((file) => !reached.has(file)),
      [],
    );
  });

  it('put each test file into exactly one nightly piece of the thorough run', () => {
    assert.ok(tiers.thoroughPieces.length > 1);
    assert.deepEqual(tiers.thoroughPieces.flat().sort(), tiers.all);
  });

  it('have a test in CI for each guard that is marked, and no two marks share a name', () => {
    const namesIn = (files: string[], call: RegExp): string[] =>
      files.flatMap((file) => [...read(file).matchAll(call)].map(([, name]) => name!)).sort();
    const sources = readdirSync(path.join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.ts'))
      .map((name) => `src/${name}`);
    const marked = namesIn(sources, /(?<![\w.])guard\(\s*['"](.+?)['"],/g);
    const claimed = namesIn([...tiers.first, ...tiers.second], /^ +assertReached\(\s*['"](.+?)['"],?\s*\)/gm);
    assert.notEqual(marked.length, 0);
    assert.deepEqual([...new Set(claimed)], marked);
  });

  it('fail a test that leaves a rejection unhandled', () => {
    const dir = mkdtempSync(path.join(os.tmpdir(), 'oa-rejection-'));
    try {
      const file = path.join(dir, 'lost.test.mjs');
      writeFileSync(file, "it('waits', (_done) => void Promise.reject(new Error('lost')));");
      const args = ['node_modules/mocha/bin/mocha.js', '--timeout=5000', file];
      const { status, stdout } = spawnSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' });
      assert.equal(status, 1);
      assert.match(stdout, /Uncaught Error: lost/);
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  });

  it('test updates from the release before this one', () => {
    const { version, commit } = PREVIOUS_RELEASE;
    const releases = [...read('CHANGELOG.md').matchAll(/^## (\d+\.\d+\.\d+)/gm)].map(([, name]) => name);
    const expected = releases[releases.indexOf(VERSION) + 1];
    assert.equal(
      version,
      expected,
      `set config.previousRelease in package.json to ${expected} and its commit`,
    );
    // A shallow clone lacks the commit. The long tier has the whole history.
    const { status, stdout } = spawnSync('git', ['show', `${commit}:package.json`], {
      cwd: ROOT,
      encoding: 'utf8',
    });
    if (status === 0) assert.equal((JSON.parse(stdout) as { version: string }).version, version);
  });

  it('are run by CI and by the nightly workflow', () => {
    assert.match(read('.ci/run'), /^npm test\nnpm run test:rest$/m);
    assert.match(
      read('.github/workflows/long.yml'),
      /schedule:[^]*jobs\.js long --list[^]*npm run test:long -- /,
    );
  });
});
