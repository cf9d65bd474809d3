/**
 * npm run test:long -- neon: Neon's own API client and command-line tool create, connect to, reset and delete a branch.
 * The client's answers are checked against its published types.
 * Both are installed into a temporary directory, or taken from the directory that is given as an argument.
 *
 * They run in a network namespace without a route out, with an empty home directory and without telemetry.
 * Needs root, iproute2 and openssl.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import type { BranchObject, CreateResponse, OperationObject } from '../../src/api/schemas.js';
import { createCluster } from '../../src/index.js';
import { PROGRAM } from '../commands/cli.js';
import { ApiServer } from '../helpers/api-server.js';
import { Hosts, whyNoHosts } from '../hosts/network.js';
import { selfSigned } from './certificate.js';
import { recording, typeErrors, type Answer } from './neon-types.js';
import { withApiKeys } from '../helpers/api-keys.js';

const CLIENTS = ['neonctl@5.0.1', '@neondatabase/api-client@2.7.3'];
/** The namespace is this script's alone, so any port is free. */
const LISTEN = '127.0.0.1:8080';
const API = `http://${LISTEN}/api/v2`;
const GATEWAY_PORT = '6432';
const DOMAIN = 'db.test';
const INSIDE = '--inside';

const run = promisify(execFile);

/** The part of Neon's client that is used here. */
type Call<T> = (...args: unknown[]) => Promise<{ data: T }>;
interface NeonClient extends Record<string, Call<unknown>> {
  listProjects: Call<{ projects: { id: string }[] }>;
  listProjectBranches: Call<{ branches: BranchObject[] }>;
  createProjectBranch: Call<CreateResponse>;
  getProjectOperation: Call<{ operation: OperationObject }>;
  getConnectionUri: Call<{ uri: string }>;
  getProjectBranchSchemaComparison: Call<{ diff: string }>;
  suspendProjectEndpoint: Call<unknown>;
  restoreProjectBranch: Call<unknown>;
  deleteProjectBranch: Call<unknown>;
}

async function query(url: string, text: string): Promise<unknown[]> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    return (await client.query({ text, rowMode: 'array' })).rows?.flat() ?? [];
  } finally {
    await client.end();
  }
}

async function withClient(installed: string, apiKey: string): Promise<void> {
  const { createApiClient } = createRequire(path.join(installed, 'index.js'))('@neondatabase/api-client') as {
    createApiClient: (options: object) => NeonClient;
  };
  const answers: Answer[] = [];
  const neon = recording(createApiClient({ apiKey, baseURL: API, proxy: false }), answers);
  const projectId = (await neon.listProjects({})).data.projects[0]!.id;
  const wanted = { branch: { name: 'preview/client' }, endpoints: [{ type: 'read_write' }] };
  const { data: created } = await neon.createProjectBranch(projectId, wanted);
  const { id: branchId, parent_id: parentId } = created.branch;
  const { data } = await neon.getProjectOperation(projectId, created.operations[0]!.id);
  assert.equal(data.operation.status, 'finished');
  const names = { branch_id: branchId, database_name: 'shop', role_name: 'app' };
  const { uri } = (await neon.getConnectionUri({ projectId, ...names })).data;
  assert.equal(uri, created.connection_uris![0]!.connection_uri);
  await query(uri, 'alter table item add price int; delete from item');
  const compared = await neon.getProjectBranchSchemaComparison({ projectId, branchId, db_name: 'shop' });
  assert.match(compared.data.diff, /^\+ +price integer$/m);
  await neon.suspendProjectEndpoint(projectId, created.endpoints[0]!.id);
  assert.deepEqual(await query(uri, 'table item'), []);
  await neon.restoreProjectBranch(projectId, branchId, { source_branch_id: parentId });
  assert.deepEqual(await query(uri, 'table item'), [1]);
  await askTheRest(neon, projectId, created);
  await neon.deleteProjectBranch({ projectId, branchId });
  assert.equal((await neon.listProjectBranches({ projectId })).data.branches.length, 1);
  console.log(
    'ok: @neondatabase/api-client created, connected to, compared, suspended, reset and deleted a branch',
  );

  const { paths } = await fetch(`${API}/openapi.json`, {
    headers: { authorization: `Bearer ${apiKey}` },
  }).then((response) => response.json() as Promise<{ paths: Record<string, object> }>);
  const routes = Object.values(paths).flatMap((methods) => Object.keys(methods)).length - 1;
  assert.equal(new Set(answers.map(({ method }) => method)).size, routes, 'each route of Neon has answered');
  assert.equal(await typeErrors(installed, answers), '');
  const wrong = [{ method: 'getProjectBranch', data: { branch: created.branch } }];
  assert.match(await typeErrors(installed, wrong), /annotation/);
  console.log(`ok: ${answers.length} answers of ${routes} routes have its types`);
}

/** Makes each request that withClient() does not. */
async function askTheRest(neon: NeonClient, projectId: string, created: CreateResponse): Promise<void> {
  const branchId = created.branch.id;
  const ofBranch = [projectId, branchId];
  const ofEndpoint = [projectId, created.endpoints[0]!.id];
  const requests: [string, ...unknown[]][] = [
    ['getCurrentUserOrganizations'],
    ['listSharedProjects', {}],
    ['getProject', projectId],
    ['listProjectOperations', { projectId }],
    ['listProjectBranches', { projectId }],
    ['countProjectBranches', { projectId }],
    ['getProjectBranch', ...ofBranch],
    ['updateProjectBranch', ...ofBranch, { branch: { name: 'renamed', expires_at: '2999-01-01T00:00:00Z' } }],
    ['getProjectBranchSchema', { projectId, branchId, db_name: 'shop' }],
    ['listProjectEndpoints', projectId],
    ['listProjectBranchEndpoints', ...ofBranch],
    ['getProjectEndpoint', ...ofEndpoint],
    ['startProjectEndpoint', ...ofEndpoint],
    ['createProjectBranchRole', ...ofBranch, { role: { name: 'other' } }],
    ['listProjectBranchRoles', ...ofBranch],
    ['getProjectBranchRole', ...ofBranch, 'other'],
    ['getProjectBranchRolePassword', ...ofBranch, 'other'],
    ['resetProjectBranchRolePassword', ...ofBranch, 'other'],
    ['createProjectBranchDatabase', ...ofBranch, { database: { name: 'other', owner_name: 'other' } }],
    ['listProjectBranchDatabases', ...ofBranch],
    ['getProjectBranchDatabase', ...ofBranch, 'other'],
    ['deleteProjectBranchDatabase', ...ofBranch, 'other'],
    ['deleteProjectBranchRole', ...ofBranch, 'other'],
  ];
  for (const [method, ...args] of requests) await neon[method]!(...args);
}

async function withTool(installed: string, key: string, home: string, host: RegExp): Promise<void> {
  const env = { PATH: process.env['PATH'], HOME: home, CI: 'true', NEON_API_HOST: API, NEON_API_KEY: key };
  const neonctl = async (...args: string[]): Promise<string> => {
    const own = ['--no-analytics', '--no-color', '--config-dir', path.join(home, 'config')];
    const program = path.join(installed, 'node_modules/.bin/neonctl');
    return (await run(program, [...args, ...own], { env, cwd: home })).stdout.trim();
  };
  const name = 'preview/tool';
  assert.match(await neonctl('projects', 'list'), /aurora/);
  await neonctl('branches', 'create', '--name', name);
  // This string demands TLS and channel binding, so psql must have both.
  const url = await neonctl('connection-string', name);
  assert.match(new URL(url).host, host);
  // No DNS knows the gateway's domain.
  const ofPsql = { ...env, PGHOSTADDR: '127.0.0.1' };
  const psql = async (text: string): Promise<string> =>
    (await run('psql', [url, '-XAtc', text], { env: ofPsql })).stdout;
  await psql('alter table item add price int');
  assert.match(await neonctl('branches', 'schema-diff', name, '^parent'), /^\+ +price integer$/m);
  await neonctl('branches', 'reset', name, '--parent');
  assert.equal(await psql('table item'), '1\n');
  const lsn = (await psql('select pg_current_wal_flush_lsn()')).trim();
  const restored = await neonctl(
    'branches',
    'restore',
    name,
    `^self@${lsn}`,
    '--preserve-under-name',
    'preview/old',
  );
  assert.match(restored, /Backup branch[^]*preview\/old/);
  for (const one of [name, 'preview/old']) await neonctl('branches', 'delete', one);
  assert.doesNotMatch(await neonctl('branches', 'list'), /preview/);
  console.log(
    `ok: neonctl created, connected to, compared, reset, restored and deleted a branch at ${new URL(url).host}`,
  );
}

async function inside(installed: string, root: string): Promise<void> {
  const { certFile, keyFile } = await selfSigned(root, '127.0.0.1');
  await using cluster = await createCluster({ storageNodes: 1, directory: path.join(root, 'cluster') });
  await query(cluster.url(), 'create role app login');
  await query(cluster.url(), 'create database shop owner app');
  await query(cluster.url('shop'), 'set role app; create table item as select 1 as id');
  const [account] = await query(cluster.url(), "select current_setting('data_directory')");
  await fs.chown(keyFile, (await fs.stat(account as string)).uid, 0);
  for (const setting of [`ssl_cert_file = '${certFile}'`, `ssl_key_file = '${keyFile}'`, 'ssl = on'])
    await query(cluster.url(), `alter system set ${setting}`);
  await cluster.stop();
  await cluster.start();

  const { key } = withApiKeys(cluster.directory, (keys) => keys.create('ci', { isRestricted: true }));
  const home = await fs.mkdtemp(path.join(root, 'home-'));
  const serving = async (args: string[], work: () => Promise<void>): Promise<void> => {
    const server = new ApiServer(cluster.directory, ['--listen', LISTEN, ...args]);
    await server.start();
    await work().finally(() => server.stop());
    assert.deepEqual(await cluster.branchNames(), []);
  };
  await serving([], async () => {
    await withClient(installed, key);
    await withTool(installed, key, home, /^127\.0\.0\.1:\d{5}$/);
  });

  const tls = ['--domain', DOMAIN, '--ssl-cert', certFile, '--ssl-key', keyFile];
  const args = [PROGRAM, 'gateway', '-D', cluster.directory, '--branches', '--port', GATEWAY_PORT, ...tls];
  using gateway = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(gateway.stdout, 'data');
  await serving(['--gateway', `127.0.0.1:${GATEWAY_PORT}`, '--gateway-domain', DOMAIN], () =>
    withTool(installed, key, home, /^ep-[\w-]+\.db\.test:6432$/),
  );
}

async function outside(given: string | undefined): Promise<void> {
  assert.equal(whyNoHosts(), null);
  const hosts = await Hosts.create(1);
  // Daemons are detached, and would outlive an interrupted run.
  const interrupted = (): void => void hosts.destroy().finally(() => process.exit(1));
  process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
  try {
    const installed = path.resolve(given ?? path.join(hosts.root, 'clients'));
    if (given === undefined)
      await run('npm', [
        'install',
        '--prefix',
        installed,
        '--ignore-scripts',
        '--no-audit',
        '--no-fund',
        ...CLIENTS,
      ]);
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
