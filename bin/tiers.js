/**
 * The three tiers of tests, and the benchmarks. docs/DEVELOPING.md describes them, and
 * test/commands/tiers.test.ts fails for a file that none of them runs.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.dirname(import.meta.dirname);
const { previousRelease } = JSON.parse(readFileSync(path.join(ROOT, 'package.json'), 'utf8')).config;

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
  'e2e/branch-operations', // e2e/branches, e2e/killed-reset
  'e2e/chaos', // e2e/faults, e2e/failover-network
  'e2e/custom-rmgr', // compute/custom-rmgr
  'e2e/dead-entries', // e2e/changes-without-wal
  'e2e/disk-cache', // compute/pagein-cache, e2e/disk-is-a-cache
  'e2e/failover-blackout', // sim/failover, e2e/failover, e2e/faults
  'e2e/follow-checks', // e2e/follow
  'e2e/follow-logical-update', // e2e/follow-logical-sources, compute/logical-definitions
  'e2e/follow-recipes', // e2e/follow
  'e2e/garbage-collection', // storage/gc
  'e2e/history-from-backups', // commands/point-in-time-backups
  'e2e/hosts', // e2e/serve-record, e2e/failover-network
  'e2e/main-history', // e2e/restore-in-place, e2e/backup-chain
  'e2e/node-mishaps', // e2e/faults, e2e/scrub
  'e2e/point-in-time-lsn', // e2e/point-in-time-computes
  'e2e/previous-release', // cluster/stored, cluster/stored-upgraded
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
  'walk/walk', // e2e/restore-in-place, e2e/upgrade
].map((name) => `test/${name}.test.ts`);

/**
 * Each e2e/spread-* repeats one subject on a spread cluster, of which e2e/spread takes the main paths. The tests in
 * lab/long are the long forms of those in lab.
 */
const isLong = (file) => LONG.includes(file) || /^test\/(e2e\/spread-|lab\/long\/)/.test(file);

/**
 * A job is a `program` in TypeScript, a list of `tests` for mocha, or another `command`. `env` has defaults
 * for variables, and `args` come before the user's. With `needsSysbench`, the set-up offers to install it.
 */
const tests = (env, ...names) => ({ env, tests: names.map((name) => `test/${name}.ts`) });
const THOROUGH = { THOROUGH: '1' };

export const SOAKS = {
  answers: { program: 'test/answers/soak.ts' },
  backup: tests({ ...THOROUGH, MOMENTS: '50' }, 'backup/oracle.test'),
  borrowing: tests({}, 'borrowing/lenders.test', 'borrowing/soak'),
  cache: { program: 'test/soak/small-disk.ts' },
  crash: tests({ ...THOROUGH, ROUNDS: '20', LOAD_MS: '3000' }, 'e2e/disk-is-a-cache.test'),
  failover: tests(
    { ...THOROUGH, ROUNDS: '20' },
    'e2e/failover.test',
    'e2e/failover-network.test',
    'e2e/failover-blackout.test',
    'soak/subscription',
    'soak/publication',
  ),
  follow: { program: 'test/follow/soak.ts' },
  fuzz: tests(
    { SEED: 'random', FUZZ_SECONDS: '300', FUZZ_RUNS: '20000' },
    'engine/wal/fuzz.test',
    'engine/wal/fuzz-roundtrip.test',
  ),
  hostile: tests({ SEED: '1', HOSTILE_SECONDS: '300' }, 'e2e/hostile.test'),
  hour: { program: 'test/soak/hour.ts' },
  logical: { program: 'test/logical/soak.ts' },
  mishaps: { program: 'test/mishaps/soak.ts' },
  mixed: { program: 'test/chaos/soak.ts' },
  past: tests({ TEST_TIMEOUT_MS: '1200000', WORKLOADS: 'each' }, 'e2e/point-in-time-lsn.test'),
  policies: { env: { POLICIES: '1' }, program: 'test/answers/soak.ts' },
  pgbouncer: tests({}, 'soak/pgbouncer', 'e2e/serve-access.test'),
  replicas: tests(
    { ...THOROUGH, LOAD_MS: '3600000', RATE: '0', REPLICAS: '5' },
    'e2e/replicas-load.test',
    'e2e/replicas.test',
    'soak/replica-limits',
  ),
  serverless: tests(THOROUGH, 'e2e/serverless-load.test', 'e2e/serverless-limits.test'),
  sleep: { program: 'test/sleep/soak.ts' },
  states: { program: 'test/states/soak.ts' },
  times: tests(THOROUGH, 'e2e/point-in-time-times.test'),
  vacuum: tests({ LOAD_MIB: '300', LOAD_MS: '150000' }, 'e2e/garbage-collection.test'),
  walk: { program: 'test/walk/soak.ts' },
  warm: tests({ ROUNDS: '100' }, 'e2e/warm-crashes.test'),
};

const HEADLINE = { program: 'lab/benchmarks/headline/run.ts', needsSysbench: true };

/** The third tier. Each day has other seeds for the simulations. */
export const LONG_TIER = {
  thorough: { env: THOROUGH, tests: ['--tier=all'], needsSysbench: true },
  'postgres-17': tests(
    { PG_MAJOR: '17' },
    ...`backup/restore commands/export commands/inspect-verify e2e/branches e2e/failover e2e/follow
     e2e/point-in-time-computes e2e/publishing e2e/replicas e2e/serverless e2e/sql-surface e2e/warm-start
     follow/faults follow/foreign-wal sleep/sleep states/states storage/base-backup`
      .split(/\s+/)
      .map((name) => `${name}.test`),
  ),
  'redo-17': { env: { PG_MAJOR: '17' }, program: 'test/verify/redo.ts' },
  install: { program: 'test/install/versions.ts' },
  audit: { command: ['npm', 'audit', '--include=dev', '--audit-level=moderate'] },
  sim: {
    program: 'test/sim/main.ts',
    args: ['--seeds', '5000', '--seed', String(Math.floor(Date.now() / 86_400_000) * 5000)],
  },
  redo: { program: 'test/verify/redo.ts' },
  'wal-coverage': { program: 'test/verify/coverage.ts' },
  bench: { ...HEADLINE, args: ['--check'] },
  chaos: { program: 'test/chaos/run.ts' },
  'chaos-spread': { program: 'test/chaos/run.ts', args: ['--spread'] },
  hosts: { program: 'test/hosts/run.ts' },
  rolling: { program: 'test/hosts/rolling.ts' },
  forming: tests({ KILLS: '50' }, 'e2e/serve-kills.test'),
  'rolling-update': { env: { EARLIER: previousRelease.commit }, program: 'test/hosts/rolling.ts' },
  regions: { program: 'test/hosts/regions.ts' },
  'logical-versions': {
    program: 'test/logical/versions.ts',
    args: [
      ...['', '-rights', '-sources', '-tables'].map((part) => `test/e2e/follow-logical${part}.test.ts`),
      'test/psql/older-server.test.ts',
    ],
  },
  'logical-applications': { program: 'test/logical/applications/run.ts' },
  neon: { program: 'test/api/neon.ts' },
  jobs: { program: 'test/api/jobs.ts' },
  tools: { program: 'test/gateway/tools.ts' },
  'image-packages': { program: 'test/deploy/image-packages.ts' },
  fabric: { command: ['test/fabric/run.sh'] },
  arm64: { command: ['test/arm64/run.sh'] },
  ...Object.fromEntries(
    ['systemd', 'containers', 'kubernetes', 'alerts'].map((part) => [
      part,
      { program: 'test/deploy/run.ts', args: [part] },
    ]),
  ),
  ...Object.fromEntries(Object.entries(SOAKS).map(([name, job]) => [`soak-${name}`, job])),
};

/** What each piece changes in a part that would outlast a job of the nightly workflow. Together they do all of its work. */
const PIECES = {
  thorough: (piece, count) => ({ tests: [`--tier=all:${piece}/${count}`] }),
  'soak-sleep': (piece, count) => ({ env: { CYCLES: String(10_000 / count), SEED: String(piece) } }),
};
const PIECE_COUNT = 5;

/** The long tier as the nightly workflow runs it: thorough-1 to thorough-5 in the place of thorough. */
export const NIGHTLY = Object.fromEntries(
  Object.entries(LONG_TIER).flatMap(([name, job]) =>
    name in PIECES
      ? Array.from({ length: PIECE_COUNT }, (_, index) => [
          `${name}-${index + 1}`,
          { ...job, ...PIECES[name](index + 1, PIECE_COUNT) },
        ])
      : [[name, job]],
  ),
);

export const BENCHMARKS = {
  headline: HEADLINE,
  large: { program: 'lab/benchmarks/headline/large.ts' },
  ...Object.fromEntries(
    `bandwidth beside borrowing branch branch-cost cache cold-read cold-start far follow idle logical migrations pages pool redo releases replicas restore scale serverless size sleep startup steady throughput tracing upgrade`
      .split(' ')
      .map((name) => [
        name,
        {
          program: `lab/benchmarks/${name}.ts`,
          needsSysbench: ['pool', 'releases', 'steady'].includes(name),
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

/** A unit test needs no build and no PostgreSQL, which only a process can reach. Simulations take too long to count. */
function isUnit(file) {
  if (file.startsWith('test/sim/')) return false;
  const reached = new Set([path.join(ROOT, file)]);
  for (const one of reached) if (path.isAbsolute(one)) for (const next of importsOf(one)) reached.add(next);
  return !reached.has('node:child_process');
}

const isFirst = (file) => !isLong(file) && (CORE.includes(file) || isUnit(file));
const SELECTIONS = {
  unit: isUnit,
  first: isFirst,
  second: (file) => !isLong(file) && !isFirst(file),
  all: () => true,
};

/** Lists the test files of a selection, from the package's root. "all:2/5" is every fifth file, beginning with the second. */
export function testFiles(selection) {
  const [name, piece = 1, count = 1] = selection.split(/[:/]/);
  return readdirSync(path.join(ROOT, 'test'), { recursive: true })
    .filter((file) => file.endsWith('.test.ts'))
    .map((file) => `test/${file}`)
    .filter(SELECTIONS[name])
    .sort()
    .filter((_, index) => index % count === piece - 1);
}

/** The test files that this one names, and which must therefore exist. */
export const NAMED_FILES = [...CORE, ...LONG];
