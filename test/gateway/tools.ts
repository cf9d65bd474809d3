/**
 * npm run test:long -- tools: the URL of `aurora branch create` leads psql, pg, Neon's driver, drizzle-kit, Prisma,
 * Vercel's driver, PgBouncer and the clients of option-droppers.ts to the branch. The branch has main's password, and
 * main is the gateway's default, as under `aurora serve`, so nothing else protects main. The library runs under jest.
 * The packages are installed into a temporary directory, or taken from the directory that is given as an argument.
 *
 * They run in a network namespace without a route out, and without telemetry. Needs root and iproute2 on Debian.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { packageRoot } from '../../src/base/package-root.js';
import { servedEnvironment } from '../../src/gateway/served.js';
import { createCluster } from '../../src/index.js';
import { PROGRAM } from '../commands/cli.js';
import { eventually } from '../helpers/cluster.js';
import { Hosts, whyNoHosts } from '../hosts/network.js';
import * as droppers from './option-droppers.js';

/** Prisma 6 has its migration engine as WebAssembly too. The native one is not in the registry. */
const PACKAGES = [
  ...['@neondatabase/serverless@1.2.2', '@vercel/postgres@0.10.0', 'pg@8.23.1', 'ws@8.23.0'],
  ...['drizzle-kit@0.31.11', 'drizzle-orm@0.45.4'],
  ...['prisma', '@prisma/client', '@prisma/adapter-neon'].map((name) => `${name}@6.19.3`),
  '@prisma/adapter-pg@7.10.1', // that of 6 cannot read the type "name", which the engine asks for
  ...droppers.NPM_PACKAGES,
  'jest@30.5.2',
];
/** The namespace is this script's alone, so any port is free. Main has 5432, where a URL without a port leads. */
const SQL_ADDRESS = '127.0.0.1:4444';
const PASSWORD = 'secret';
const INSIDE = '--inside';
const TABLES = `select string_agg(tablename, ' ' order by tablename) from pg_tables where schemaname !~ '^(pg_|information)'`;

const FILES = {
  ...droppers.FILES,
  'library.test.js': `const { openCluster } = require('openaurora');
    test('a branch under fake timers', async () => {
      const cluster = await openCluster(process.env.CLUSTER);
      await cluster.startGateway();
      const branch = await cluster.createBranch({ name: 'jest' });
      expect(await cluster.branchNames()).toStrictEqual(['dev', 'jest']);
      await branch.reset();
      await cluster.close();
      expect(await cluster.branchNames()).toStrictEqual(['dev']);
    }, 120000);`,
  'drizzle.config.js': `module.exports = { dialect: 'postgresql', schema: './schema.js', out: './drizzle',
    dbCredentials: { url: process.env.DATABASE_URL } };`,
  'schema.js': `const { pgTable, text } = require('drizzle-orm/pg-core');
    exports.post = pgTable('post', { title: text() });`,
  'prisma.config.js': `const { PrismaPg } = require('@prisma/adapter-pg');
    module.exports = { experimental: { adapter: true }, engine: 'js', schema: 'prisma/schema.prisma',
      adapter: async () => new PrismaPg({ connectionString: process.env.DATABASE_URL }) };`,
  'prisma/schema.prisma': `generator client {
      provider = "prisma-client-js"
      engineType = "client"
      output = "../client"
    }
    datasource db {
      provider = "postgresql"
      url = env("DATABASE_URL")
    }
    model visit {
      tool String @id
    }`,
  'prisma/migrations/1_first/migration.sql': 'create table visit (tool text primary key);',
  'tunnel.js': `const { Client, neonConfig } = require('@neondatabase/serverless');
    Object.assign(neonConfig, { wsProxy: '${SQL_ADDRESS}/v2', useSecureWebSocket: false, webSocketConstructor: require('ws') });
    const client = new Client(process.env.DATABASE_URL);
    client.connect().then(() => client.query("insert into visit values ('tunnel')")).then(() => client.end());`,
  'visit.js': `const { createRequire } = require('node:module');
    const connectionString = process.env.DATABASE_URL;
    const insert = (tool) => \`insert into visit values ('\${tool}')\`;
    // Some packages have a copy of the driver of their own.
    const driverOf = (name) => {
      const driver = createRequire(require.resolve(name))('@neondatabase/serverless');
      Object.assign(driver.neonConfig, { fetchEndpoint: 'http://${SQL_ADDRESS}/sql', wsProxy: '${SQL_ADDRESS}/v2',
        useSecureWebSocket: false, webSocketConstructor: require('ws') });
      return driver;
    };
    const once = async (client, tool) => { await client.connect(); await client.query(insert(tool)); await client.end(); };
    (async () => {
      await once(new (require('pg').Client)({ connectionString }), 'pg');
      const { neon, Client } = driverOf('@neondatabase/serverless');
      await neon(connectionString).query(insert('neon-http'));
      await once(new Client({ connectionString }), 'neon-ws');

      const vercel = require('@vercel/postgres');
      driverOf('@vercel/postgres');
      await vercel.sql\`insert into visit values (\${'vercel-sql'})\`;
      await once(vercel.createClient({ connectionString }), 'vercel-client');
      const pool = vercel.createPool({ connectionString: connectionString.replace('@localhost', '@dev-pooler.localhost') });
      await pool.query(insert('vercel-pooler'));
      await pool.end();

      driverOf('@prisma/adapter-neon');
      const { PrismaNeon, PrismaNeonHTTP } = require('@prisma/adapter-neon');
      for (const [tool, adapter] of [
        ['prisma-pg', new (require('@prisma/adapter-pg').PrismaPg)({ connectionString })],
        ['prisma-ws', new PrismaNeon({ connectionString })],
        ['prisma-http', new PrismaNeonHTTP(connectionString, {})],
      ]) {
        const prisma = new (require('./client').PrismaClient)({ adapter });
        await prisma.visit.create({ data: { tool } });
        await prisma.$disconnect();
      }
    })();`,
};
const VISITORS = [
  ...'neon-http neon-ws pg prisma-http prisma-pg prisma-ws psql vercel-client vercel-pooler vercel-sql'.split(
    ' ',
  ),
  ...['pgbouncer', 'tunnel', ...droppers.VISITORS],
]
  .sort()
  .join(' ');

const run = promisify(execFile);
const psql = async (url: string, text: string): Promise<string> =>
  (await run('psql', ['-XAtqwc', text, url])).stdout.trim();

/** With the template, as docs/use/POOLING.md says. */
async function visitThroughPgBouncer(project: string, url: string): Promise<void> {
  const hash = await psql(url, 'select rolpassword from pg_authid where rolname = current_user');
  await fs.writeFile(path.join(project, 'branch-users.txt'), `"${new URL(url).username}" "${hash}"\n`);
  await fs.cp(path.join(packageRoot(), 'templates/pgbouncer'), project, { recursive: true });
  const pooler = spawn('/usr/sbin/pgbouncer', ['-q', '-u', 'nobody', 'branches.ini'], {
    cwd: project,
    stdio: 'inherit',
  });
  try {
    const pooled = Object.assign(new URL(url), { host: '127.0.0.1:6543' }).href;
    await eventually('PgBouncer listens', () =>
      psql(pooled, 'select').then(
        () => true,
        () => false,
      ),
    );
    await psql(pooled, `insert into visit values ('pgbouncer')`);
  } finally {
    pooler.kill();
  }
}

/** Without a flag of Node.js, and with fake timers from before the library is loaded. */
async function runJest(project: string, directory: string): Promise<void> {
  const packages = path.join(project, 'linked', 'node_modules');
  await fs.mkdir(packages, { recursive: true });
  await fs.symlink(packageRoot(), path.join(packages, 'openaurora'));
  const config = {
    fakeTimers: { enableGlobally: true },
    modulePaths: [packages],
    transform: {},
    watchman: false,
  };
  await run(process.execPath, ['node_modules/jest/bin/jest.js', '--config', JSON.stringify(config)], {
    cwd: project,
    env: { ...process.env, CLUSTER: directory },
  });
  console.log('the library works under jest');
}

async function migrateAndVisit(project: string, url: string, main: string): Promise<void> {
  const tool = (at: string, program: string, ...args: string[]): Promise<unknown> =>
    run(process.execPath, [program, ...args], {
      cwd: project,
      env: {
        ...{ PATH: process.env['PATH'], HOME: project, DATABASE_URL: at, POSTGRES_URL: at },
        // Prisma would otherwise look for a new version, and fetch native engines that it does not use here.
        ...{ CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: '/bin/false' },
        PRISMA_QUERY_ENGINE_LIBRARY: '/bin/false',
      },
    });
  const [drizzleKit, prisma] = ['node_modules/drizzle-kit/bin.cjs', 'node_modules/prisma/build/index.js'];
  await tool(url, drizzleKit, 'generate');
  await tool(url, prisma, 'generate');

  const [ofNoBranch, withoutPort] = [
    url.replace(/\.ep-[\w-]+(.*)\?.*/, '.ep-00000000-0000$1'),
    url.replace(':6432', ''),
  ];
  for (const damaged of [ofNoBranch, withoutPort]) {
    await assert.rejects(psql(damaged, 'select'), /there is no branch|password authentication failed/);
    await assert.rejects(tool(damaged, prisma, 'migrate', 'deploy'));
    await assert.rejects(tool(damaged, drizzleKit, 'migrate'));
  }
  assert.deepEqual([await psql(main, TABLES), await psql(url, TABLES)], ['', '']);
  console.log('with an unknown label, or without its port, the URL is refused');

  await tool(url, prisma, 'migrate', 'deploy');
  await tool(url, drizzleKit, 'migrate');
  assert.equal(await psql(url, TABLES), '__drizzle_migrations _prisma_migrations post visit');
  await psql(url, `insert into visit values ('psql')`);
  await tool(url, 'visit.js');
  await tool(url.replace(/\?.*/, ''), 'tunnel.js');
  const env = { PATH: process.env['PATH'], HOME: project, DATABASE_URL: url };
  for (const [program, file] of droppers.COMMANDS) await run(program, [file], { cwd: project, env });
  await visitThroughPgBouncer(project, url);
  assert.equal(
    await psql(url, `select string_agg(tool, ' ' order by tool collate "C") from visit`),
    VISITORS,
  );
  assert.equal(await psql(main, TABLES), '');
  console.log(`both migrations have reached only the branch, and so have ${VISITORS}`);
}

async function inside(installed: string, root: string): Promise<void> {
  const project = path.join(root, 'project');
  for (const [name, text] of Object.entries(FILES)) {
    await fs.mkdir(path.dirname(path.join(project, name)), { recursive: true });
    await fs.writeFile(path.join(project, name), text);
  }
  await fs.writeFile(path.join(project, 'package.json'), '{}');
  await fs.symlink(path.join(installed, 'node_modules'), path.join(project, 'node_modules'));

  const directory = path.join(root, 'cluster');
  await using cluster = await createCluster({ storageNodes: 1, directory, port: 5432, password: PASSWORD });
  const args = [PROGRAM, 'gateway', '-D', directory, '--branches', '--sql-port', SQL_ADDRESS.split(':')[1]!];
  using gateway = spawn(process.execPath, args, {
    env: { ...process.env, ...servedEnvironment({ defaultName: 'main', isPlainAllowed: false }) },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  await once(gateway.stdout, 'data');
  const made = await run(process.execPath, [PROGRAM, 'branch', 'create', 'dev', '-D', directory, '--json']);
  const { url } = JSON.parse(made.stdout) as { url: string };
  await migrateAndVisit(project, url.replace('@', `:${PASSWORD}@`), cluster.url());
  await runJest(project, directory);
}

async function outside(given: string | undefined): Promise<void> {
  assert.equal(whyNoHosts(), null);
  const hosts = await Hosts.create(1);
  // Daemons are detached, and would outlive an interrupted run.
  const interrupted = (): void => void hosts.destroy().finally(() => process.exit(1));
  process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
  try {
    const installed = path.resolve(given ?? path.join(hosts.root, 'tools'));
    const flags = ['--prefix', installed, '--ignore-scripts', '--no-audit', '--no-fund'];
    if (given === undefined) await run('npm', ['install', ...flags, ...PACKAGES]);
    await run('dpkg', ['-s', ...droppers.DEBIAN_PACKAGES]).catch(() =>
      run('apt-get', ['install', '-y', '--no-install-recommends', ...droppers.DEBIAN_PACKAGES]),
    );
    const args = [...process.execArgv, import.meta.filename, INSIDE, installed, hosts.root];
    const child = hosts.spawn(1, process.execPath, args);
    child.stdout!.pipe(process.stdout);
    process.exitCode = ((await once(child, 'close')) as [number | null])[0] ?? 1;
  } finally {
    await hosts.destroy();
  }
}

const [first, ...rest] = process.argv.slice(2);
await (first === INSIDE ? inside(rest[0]!, rest[1]!) : outside(first));
