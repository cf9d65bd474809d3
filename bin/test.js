#!/usr/bin/env node
/**
 * npm test: the first tier of tiers.js, in a fresh clone too. Installs what is missing, builds, checks types,
 * lint and format, then runs the tests.
 *
 *   --yes                         installs programs of the system without asking
 *   --tier=second                 runs the second tier instead
 *   --tier=changed                runs the files of both tiers that import a changed file
 *   --tier=NAME, --tier=NAME:2/5  runs another selection of tiers.js, or the second of five pieces of it
 *   --run PROGRAM ARGUMENT...     runs that instead, for jobs.js
 *   other arguments               go to mocha: npm test -- test/e2e/faults.test.ts
 *
 * With OA_TEST_BUILT set, it neither builds nor checks: jobs.js has done that once for all parts.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { SetUp, withoutYes } from './set-up.js';
import { SELECTION_NAMES, testFiles } from './tiers.js';

const root = path.dirname(path.dirname(fileURLToPath(import.meta.url)));
const bin = (name) => path.join(root, 'node_modules', '.bin', name);

/** Runs a step with its output as it comes. Resolves with its exit status. */
async function step(what, command, args, env = {}) {
  console.log(`\n== ${what}`);
  const begun = Date.now();
  const child = spawn(command, args, {
    cwd: root,
    stdio: 'inherit',
    env: { ...process.env, AURORA_COMPILED_DAEMONS: '1', ...env },
  });
  const [status] = await once(child, 'close');
  console.log(`== ${what}: ${((Date.now() - begun) / 1000).toFixed(1)} s`);
  return status ?? 1;
}

/** Runs a step and prints its output in one piece at its end. Resolves with its exit status. */
function launch([what, command, args, env = {}]) {
  const begun = Date.now();
  const child = spawn(command, args, {
    cwd: root,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, ...env },
  });
  let said = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (said += text));
  process.on('exit', () => child.kill());
  return new Promise((resolve) => {
    child.once('error', (err) => {
      console.error(`${command}: ${err.message}`);
      resolve(1);
    });
    child.once('close', (status) => {
      console.log(`\n== ${what}: ${((Date.now() - begun) / 1000).toFixed(1)} s\n${said}`.trimEnd());
      resolve(status ?? 1);
    });
  });
}

/** Waits for all these exit statuses, and ends with the first that is not 0. */
async function succeed(statuses) {
  const failed = (await Promise.all(statuses)).find((status) => status !== 0);
  if (failed !== undefined) process.exit(failed);
}

/**
 * A test that starts whole clusters waits for them half of its time: so one file more at a time than there are
 * processors, and bin/test-workers.js adds one that only computes.
 */
const JOBS = availableParallelism() + 1;
const PARALLEL = ['--parallel', '--jobs', String(JOBS), '--reporter', './bin/test-reporter.js'];
/**
 * Node.js's options of the workers, in place of those in .mocharc.json:
 * they run what `npm run typecheck` compiled, which spares them tsx's wrapper around each
 * function, and have enough memory for what tests make by the million and drop at once, buffers too.
 */
const WORKERS = [
  'import=./bin/compiled-tests.js',
  'max-semi-space-size=32',
  'initial-old-space-size=128',
].map((option) => `--node-option=${option}`);
/** Seconds of each test file in the last whole run: bin/test-workers.js. */
const TIMES = path.join(root, 'test-times.log');
/**
 * The order of directories. Tests that start many processes come first, while the workers are small; those with short files
 * last, so that no processor is left with a long one at the end.
 */
const LONG_FIRST = [
  'states',
  'install',
  'dev',
  'e2e',
  'sleep',
  'commands',
  'psql',
  'cluster',
  'backup',
  'lab',
  'library',
  'storage',
  'answers',
  'compute',
  'verify',
  'sim',
  'engine',
];

/** How long the tests of each selection take on two processors. */
const DURATIONS = { first: 'about 5 minutes', second: 'about 30 minutes' };

/** Lists the test files of a tier, in an order that keeps all JOBS busy until the end. */
function inOrder(tier) {
  const rank = (file) => LONG_FIRST.indexOf(file.split('/')[1]) + 1 || LONG_FIRST.length + 1;
  return testFiles(tier).sort((a, b) => rank(a) - rank(b));
}

/** Makes a directory that the test files of a run share. It is removed when this process ends. */
function sharedDirectory(parent, name, mode) {
  const directory = mkdtempSync(path.join(parent, `oa-${name}-`));
  chmodSync(directory, mode);
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  // The tests get the signal as well, and this process ends after them.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => (process.exitCode = 1));
  return directory;
}

const MEMORY = '/dev/shm';
const BYTES_PER_JOB = 3 * 1024 ** 3;

/**
 * Whether the tests' temporary directories go to memory (bin/test-directories.js): it needs free space, and must allow libraries to
 * be loaded from it. A run with TMPDIR or THOROUGH set stays on disk.
 */
function usesMemory() {
  if (process.platform !== 'linux' || process.env.TMPDIR || process.env.THOROUGH) return false;
  const mounts = readFileSync('/proc/self/mounts', 'utf8').split('\n');
  const [, , type, options] = mounts.map((line) => line.split(' ')).findLast(([, at]) => at === MEMORY) ?? [];
  if (type !== 'tmpfs' || /\b(ro|noexec)\b/.test(options)) return false;
  const { bavail, frsize } = statfsSync(MEMORY);
  return Math.min(bavail * frsize, process.availableMemory()) >= JOBS * BYTES_PER_JOB;
}

/**
 * Each Node.js that starts reads the certificates that this variable names, which can take it as long as the rest of its
 * start, and a run starts many thousands. Only the tests that install something need them: test/install.
 */
const { NODE_EXTRA_CA_CERTS: authorities } = process.env;
const WITHOUT_AUTHORITIES = { NODE_EXTRA_CA_CERTS: undefined, OA_TEST_AUTHORITIES: authorities };

function need(program) {
  if (!spawnSync(program, ['--version'], { stdio: 'ignore' }).error) return;
  setUp.fail(`there is no "${program}"`, 'Install the client programs of PostgreSQL 18 too.');
}

/**
 * psql and pgbench of the same installation as the server's programs, which is found, or fetched, here once for all
 * tests. Some systems have them elsewhere: then those on PATH are taken. Only what was built can tell.
 */
async function clientsFirst() {
  const { findPostgres } = await import('../dist/src/postgres/install.js');
  const { DEFAULT_MAJOR } = await import('../dist/src/engine/majors.js');
  try {
    // A client works with older servers, but pg_dump refuses a newer one.
    const postgresMajor = Math.max(DEFAULT_MAJOR.postgresMajor, Number(process.env.PG_MAJOR ?? 0));
    const { bindir, version } = await findPostgres({ postgresMajor, progress: console.log });
    console.log(`\n== PostgreSQL ${version} in ${bindir}`);
    process.env.PATH = `${bindir}${path.delimiter}${process.env.PATH}`;
  } catch (err) {
    setUp.fail(err.message, err.hint);
  }
  ['psql', 'pgbench'].forEach(need);
}

const { yes, args: given } = withoutYes(process.argv.slice(2));
const setUp = new SetUp('npm test', { yes });
const [, tier = given.length === 0 ? 'first' : null] = /^--tier=(.*)$/.exec(given[0] ?? '') ?? [];
if (tier !== null && !SELECTION_NAMES.includes(tier.split(':')[0]))
  setUp.fail(`there is no ${given[0]}`, `Name one of these: ${SELECTION_NAMES.join(', ')}.`);
if (tier === 'changed' && testFiles(tier).length === 0)
  setUp.fail('no test imports a changed file', 'To compare with another commit than HEAD, name it in BASE.');
if (tier?.includes(':') && testFiles(tier).length === 0)
  setUp.fail(`${given[0]} has no test file`, 'Name a piece from 1 to their number, as in --tier=all:2/5.');
if (tier in DURATIONS)
  console.log(`These tests take ${DURATIONS[tier]} on two processors, after the installation.`);
await setUp.prepare();

const script = async (name) => {
  if (!process.env.OA_TEST_BUILT) await succeed([launch([name, 'npm', ['run', '--silent', name]])]);
};
// PostgreSQL is fetched while the rest still compiles.
const built = script('build').then(clientsFirst);
if (tier === null) {
  await built;
  const [first, ...rest] = given;
  await succeed([
    first === '--run'
      ? step('job', rest[0], rest.slice(1))
      : step('tests', bin('mocha'), given, WITHOUT_AUTHORITIES),
  ]);
} else {
  // The workers run what the type check compiles.
  const checked = script('typecheck').then(() => tier === 'first' && script('lint'));
  await Promise.all([built, checked]);
  rmSync(TIMES, { force: true });
  // Not a directory of the run's own: in a longer path the sockets of branches would not fit.
  const memory = usesMemory() ? MEMORY : undefined;
  console.log(`== temporary directories in ${memory ?? tmpdir()}`);
  const hooks = ['test-workers', 'test-directories', 'skips'].flatMap((name) => [
    '--require',
    `./bin/${name}.js`,
  ]);
  const tests = step(
    'tests',
    bin('mocha'),
    [...WORKERS, ...PARALLEL, ...hooks, ...given.slice(1), ...inOrder(tier)],
    {
      ...WITHOUT_AUTHORITIES,
      OA_TEST_MEMORY: memory,
      // For test/helpers/cluster-template.ts. PostgreSQL's account passes through.
      OA_TEST_TEMPLATES: sharedDirectory(memory ?? tmpdir(), 'templates', 0o711),
      // No test gets the port of a server that another one has stopped. Some run as an ordinary user.
      AURORA_PORT_CLAIMS: sharedDirectory(memory ?? tmpdir(), 'ports', 0o1777),
      OA_TEST_TIMES: TIMES,
    },
  );
  await succeed([tests]);
}
