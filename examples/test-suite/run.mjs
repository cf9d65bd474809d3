// Runs a suite in which each test file has its own copy of a seeded database: node examples/test-suite/run.mjs
// The database is seeded once, in a temporary cluster. Each file then gets a branch of it (database.mjs).
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createCluster } from 'openaurora';
import pg from 'pg';

// ^C also reaches the tests. This process outlives them, to remove the cluster.
process.on('SIGINT', () => {});

const cluster = await createCluster({ storageNodes: 1 });
try {
  const client = new pg.Client(cluster.url());
  await client.connect();
  await client.query(`
    create table item (id int primary key, price int not null);
    insert into item select i, 10 from generate_series(1, 1000) i`);
  await client.end();

  const tests = spawn(process.execPath, ['--test', 'delete.test.mjs', 'update.test.mjs'], {
    cwd: import.meta.dirname,
    env: { ...process.env, TEST_CLUSTER: cluster.directory },
    stdio: 'inherit',
  });
  const [status] = await once(tests, 'exit');
  process.exitCode = status ?? 1;
} finally {
  await cluster.close();
}
