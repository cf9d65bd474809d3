/**
 * Mocha's pool of workers for npm test, in the place of its own, which gives the next file to any worker. Each test file
 * runs as in any parallel run; this decides only in which process.
 *
 * - Node.js starts a process by fork, which costs 10 ms for each 100 MiB of buffers and RocksDB that a worker has ever
 *   kept. So a worker that has grown is replaced before a file that starts many processes.
 * - One worker more takes only files that compute and never wait: it uses the time in which the others wait. It has
 *   a session of its own, as each daemon has: Linux shares processors out by session, and the commands of other tests
 *   would get half of their share.
 *
 * Root hooks append the seconds of each file, and its worker's memory outside of V8's heap, to the file that
 * OA_TEST_TIMES names.
 */
import { appendFileSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { performance } from 'node:perf_hooks';
import { BufferedWorkerPool } from 'mocha/lib/nodejs/buffered-worker-pool.cjs';

const STARTS_PROCESSES =
  /^test\/(install|e2e|sleep|commands|psql|cluster|backup|lab|library|storage|compute)\//;
const COMPUTES = /^test\/(engine|sim|verify)\//;
/** A new worker costs a second, as do 30 forks with this much. */
const GROWN_MIB = 300;

const { OA_TEST_TIMES: times } = process.env;

/** Returns the MiB that the worker had after this file; 0 for a file without tests. */
function memoryAfter(file) {
  const lines = readFileSync(times, { encoding: 'utf8', flag: 'a+' }).split('\n');
  const [, , mib] = lines.map((line) => line.split(' ')).find(([, name]) => name === file) ?? [];
  return Number(mib ?? 0);
}

class Workers {
  #waiting = [];
  #slots;

  constructor(count) {
    const slot = (takes, detached) => ({ takes, detached, pool: null, isBusy: false, mib: 0 });
    this.#slots = [slot(COMPUTES, true), ...Array.from({ length: count }, () => slot(/./, false))];
  }

  run(file, options) {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ file, name: path.relative('.', file), options, resolve, reject });
      for (const slot of this.#slots) if (!slot.isBusy) void this.#work(slot);
    });
  }

  async #work(slot) {
    slot.isBusy = true;
    for (;;) {
      const next = this.#waiting.findIndex(({ name }) => slot.takes.test(name));
      if (next < 0) break;
      const [task] = this.#waiting.splice(next, 1);
      await this.#runIn(slot, task).then(task.resolve, task.reject);
    }
    slot.isBusy = false;
  }

  async #runIn(slot, { file, name, options }) {
    const grown = slot.mib > GROWN_MIB && STARTS_PROCESSES.test(name) ? slot.pool : null;
    const forkOpts = { execArgv: process.execArgv, detached: slot.detached };
    if (grown || !slot.pool) slot.pool = new BufferedWorkerPool({ maxWorkers: 1, forkOpts });
    const [result] = await Promise.all([slot.pool.run(file, options), grown?.terminate()]);
    slot.mib = memoryAfter(name);
    return result;
  }

  async terminate(force) {
    for (const { reject } of this.#waiting.splice(0)) reject(new Error('the run has ended'));
    await Promise.all(this.#slots.map(({ pool }) => pool?.terminate(force)));
  }

  stats() {
    return { pendingTasks: this.#waiting.length };
  }
}

BufferedWorkerPool.create = ({ maxWorkers }) => new Workers(maxWorkers);

let begun = 0;

export const mochaHooks = {
  beforeAll() {
    begun = performance.now();
  },
  afterAll() {
    const seconds = ((performance.now() - begun) / 1000).toFixed(1);
    const file = path.relative('.', this.test.parent.suites[0]?.file ?? '');
    const { rss, heapTotal } = process.memoryUsage();
    appendFileSync(times, `${seconds} ${file} ${Math.round((rss - heapTotal) / 1024 ** 2)} MiB\n`);
  },
};
