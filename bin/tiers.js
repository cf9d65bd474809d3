/**
 * The three tiers of tests, and the benchmarks. docs/DEVELOPING.md describes them, and
 * test/commands/tiers.test.ts fails for a file that none of them runs.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.dirname(import.meta.dirname);

/** With the unit tests, these are the first tier: the main job and its guarantees. */
const CORE = [
  'sim/lifecycle',
  'sim/quorum',
  'engine/redo/replay',
  'e2e/branches',
  'e2e/changes-without-wal',
  'e2e/failover',
  'e2e/faults',
  'e2e/spread',
  'backup/restore',
  'cluster/stored',
  'psql/transcript',
].map((name) => `test/${name}.test.ts`);

/** Short forms of soaks, and long variants. The tests named beside each take the same path in an earlier tier. */
const LONG = [
  'borrowing/lenders', // borrowing/reads, e2e/borrowing
  'dev/extensions', // dev/model, e2e/sql-surface
  'dev/undo', // dev/model, dev/dev
  'e2e/branch-operations', // e2e/branches, e2e/killed-reset
  'e2e/chaos', // e2e/faults, e2e/failover-network
  'e2e/custom-rmgr', // compute/custom-rmgr
  'e2e/database-copies', // e2e/create-database, engine/pages/copies-model
  'e2e/dead-entries', // e2e/changes-without-wal
  'e2e/disk-cache', // compute/pagein-cache, e2e/disk-is-a-cache
  'e2e/failover-blackout', // sim/failover, e2e/failover, e2e/faults
  'e2e/follow-checks', // e2e/follow
  'e2e/follow-logical-tables', // e2e/follow-logical, e2e/follow-logical-rights
  'e2e/follow-logical-update', // e2e/follow-logical-sources, compute/logical-definitions
  'e2e/follow-recipes', // e2e/follow
  'e2e/garbage-collection', // storage/gc
  'e2e/history-from-backups', // commands/point-in-time-backups
  'e2e/hosts', // e2e/serve-record, e2e/failover-network
  'e2e/main-history', // e2e/restore-in-place, e2e/backup-chain
  'e2e/node-mishaps', // e2e/faults, e2e/scrub
  'e2e/point-in-time-lsn', // e2e/point-in-time-computes
  'e2e/rebuild', // storage/rebuild, e2e/membership
  'e2e/replicas-load', // e2e/replicas
  'e2e/serve-certificates', // e2e/security, e2e/serve
  'e2e/serve-hosts', // e2e/serve-record, serve/decide, sim/forming
  'e2e/serve-kills', // e2e/serve, sim/forming
  'e2e/serve-stops', // e2e/serve, e2e/switchover
  'e2e/serverless-limits', // e2e/serverless
  'e2e/serverless-load', // e2e/serverless
  'e2e/small-disk', // storage/history-trimmer, cluster/spare-space, e2e/disk-full
  'e2e/timelines', // e2e/copies
  'e2e/two-hosts', // e2e/serve-record, cluster/document, sim/register
  'e2e/upgrade-keeps', // e2e/upgrade
  'e2e/upgrade-mishaps', // e2e/upgrade

  'engine/pages/gc-recorded', // engine/pages/gc, storage/gc
  'engine/pages/holdings-model', // engine/pages/holdings, engine/pages/share-model
  'engine/pages/replayed-log', // engine/redo/replay
  'engine/redo/gin-deep', // engine/redo/gin, engine/redo/gin-pages
  'install/install', // install/set-up, and the part "install" in .ci/run
  'psql/older-server', // psql/transcript
  'states/states', // e2e/failover, e2e/stop-start
  'storage/database-copy', // engine/pages/database-copy, e2e/create-database
  'storage/failed-writes', // backup/failed-writes, e2e/disk-full
  'storage/moves', // e2e/spread, sim/placement
  'unlogged/segments', // unlogged/unlogged
  'walk/walk', // e2e/restore-in-place, e2e/upgrade
].map((name) => `test/${name}.test.ts`);

/**
 * Each e2e/spread-* repeats one subject on a spread cluster, of which e2e/spread takes the main paths. The tests in
 * lab/long are the long forms of those in lab.
 */
const isLong = (file) => LONG.includes(file) || /^test\/(e2e\/spread-|lab\/long\/)/.test(file);

/** The tests of the main features. */
const ON_POSTGRES_17 =
  `backup/restore commands/export commands/inspect-verify e2e/branches e2e/failover e2e/follow
  e2e/point-in-time-computes e2e/publishing e2e/replicas e2e/serverless e2e/sql-surface e2e/warm-start
  follow/faults follow/foreign-wal sleep/sleep states/states storage/base-backup`
    .split(/\s+/)
    .map((name) => `test/${name}.test.ts`);

const ON_POSTGRES_19 = [
  ...ON_POSTGRES_17,
  ...['compute/pagein-layouts', 'e2e/postgres-19', 'e2e/upgrade'].map((name) => `test/${name}.test.ts`),
];

/**
 * A job is a `program` in TypeScript, a list of `tests` for mocha, a `selection` of test files that run in parallel, or another
 * `command`. `env` has defaults for variables, and `args` come before the user's. With `needsSysbench`, the set-up offers to
 * install it.
 */
const THOROUGH = { THOROUGH: '1' };
const tests = (names, env = {}) => ({
  env: { ...THOROUGH, ...env },
  tests: names.split(/\s+/).map((name) => `test/${name}.ts`),
});
const program = (name, more = {}) => ({ program: `test/${name}.ts`, ...more });

/** Jobs that take a time and a seed (test/soak/budget.ts). `minutes` is the default of `npm run soak`. */
export const SOAKS = {
  answers: { minutes: 60, ...program('answers/soak') },
  backup: { minutes: 10, ...tests('backup/oracle.test') },
  borrowing: { minutes: 10, tests: ['test/borrowing/soak.ts'] },
  cache: { minutes: 12, ...program('soak/small-disk') },
  chaos: { minutes: 30, ...program('chaos/run') },
  'chaos-spread': { minutes: 30, ...program('chaos/run', { args: ['--spread'] }) },
  crash: { minutes: 10, ...tests('e2e/disk-is-a-cache.test') },
  'failed-writes': { minutes: 20, ...tests('storage/failed-writes.test backup/failed-writes.test') },
  failover: { minutes: 15, ...tests('e2e/failover.test soak/subscription soak/publication') },
  follow: { minutes: 60, ...program('follow/soak') },
  forming: { minutes: 10, ...tests('e2e/serve-kills.test') },
  fuzz: { minutes: 5, ...tests('engine/wal/fuzz.test engine/wal/fuzz-roundtrip.test') },
  hostile: { minutes: 10, ...tests('e2e/hostile.test') },
  hosts: { minutes: 10, ...program('hosts/run') },
  hour: { minutes: 60, ...program('soak/hour') },
  logical: { minutes: 6, ...program('logical/soak') },
  mishaps: { minutes: 20, ...program('mishaps/soak') },
  mixed: { minutes: 30, ...program('chaos/soak') },
  past: { minutes: 60, ...tests('e2e/point-in-time-lsn.test') },
  policies: { minutes: 60, ...program('answers/soak', { env: { POLICIES: '1' } }) },
  replicas: {
    minutes: 60,
    ...tests('e2e/replicas-load.test e2e/replicas.test soak/replica-limits', { RATE: '0', REPLICAS: '5' }),
  },
  sim: { minutes: 10, ...program('sim/main') },
  sleep: { minutes: 60, ...program('sleep/soak') },
  states: { minutes: 60, ...program('states/soak') },
  vacuum: { minutes: 5, ...tests('e2e/garbage-collection.test') },
  walk: { minutes: 60, ...program('walk/soak') },
  warm: { minutes: 15, ...tests('e2e/warm-crashes.test') },
};

const HEADLINE = { program: 'bench/headline/run.ts', needsSysbench: true };

/** All that `npm run test:long -- NAME` can run alone. */
export const JOBS = {
  thorough: { env: THOROUGH, selection: 'thorough' },
  'long-files': { selection: 'long', needsSysbench: true },
  'long-thorough': { env: THOROUGH, selection: 'long', needsSysbench: true },
  'spread-files': { env: THOROUGH, selection: 'spread' },
  'postgres-17': { env: { PG_MAJOR: '17' }, selection: 'postgres-17' },
  'postgres-19': { env: { PG_MAJOR: '19' }, selection: 'postgres-19' },
  repeat: { selection: 'first' },
  coverage: { command: ['node', 'bin/coverage.js'] },
  unchanged: { env: THOROUGH, selection: 'unchanged', needsSysbench: true },
  'every-write': tests('storage/failed-writes.test backup/failed-writes.test'),
  rolling: program('hosts/rolling'),
  redo: program('verify/redo'),
  'redo-17': program('verify/redo', { env: { PG_MAJOR: '17' } }),
  'redo-19': program('verify/redo', { env: { PG_MAJOR: '19' } }),
  'record-19': program('engine/pages/stored-wal/record', { env: { PG_MAJOR: '19' } }),
  'wal-coverage': program('verify/coverage'),
  chaos: program('chaos/run'),
  'chaos-spread': program('chaos/run', { args: ['--spread'] }),
  hosts: program('hosts/run'),
  regions: program('hosts/regions'),
  jobs: program('api/jobs'),
  bench: { ...HEADLINE, args: ['--check'] },
  install: program('install/versions'),
  package: tests('install/install.test'),
  audit: { command: ['npm', 'audit', '--include=dev', '--audit-level=moderate'] },
  'logical-versions': program('logical/versions', {
    args: [
      ...['', '-rights', '-sources', '-tables'].map((part) => `test/e2e/follow-logical${part}.test.ts`),
      'test/psql/older-server.test.ts',
    ],
  }),
  // It builds an old release, which needs the network and a C++ compiler.
  'logical-update': tests('e2e/follow-logical-update.test'),
  'logical-sources': { ...SOAKS.logical, env: { SOURCES: '14:rds,15:supabase,16:cloud-sql' } },
  'logical-applications': program('logical/applications/run'),
  neon: program('api/neon'),
  tools: program('gateway/tools'),
  pgbouncer: { tests: ['test/soak/pgbouncer.ts', 'test/e2e/serve-access.test.ts'] },
  'image-packages': program('deploy/image-packages'),
  fabric: { command: ['test/fabric/run.sh'] },
  arm64: { command: ['test/arm64/run.sh'] },
  ...Object.fromEntries(
    ['systemd', 'containers', 'kubernetes', 'alerts'].map((name) => [
      name,
      program('deploy/run', { args: [name] }),
    ]),
  ),
  ...Object.fromEntries(Object.entries(SOAKS).map(([name, job]) => [`soak-${name}`, job])),
};

/**
 * A part of the long tier is a list of steps. A step has one job, or several that take turns by night. Its budget, in
 * minutes on two processors, is a soak's own time plus the `fixed` time of all else: starts, other cases and final checks.
 */
const step = (names, fixed) => ({ jobs: names.split('|'), fixed });
/** A selection that is too long for one night: its two halves take turns. */
const half = (name, fixed) => ({ ...step(name, fixed), isHalf: true });
const soak = (names, minutes, fixed) => ({
  jobs: names.split('|').map((name) => `soak-${name}`),
  fixed,
  soak: minutes,
});

/** What runs each night, in four hours. */
export const NIGHTLY = {
  thorough: [half('thorough', 45)],
  'long-files': [half('long-files', 40)],
  'spread-files': [step('spread-files', 10)],
  'postgres-17': [step('postgres-17', 6)],
  // A test that fails by chance shows here, on code that CI has passed.
  repeat: [step('repeat', 5)],
  coverage: [step('coverage', 10)],
  rolling: [step('rolling', 3)],
  replay: [step('redo|redo-17', 4), step('wal-coverage', 5)],
  simulations: [soak('sim', 2, 0.5), soak('fuzz', 1, 0.5), soak('failed-writes', 2, 2)],
  faults: [soak('chaos|chaos-spread', 5, 1), soak('mishaps', 3, 1), soak('hostile', 1, 0.5)],
  'several-hosts': [soak('hosts', 3, 1), soak('forming', 1.5, 0.5), step('regions|jobs', 4)],
  walks: [soak('walk', 4, 1), soak('states', 2, 0.5), soak('answers|policies', 3, 1)],
  crashes: [soak('failover', 2, 2), soak('crash', 1, 0.5), soak('warm', 2, 1)],
  history: [soak('past', 2, 1), soak('backup', 1, 0.5), soak('vacuum', 2, 1)],
  following: [soak('follow', 3, 0.5), soak('logical', 3, 1.5)],
  branches: [soak('borrowing', 2, 0.5), soak('sleep', 2, 0.5)],
  // `mixed` allows less growth from 20 minutes on.
  load: [soak('replicas', 2, 3), soak('cache', 2, 2), soak('mixed|hour', 20, 3)],
  bench: [step('bench', 10)],
};

/**
 * What runs besides before a release: other platforms, the network, third-party clients, the oldest releases, and the
 * whole of what the nights take samples of. These parts have no budget.
 */
export const BEFORE_RELEASE = Object.fromEntries(
  `install package audit logical-versions logical-update logical-sources logical-applications neon
   tools pgbouncer image-packages fabric arm64 systemd containers kubernetes alerts
   unchanged long-thorough every-write chaos chaos-spread hosts postgres-19 redo-19 record-19`
    .split(/\s+/)
    .map((name) => [name, [{ jobs: [name] }]]),
);

/** Nights count from 1970, and their seeds are far apart, because soaks go on with the following ones. */
export const tonight = () => Math.floor(Date.now() / 86_400_000);
export const seedOf = (night) => createHash('sha256').update(String(night)).digest().readUInt32BE() % 1e8;

/**
 * Lists what these parts run in one night, with each soak's `minutes` and each step's `budget`. A piece has every so
 * many of the steps, and of each selection's files.
 */
export function stepsOf(parts, { night, scale = 1, piece = 1, pieces = 1 }) {
  let turn = 0;
  return Object.entries(parts).flatMap(([part, steps]) =>
    steps.flatMap(({ jobs, fixed = 0, soak, isHalf }) => {
      const name = jobs[night % jobs.length];
      const whole = JOBS[name];
      const job = isHalf ? { ...whole, selection: `${whole.selection}:${(night % 2) + 1}/2` } : whole;
      if (job.selection && pieces > 1) {
        const selection = `${job.selection}:${piece}/${pieces}`;
        return testFiles(selection).length > 0
          ? { part, name, job: { ...job, selection }, isHalf, budget: fixed / pieces }
          : [];
      }
      if (turn++ % pieces !== piece - 1) return [];
      const minutes = job.minutes && Number(((soak ?? job.minutes) * scale).toPrecision(3));
      return { part, name, job, isHalf, minutes, budget: fixed && fixed + (minutes ?? 0) };
    }),
  );
}

export const BENCHMARKS = {
  headline: HEADLINE,
  large: { program: 'bench/headline/large.ts' },
  everyday: { program: 'bench/everyday/run.ts' },
  ...Object.fromEntries(
    `beside borrowing cold-read commits follow logical pages pool releases restore scale serverless size steady tracing upgrade`
      .split(' ')
      .map((name) => [
        name,
        {
          program: `bench/${name}.ts`,
          needsSysbench: ['commits', 'pool', 'releases', 'steady'].includes(name),
        },
      ]),
  ),
};

/** Static imports and re-exports, except those of types, and dynamic imports. */
const IMPORT = /^(?:import|export) (?!type )(?:[^;'=]*? from )?'([^']+)'|\bimport\('([^']+)'\)/gm;
const imports = new Map();

/** Lists the packages, and the paths of the files, that a file imports. */
function importsOf(file) {
  if (!imports.has(file)) {
    const names = [...readFileSync(file, 'utf8').matchAll(IMPORT)].map((match) => match[1] ?? match[2]);
    const source = (name) =>
      ['.ts', '.tsx', '.js']
        .map((ending) => path.resolve(file, '..', name).replace(/\.js$/, ending))
        .find(existsSync);
    imports.set(
      file,
      names.map((name) => (name.startsWith('.') && source(name)) || name),
    );
  }
  return imports.get(file);
}

/** Lists a test file, and all that it imports, directly or not. */
function reachedFrom(file) {
  const reached = new Set([path.join(ROOT, file)]);
  for (const one of reached) if (path.isAbsolute(one)) for (const next of importsOf(one)) reached.add(next);
  return [...reached];
}

/** A unit test needs no build and no PostgreSQL, which only a process can reach. Simulations take too long to count. */
const isUnit = (file) => !file.startsWith('test/sim/') && !reachedFrom(file).includes('node:child_process');

/** THOROUGH gives the file more to do. Two helpers do not count, because they change nearly every cluster a little. */
const hasThoroughForm = (file) =>
  reachedFrom(file).some(
    (one) =>
      one.startsWith(path.join(ROOT, 'test/')) &&
      !/helpers\/(small-catalog|bank|thorough)\.ts$/.test(one) &&
      /\bTHOROUGH\b|\/thorough\.js'/.test(readFileSync(one, 'utf8')),
  );

/** Whether a job of these parts runs the file by name, with THOROUGH or as a soak. No selection need repeat it. */
const isNamedIn = (parts, file) =>
  Object.values(parts)
    .flatMap((steps) => steps.flatMap(({ jobs }) => jobs.map((name) => JOBS[name])))
    .some((job) => job.tests?.includes(file));

let changed;

/** Whether the file, or one that it imports, differs from the commit BASE, by default HEAD. */
function isChanged(file) {
  const git = (...args) => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).split('\0');
  changed ??= new Set([
    ...git('diff', '-z', '--name-only', process.env.BASE ?? 'HEAD', '--'),
    ...git('ls-files', '-z', '--others', '--exclude-standard'),
  ]);
  return reachedFrom(file).some((one) => changed.has(path.relative(ROOT, one)));
}

const isFirst = (file) => !isLong(file) && (CORE.includes(file) || isUnit(file));
const isLeft = (file) => !isNamedIn(NIGHTLY, file) && !(isLong(file) && isNamedIn(BEFORE_RELEASE, file));
const isSpread = (file) => file.startsWith('test/e2e/spread-');
const SELECTIONS = {
  unit: isUnit,
  first: isFirst,
  second: (file) => !isLong(file) && !isFirst(file),
  thorough: (file) => !isLong(file) && isLeft(file) && hasThoroughForm(file),
  long: (file) => isLong(file) && isLeft(file) && !isSpread(file),
  spread: (file) => isSpread(file) && isLeft(file),
  'postgres-17': (file) => ON_POSTGRES_17.includes(file),
  'postgres-19': (file) => ON_POSTGRES_19.includes(file),
  unchanged: (file) => !isLong(file) && isLeft(file) && !hasThoroughForm(file),
  core: (file) => isFirst(file) || (!isLong(file) && /^test\/(engine|storage|compute|net)\//.test(file)),
  changed: (file) => !isLong(file) && isChanged(file),
  all: () => true,
};
export const SELECTION_NAMES = Object.keys(SELECTIONS);

/**
 * Lists the test files of a selection, from the package's root. "all:2/5" is every fifth file, beginning with the second,
 * and "all:2/5:1/2" is half of those.
 */
export function testFiles(selection) {
  const [name, ...pieces] = selection.split(':');
  const files = readdirSync(path.join(ROOT, 'test'), { recursive: true })
    .filter((file) => file.endsWith('.test.ts'))
    .map((file) => `test/${file}`)
    .filter(SELECTIONS[name])
    .sort();
  return pieces
    .map((text) => text.split('/'))
    .reduce((left, [piece, count = 1]) => left.filter((_, index) => index % count === piece - 1), files);
}

/** The test files that this one names, and which must therefore exist. */
export const NAMED_FILES = [...CORE, ...LONG, ...ON_POSTGRES_19];
