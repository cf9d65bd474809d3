/** pg-boss or Graphile Worker, which migrates its schema while jobs are added and done. See run.ts. */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';

const require = createRequire(`${process.cwd()}/`);
const { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: database } = process.env;

/** Each returns a way to write, and its migrations. */
const APPLICATIONS = {
  async 'pg-boss'() {
    const start = (name) =>
      new (require(name))({ host, port, user, database, schedule: false, supervise: false }).start();
    let boss = await start('boss-old');
    const queues = [];
    const createQueues = async () => {
      for (let i = 0; i < 4; i++) {
        const name = `queue${queues.length}`;
        await boss.createQueue(name);
        queues.push(name);
        await sleep(700);
      }
    };
    await createQueues();
    return {
      async write(n) {
        const name = queues.at(-1 - (n % 2));
        await boss.send(name, { n });
        for (const { id } of n % 3 === 0 ? await boss.fetch(name) : []) await boss.complete(name, id);
      },
      stages: [createQueues, async () => (boss = await start('boss-new')), createQueues],
    };
  },
  async 'graphile-worker'() {
    const pgPool = new (require('pg').Pool)();
    const migrate = (name) => () => {
      const { Logger, runMigrations } = require(name);
      return runMigrations({ pgPool, logger: new Logger(() => () => undefined) });
    };
    await migrate('worker-13')();
    return {
      async write(n) {
        await pgPool.query(`select from graphile_worker.add_job('mail', $1::json, job_key => $2)`, [
          { n },
          `key${n - (n % 2)}`,
        ]);
        if (n % 5 === 0) await pgPool.query('select from graphile_worker.remove_job($1)', [`key${n - 10}`]);
      },
      stages: [migrate('worker-15'), migrate('worker-16')],
    };
  },
};

/** The application's writes can deadlock with its own migration. The follower waits for no lock of a writer's kind. */
const isOwnDeadlock = ({ code, detail }) =>
  code === '40P01' && detail.split('\n').length === 2 && /RowExclusiveLock|RowShareLock/.test(detail);

async function say(word) {
  console.log(word);
  await once(process.stdin, 'data');
}

const { write, stages } = await APPLICATIONS[process.argv[2]]();
await say('installed');
let count = 0;
for (const migrate of stages) {
  const state = { isMigrating: true, isPaused: false };
  const keepWriting = async () => {
    for (; !state.isPaused; await sleep(30)) {
      const { isMigrating } = state;
      // A statement that has waited for a migration may find its table or function gone, also without a follower.
      await write(count++).catch((err) => {
        if (!isMigrating || !(isOwnDeadlock(err) || /^(42|XX|0A)/.test(err.code))) throw err;
      });
    }
  };
  const writing = keepWriting();
  await migrate().catch((err) => (isOwnDeadlock(err) ? migrate() : Promise.reject(err)));
  state.isMigrating = false;
  await say('migrated');
  state.isPaused = true;
  await writing;
  await say('paused');
}
process.exit(0);
