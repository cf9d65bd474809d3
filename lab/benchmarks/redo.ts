/**
 * npm run bench -- redo: the cost of replay compared with PostgreSQL's own recovery of the same WAL, on this
 * machine, in one run. WORKLOADS ("pgbench,bulk"), SCALE (50), TRANSACTIONS (200000), CLIENTS (8), BULK_ROWS
 * (1000000), BULK_AFTER (0.05: the share of rows loaded after the indexes exist), INDEXES (all kinds),
 * FULL_PAGE_WRITES ("off", as computes run), SAMPLES (2000; reads per chain length), ROUNDS (1; the quickest
 * of each counts). JSON=FILE or --json FILE writes the figures there; PROFILE=DIR keeps a CPU profile of each
 * ingest. Exits with status 1 when a goal is missed.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { NODE_FLAGS, STORAGE_ENVIRONMENT } from '../../src/cluster/daemons/daemon-process.js';
import { formatLsn } from '../../src/engine/lsn.js';
import { packageRoot } from '../../src/engine/package-root.js';
import type { LabBench } from '../servers/bench.js';
import { judge, listSetting, describeMachine, numberSetting, onBench, print, say } from './benchmark.js';
import type { ChainsResult, DecodeResult, EngineTask, IngestResult } from './redo-engine.js';
import { postgresReplay } from './redo-postgres.js';
import {
  chainTable,
  goals,
  materialisedSeconds,
  workloadTable,
  type WorkloadFigures,
} from './redo-report.js';
import {
  bulkWorkload,
  INDEX_KINDS,
  pgbenchWorkload,
  recordWal,
  type RecordedWal,
  type RedoParameters,
} from './redo-workload.js';

const parameters: RedoParameters = {
  scale: numberSetting('SCALE', 50),
  transactions: numberSetting('TRANSACTIONS', 200_000),
  clients: numberSetting('CLIENTS', 8),
  bulkRows: numberSetting('BULK_ROWS', 1_000_000),
  bulkAfter: numberSetting('BULK_AFTER', 0.05),
  indexes: listSetting('INDEXES', INDEX_KINDS.join(',')),
  fullPageWrites: process.env['FULL_PAGE_WRITES'] === 'on' ? 'on' : 'off',
};
const CHAIN_LENGTHS = [0, 1, 10, 100];
const samples = numberSetting('SAMPLES', 2000);
const rounds = numberSetting('ROUNDS', 1);
const profileDir = process.env['PROFILE'];
const { values: flags } = parseArgs({ options: { json: { type: 'string' } } });
const jsonFile = flags.json ?? process.env['JSON'];

/** Node.js's arguments for redo-engine.ts: with AURORA_COMPILED_DAEMONS=1 the build in dist/ is measured, as users run it. */
const ENGINE =
  process.env['AURORA_COMPILED_DAEMONS'] === '1'
    ? [path.join(packageRoot(), 'dist/lab/benchmarks/redo-engine.js')]
    : ['--import', import.meta.resolve('tsx'), path.join(import.meta.dirname, 'redo-engine.ts')];

/** Runs one task of redo-engine.ts in a process of its own. */
async function engine<T>(signal: AbortSignal, task: EngineTask): Promise<T> {
  const args = [...NODE_FLAGS.storage, ...ENGINE, JSON.stringify(task)];
  const child = spawn(process.execPath, args, {
    env: { ...STORAGE_ENVIRONMENT, ...process.env },
    stdio: ['ignore', 'pipe', 'inherit'],
    signal,
  });
  let out = '';
  child.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()));
  const [code] = (await once(child, 'close')) as [number | null];
  if (code !== 0) throw new Error(`the ${task.kind} process ended with status ${code}`);
  return JSON.parse(out) as T;
}

/** The quickest of ROUNDS runs. */
async function best<T>(measure: () => Promise<T>, seconds: (result: T) => number): Promise<T> {
  let quickest = await measure();
  for (let round = 1; round < rounds; round++) {
    const again = await measure();
    if (seconds(again) < seconds(quickest)) quickest = again;
  }
  return quickest;
}

async function measure(bench: LabBench, recorded: RecordedWal): Promise<WorkloadFigures> {
  const { signal } = bench;
  const { baseDir, walDir } = recorded;
  const nodeDir = path.join(await bench.folder(), 'node');
  const decode = await best(
    () => engine<DecodeResult>(signal, { kind: 'decode', baseDir, walDir, flushedLsn: recorded.flushedLsn }),
    (r) => r.seconds,
  );
  const { startLsn, endLsn } = decode;
  const span = { baseDir, walDir, nodeDir, startLsn, endLsn };
  say(`   decode: ${decode.seconds.toFixed(2)} s`);
  const profile = profileDir
    ? path.resolve(profileDir, `${recorded.name.split(',')[0]!.replace(' ', '-')}.cpuprofile`)
    : null;
  const ingest = await best(
    () => engine<IngestResult>(signal, { kind: 'ingest', ...span, profile }),
    (r) => r.seconds,
  );
  say(`   ingest: ${ingest.seconds.toFixed(2)} s; every page: ${ingest.readSeconds.toFixed(2)} s`);
  const chains = await engine<ChainsResult>(signal, {
    kind: 'chains',
    ...span,
    lengths: CHAIN_LENGTHS,
    samples,
  });
  const postgres = await postgresReplay(recorded);
  say(`   PostgreSQL: ${postgres.line}`);
  if (postgres.lastRecordLsn !== decode.lastRecordLsn)
    throw new Error(
      `PostgreSQL replayed up to the record at ${formatLsn(postgres.lastRecordLsn)}, we up to ${formatLsn(decode.lastRecordLsn)}`,
    );
  return {
    name: recorded.name,
    walBytes: endLsn - startLsn,
    decode,
    ingest,
    chains,
    postgres,
    ingestRatio: postgres.seconds / ingest.seconds,
    materialisedRatio: postgres.seconds / materialisedSeconds(ingest),
  };
}

const machine = describeMachine();
const workloads = { pgbench: pgbenchWorkload, bulk: bulkWorkload };
const all: WorkloadFigures[] = [];
for (const name of listSetting('WORKLOADS', 'pgbench,bulk') as (keyof typeof workloads)[]) {
  const workload = workloads[name](parameters);
  say(`-- ${workload.name}, full_page_writes ${parameters.fullPageWrites}`);
  all.push(await onBench(async (bench) => measure(bench, await recordWal(bench, workload, parameters))));
}

print(
  `Machine: ${machine} full_page_writes ${parameters.fullPageWrites}, best of ${rounds}.`,
  ...all.map(workloadTable),
  chainTable(all),
  judge(goals(all)),
);
if (jsonFile)
  await fs.writeFile(
    jsonFile,
    `${JSON.stringify({ machine, parameters, rounds, workloads: all }, null, 2)}\n`,
  );
