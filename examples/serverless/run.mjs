// Tests an application for Neon's driver and Drizzle, with a branch for each test file:
//   npm install @neondatabase/serverless drizzle-orm; node examples/serverless/run.mjs
// Main is migrated once, in a temporary cluster. SQL_PORT and GATEWAY_PORTS choose other ports.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { neon, neonConfig } from '@neondatabase/serverless';
import { drizzle } from 'drizzle-orm/neon-http';
import { migrate } from 'drizzle-orm/neon-http/migrator';
import { createCluster } from 'openaurora';
import pg from 'pg';

const { SQL_PORT = '4444', GATEWAY_PORTS = '4445,4446' } = process.env;
const AURORA = fileURLToPath(new URL('bin/run.js', import.meta.resolve('openaurora/package.json')));
neonConfig.fetchEndpoint = `http://127.0.0.1:${SQL_PORT}/sql`;

/** Returns when the gateway listens, with the function that stops it. */
async function startGateway(directory) {
  const [port, readPort] = GATEWAY_PORTS.split(',');
  const ports = ['--sql-port', SQL_PORT, '--port', port, '--read-port', readPort];
  const gateway = spawn(process.execPath, [AURORA, 'gateway', '-D', directory, '--branches', ...ports], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(gateway, 'exit');
  await new Promise((resolve, reject) => {
    createInterface(gateway.stdout).on('line', (line) => line.includes('listening') && resolve());
    ended.then(() => reject(new Error('the gateway did not start')), reject);
  });
  return () => {
    gateway.kill();
    return ended;
  };
}

// ^C also reaches the tests. This process outlives them, to remove the cluster.
process.on('SIGINT', () => {});

const cluster = await createCluster({ storageNodes: 1 });
let stopGateway;
try {
  const password = randomUUID();
  const admin = new pg.Client(cluster.url());
  await admin.connect();
  await admin.query(`create role app login password '${password}'`);
  await admin.query('create database bank owner app');
  await admin.end();

  stopGateway = await startGateway(cluster.directory);
  const main = drizzle(neon(`postgresql://app:${password}@main.localhost/bank`));
  await migrate(main, { migrationsFolder: `${import.meta.dirname}/drizzle` });

  const tests = spawn(process.execPath, ['--test', 'close.test.mjs', 'transfer.test.mjs'], {
    cwd: import.meta.dirname,
    env: { ...process.env, TEST_CLUSTER: cluster.directory, TEST_SQL_ENDPOINT: neonConfig.fetchEndpoint },
    stdio: 'inherit',
  });
  const [status] = await once(tests, 'exit');
  process.exitCode = status ?? 1;
} finally {
  await stopGateway?.();
  await cluster.close();
}
