/**
 * A branch, or a main that may sleep, starts with one I/O worker in place of the many that our postgresql.conf asks for:
 * most never read enough to use them, and each is a process. The line that says so is in the file only while PostgreSQL
 * starts, so any reload brings the others, and the daemon asks for one when the first worker is busy.
 */
import { promises as fs, statSync } from 'node:fs';
import path from 'node:path';
import { readIfThere } from '../../base/absent-files.js';
import type { Pace } from '../../base/time/pace.js';
import { namedFiles, type NamedFiles } from '../files/named-files.js';
import { CONFIG_FILES } from '../files/volume-files.js';
import { childrenOf, titleOf } from '../../postgres/children.js';
import type { PostgresProcess } from '../../postgres/process.js';

type Settings = Readonly<Record<string, string>>;

const NAME = 'io_workers';
const FILE = 'postgresql.conf';
/** The value in templates/postgresql.conf. Any other is the user's choice. */
const USUAL = '16';
const WORKER = /^postgres: (.*: )?io worker /s;
/** A worker sleeps about once for each read, and the first sessions need a few dozen. */
const BUSY_SLEEPS = 200;
const CHECK_MS = 500;
const IDLE_CHECK_MS = 30_000;

/** `values`: those of the files. `given`: the command line. */
export function hasUsualWorkers(values: NamedFiles['values'], given: Settings): boolean {
  const placed = values.get(NAME);
  return !(NAME in given) && placed?.value === USUAL && placed.where.startsWith(`${FILE},`);
}

export interface FewWorkers {
  readonly dataDir: string;
  readonly given: Settings;
  readonly pace: Pace;
  readonly onError: (err: unknown) => void;
}

/** Throws as `start`. */
export async function startWithOneWorker(
  options: FewWorkers,
  start: () => Promise<PostgresProcess>,
): Promise<PostgresProcess> {
  const file = path.join(options.dataDir, FILE);
  const { size } = await fs.stat(file);
  let postgres: PostgresProcess | undefined;
  try {
    try {
      await fs.appendFile(file, `\n${NAME} = 1\n`);
      postgres = await start();
    } finally {
      await fs.truncate(file, size);
    }
    addWorkersWhenBusy(postgres, options, (await fs.stat(file)).ctimeMs);
    return postgres;
  } catch (err) {
    await postgres?.kill();
    throw err;
  }
}

/** `startedMs`: the time of the start, by the clock of the file system. */
function addWorkersWhenBusy(postgres: PostgresProcess, options: FewWorkers, startedMs: number): void {
  const { dataDir, given, pace, onError } = options;
  let worker: number | undefined;
  let isDone = false;
  const check = async (): Promise<void> => {
    worker ??= await workerOf(postgres.pid);
    if (worker === undefined || sleepsOf(worker) < BUSY_SLEEPS || isDone) return;
    end();
    // Changed settings take effect at the user's own reload, and no sooner.
    const { looked } = await namedFiles(dataDir, given);
    const changedMs = (name: string): number =>
      statSync(path.join(dataDir, name), { throwIfNoEntry: false })?.ctimeMs ?? 0;
    if ([...CONFIG_FILES, ...looked].every((name) => changedMs(name) <= startedMs)) postgres.signal('SIGHUP');
  };
  const cancel = pace.every(CHECK_MS, IDLE_CHECK_MS, () => void check().catch(onError));
  const end = (): void => {
    isDone = true;
    cancel();
  };
  void postgres.exited.then(end);
}

async function workerOf(postmaster: number): Promise<number | undefined> {
  for (const pid of await childrenOf(postmaster)) if (WORKER.test(await titleOf(pid))) return pid;
  return undefined;
}

/** Infinity where the kernel does not count them. */
function sleepsOf(pid: number): number {
  const status = readIfThere(`/proc/${pid}/status`) ?? '';
  return Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(status)?.[1] ?? Infinity);
}
