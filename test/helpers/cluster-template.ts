/**
 * New clusters for tests at a tenth of the price. initdb and the import into the nodes give the same result
 * each time, and take 2 to 3 s of processor time; so where OA_TEST_TEMPLATES names a directory (npm test
 * makes one for a run), they run once for each kind of cluster, and the others get a copy of the nodes'
 * directories, with a secret and a manifest of their own.
 */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { adoptCluster, createCluster, type CreateOptions } from '../../src/cluster/create/create.js';
import { templateFor } from '../../src/cluster/create/templates.js';
import { makeComputeDirectories } from '../../src/cluster/files/compute-directories.js';
import { clusterLayout, storageDir } from '../../src/cluster/directory/layout.js';
import { Manifest, type StorageNodeInfo } from '../../src/cluster/records/manifest.js';
import { freePort } from '../../src/cluster/ports.js';
import { PageStore } from '../../src/engine/pages/store.js';
import { loadFileSecret, newSecret } from '../../src/net/security/secret.js';
import { TEST_MAJOR, testPostgres } from './major.js';
import { startPlainPostgres } from './plain-postgres.js';
import { DROP_TEMPLATES } from './small-catalog.js';
import { template, TEMPLATES } from './templates.js';

const run = promisify(execFile);

/** The options of a cluster that can be copied from a template. */
export interface PlainCluster extends Pick<CreateOptions, 'root' | 'port' | 'storageNodes' | 'initdbArgs'> {
  /** Has the database "postgres" alone (small-catalog.ts). */
  readonly isSmall: boolean;
}

/** Makes a cluster with trust authentication, whose first compute is called "primary". */
export async function createPlainCluster(options: PlainCluster): Promise<void> {
  if (TEMPLATES === undefined) return create(options);
  const name = `${options.storageNodes}${options.isSmall ? 's' : ''}`;
  await copy(await template(TEMPLATES, name, (own) => fill(own, options)), options);
}

async function create(options: PlainCluster): Promise<void> {
  if (options.isSmall) return createSmall(options);
  const trust = { authLocal: 'trust', authHost: 'trust', password: null };
  await createCluster({
    ...options,
    ...trust,
    postgresMajor: TEST_MAJOR.postgresMajor,
    computeName: 'primary',
  });
}

async function createSmall(options: PlainCluster): Promise<void> {
  await using plain = await startPlainPostgres();
  for (const statement of DROP_TEMPLATES) await plain.sql(statement);
  await plain.stop();
  // Each start forks all I/O workers, and a few pages need few.
  const settings = `\n${await templateFor(TEST_MAJOR, 'postgresql.conf')}`.replace(
    /^io_workers.*/m,
    '$&\nio_workers = 3',
  );
  await fs.appendFile(path.join(plain.dataDir, 'postgresql.conf'), settings);
  await adoptCluster({ ...options, pgdata: plain.dataDir, computeName: 'primary' });
}

async function fill(own: string, options: PlainCluster): Promise<void> {
  await create({ ...options, root: own });
  // RocksDB turns the import's rows in its own log into a file when it is opened: do that once, not at each first
  // start.
  for (const id of await fs.readdir(path.join(own, 'storage')))
    await (await PageStore.open(path.join(own, 'storage', id, 'pages'))).close();
}

async function copy(from: string, { root, port }: PlainCluster): Promise<void> {
  const layout = clusterLayout(root);
  await fs.mkdir(root);
  await fs.mkdir(layout.run, { mode: 0o700 });
  await run('cp', ['-a', path.join(from, 'storage'), root]);
  const secrets = [newSecret(), loadFileSecret(clusterLayout(from).secret).toString()];
  await fs.writeFile(layout.secret, `${secrets.join('\n')}\n`, { mode: 0o600 });
  using original = Manifest.open(clusterLayout(from));
  const { volume } = original;
  const nodes: StorageNodeInfo[] = [];
  for (const { id, host } of original.storageNodes) {
    const taken = [port, ...nodes.map((node) => node.port)];
    nodes.push({ id, host, port: await freePort(host, taken), dir: storageDir(layout, id) });
  }
  const directories = await makeComputeDirectories(layout, await testPostgres());
  const dir = path.join(directories.computes, 'primary');
  await fs.mkdir(dir, { mode: 0o711 });
  const createdAt = new Date().toISOString();
  const compute = { name: 'primary', role: 'primary', port, dir } as const;
  Manifest.create(layout, { ...volume, socketDir: directories.sockets, createdAt }, nodes, compute);
}
