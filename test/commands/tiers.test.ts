/** Every file of tests is run by one of the three tiers (bin/tiers.js), and CI and the nightly workflow run those. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { importsOf } from '../helpers/imports.js';
import { useDirectory } from '../helpers/fixture.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');

interface Step {
  part: string;
  name: string;
  /** A soak's own time. */
  minutes?: number;
  budget: number;
  /** Its programs and test files. */
  files: string[];
}

interface Tiers {
  first: string[];
  second: string[];
  all: string[];
  /** Two nights in a row, which have all variants. */
  nights: Step[][];
  /** The first of them in three pieces, with a tenth of the soaks' time. */
  pieces: Step[][];
  beforeRelease: Step[];
  jobs: string[];
  seeds: number[];
  /** All other files that tiers.js names. */
  named: string[];
}

/** In a process of its own, because this file may run from a compiled copy that has no bin/. */
function readTiers(): Tiers {
  const script = `import { BEFORE_RELEASE, BENCHMARKS, JOBS, NAMED_FILES, NIGHTLY, seedOf, stepsOf, testFiles } from './bin/tiers.js';
    const filesOf = (job) => (job.selection ? testFiles(job.selection) : [job.tests ?? job.program ?? []].flat());
    const steps = (parts, options) => stepsOf(parts, options).map(({ job, ...step }) => ({ ...step, files: filesOf(job) }));
    const passed = Object.values(JOBS).flatMap((job) => job.args ?? []).filter((arg) => arg.startsWith('test/'));
    console.log(JSON.stringify({
      first: testFiles('first'), second: testFiles('second'), all: testFiles('all'),
      nights: [0, 1].map((night) => steps(NIGHTLY, { night })),
      pieces: [1, 2, 3].map((piece) => steps(NIGHTLY, { night: 0, scale: 0.1, piece, pieces: 3 })),
      beforeRelease: steps(BEFORE_RELEASE, { night: 0 }),
      jobs: Object.keys(JOBS), seeds: Array.from({ length: 365 }, (_, night) => seedOf(night)),
      named: [...NAMED_FILES, ...passed, ...Object.values(BENCHMARKS).flatMap(filesOf)] }))`;
  const args = ['--input-type=module', '--eval', script];
  return JSON.parse(execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' })) as Tiers;
}

const filesOf = (steps: Step[]): string[] => steps.flatMap(({ files }) => files);

describe('the tiers of tests', () => {
  const temp = useDirectory('for each test');
  let tiers: Tiers;
  let steps: Step[];
  before(() => {
    tiers = readTiers();
    steps = [...tiers.nights.flat(), ...tiers.beforeRelease];
  });

  it('name only files that exist, and the first two share none', () => {
    const files = [...filesOf(steps), ...tiers.named];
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
    const imports = importsOf(ROOT, ['test', 'lab', 'bench']);
    const files = [...imports.keys()].filter((file) => file.startsWith('test/'));
    const reached = new Set([
      ...tiers.first,
      ...tiers.second,
      ...filesOf(steps).filter((file) => imports.has(file)),
    ]);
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

  it('run every job at night or before a release, and every test file with THOROUGH', () => {
    assert.deepEqual([...new Set(steps.map(({ name }) => name))].sort(), tiers.jobs.toSorted());
    const ordinary = ['long-files', 'postgres-17', 'postgres-19', 'pgbouncer', 'repeat'];
    const thorough = filesOf(steps.filter(({ name }) => !ordinary.includes(name)));
    assert.deepEqual(
      tiers.all.filter((file) => !thorough.includes(file)),
      [],
    );
  });

  it('fit each night into four hours, run no file twice in it, and give it a seed of its own', () => {
    for (const night of tiers.nights) {
      assert.deepEqual(
        night.filter(({ budget }) => !(budget > 0)),
        [],
      );
      const minutes = night.reduce((sum, { budget }) => sum + budget, 0);
      assert.ok(minutes <= 240, `the budgets add up to ${minutes} minutes`);
      const files = filesOf(night.filter(({ name }) => name !== 'postgres-17' && name !== 'repeat'));
      assert.deepEqual(
        files.filter((file, i) => files.indexOf(file) !== i),
        [],
      );
    }
    assert.equal(new Set(tiers.seeds).size, tiers.seeds.length);
  });

  it('divide a night into pieces that together do all its work, and scale the soaks', () => {
    const [whole, pieces] = [tiers.nights[0]!, tiers.pieces.flat()];
    assert.deepEqual(filesOf(pieces).sort(), filesOf(whole).sort());
    for (const { name, minutes } of whole.filter((step) => step.name.startsWith('soak-')))
      assert.equal(pieces.find((step) => step.name === name)!.minutes, minutes! / 10, name);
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
    const file = temp.path('lost.test.mjs');
    writeFileSync(file, "it('waits', (_done) => void Promise.reject(new Error('lost')));");
    const args = ['node_modules/mocha/bin/mocha.js', '--timeout=5000', file];
    const { status, stdout } = spawnSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' });
    assert.equal(status, 1);
    assert.match(stdout, /Uncaught Error: lost/);
  });

  it('are run by CI, by the nightly workflow and before a release', () => {
    assert.match(read('.ci/run'), /^npm test\n(#.*\n)*OA_TEST_BUILT=1 npm run test:rest$/m);
    assert.match(
      read('.github/workflows/long.yml'),
      /schedule:[^]*jobs\.js long --list[^]*npm run test:long -- /,
    );
    assert.match(read('.github/workflows/release.yml'), /workflows\/long\.yml\n +with:\n +release: true/);
  });
});
