/**
 * npm run test:long -- jobs: JOBS ("16") jobs at once run the steps of templates/github/pull-request.yml, on a host
 * that is no member and cannot see the cluster's directory. None may fail, and nothing may be left behind. In
 * the second of the ROUNDS ("plain,killed") the API server is killed during a creation and during a deletion.
 * Needs root, iproute2, openssl, jq and psql.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { promises as fs, readdirSync } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { load } from 'js-yaml';
import { listSetting, numberSetting } from '../../bench/benchmark.js';
import { readRegistry, type Branch } from '../../src/cluster/branches/registry/registry.js';
import { processesWith } from '../commands/cli.js';
import { ApiServer } from '../helpers/api-server.js';
import { eventually } from '../helpers/cluster.js';
import { Hosts, whyNoHosts } from '../hosts/network.js';
import { selfSigned } from './certificate.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const JOBS = numberSetting('JOBS', 16);
const [SERVER, RUNNER] = [1, 2];
const PORT = 8443;
const KILL_WAIT_MS = 15 * 60_000;

/** The project under test. Its test passes only if no other job has written to its database. */
const SCRIPTS = {
  migrate: `psql "$DATABASE_URL" -Xc "alter table item add job_$JOB int" -c "insert into item values (2)"`,
  test: `test "$(psql "$DATABASE_URL" -XAtc 'select count(*) from item')" = 2`,
};

interface Workflow {
  jobs: { test: { steps: { id?: string; run: string; env?: object }[] } };
}
const workflow = load(
  await fs.readFile(path.join(ROOT, 'templates/github/pull-request.yml'), 'utf8'),
) as Workflow;
const steps = workflow.jobs.test.steps.filter(({ id }) => id !== undefined);
assert.deepEqual(
  steps.map(({ id }) => id),
  ['create', 'migrate', 'test', 'diff', 'delete'],
);

assert.equal(whyNoHosts(), null);
const hosts = await Hosts.create(2);
// Daemons are detached, and would outlive an interrupted run.
const interrupted = (): void => void hosts.destroy().finally(() => process.exit(1));
process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
const home = hosts.directory(SERVER);
const stored = () =>
  readRegistry(home).stored.map((one) => ({ ...one, name: one.branch?.name ?? one.volumeId }));

/** Runs the steps as GitHub does: each in a shell of its own, with the variables that earlier ones have added. */
async function runJob(number: number, api: string, key: string, ca: string): Promise<void> {
  const directory = await fs.mkdtemp(path.join(hosts.root, 'job-'));
  const [variables, summary] = [path.join(directory, 'env'), path.join(directory, 'summary')];
  await fs.writeFile(variables, '');
  await fs.writeFile(path.join(directory, 'package.json'), JSON.stringify({ scripts: SCRIPTS }));
  const common = {
    PATH: `${ROOT}/bin:${process.env['PATH']}`,
    HOME: directory,
    npm_config_update_notifier: 'false',
    NODE_EXTRA_CA_CERTS: ca,
    GITHUB_ENV: variables,
    GITHUB_STEP_SUMMARY: summary,
    JOB: number,
    API: api,
    DATABASE: 'shop',
    BRANCH: `ci-${number}-1/fix/$(touch\${IFS}ran);'"@é`,
  };
  for (const step of steps) {
    const env = { ...common, ...(step.env && { AURORA_API_KEY: key }) };
    const added = (await fs.readFile(variables, 'utf8')).split('\n').filter(Boolean);
    const assignments = [...Object.entries(env).map((pair) => pair.join('=')), ...added];
    // "ip netns exec" has mounts of its own, so the cluster is hidden from this process alone.
    const isolated = ['-c', 'mount -t tmpfs none "$1" && cd "$2" && shift 2 && exec env -i "$@" 2>&1', 'sh'];
    const shell = ['bash', '--noprofile', '--norc', '-eo', 'pipefail', '-c', step.run];
    const child = hosts.spawn(RUNNER, 'sh', [...isolated, home, directory, ...assignments, ...shell]);
    const [output, [status]] = await Promise.all([
      text(child.stdout!),
      once(child, 'close') as Promise<[number]>,
    ]);
    assert.equal(status, 0, `job ${number}, step ${step.id}:\n${output}`);
  }
  assert.deepEqual((await fs.readFile(summary, 'utf8')).match(/job_\d+/g), [`job_${number}`]);
  assert.ok(!readdirSync(directory).includes('ran'), "the branch's name stayed text");
}

/** All that branches can leave: entries, directories of computes and of storage nodes, and processes. */
async function remains(): Promise<string[]> {
  const places = [
    'branches',
    ...readdirSync(path.join(home, 'storage')).map((id) => `storage/${id}/branches`),
  ];
  const directories = places.flatMap((place) =>
    readdirSync(path.join(home, place)).map((name) => `${place}/${name}`),
  );
  return [...stored().map(({ name }) => name), ...directories, ...(await processesWith(`${home}/branches`))];
}

const address = hosts.address(SERVER);
const { certFile, keyFile } = await selfSigned(hosts.root, address);
const flags = ['--listen', `${address}:${PORT}`, '--tls-cert', certFile, '--tls-key', keyFile];
const server = new ApiServer(home, [...flags, '--max-branches', String(JOBS)], (command, args) =>
  hosts.spawn(SERVER, command, args),
);
try {
  await hosts.aurora(SERVER, 'initdb', '--listen', address, '--storage-nodes', '3');
  await hosts.aurora(SERVER, 'start');
  const seed = [
    'create role app login',
    'create database shop owner app',
    '\\c shop app',
    'create table item as select 1 id',
  ];
  await hosts.aurora(SERVER, 'psql', '-v', 'ON_ERROR_STOP=1', ...seed.flatMap((line) => ['-c', line]));
  const key = (await hosts.aurora(SERVER, 'api', 'key', 'create', 'ci', '--restricted')).trim();
  await server.start();

  for (const round of listSetting('ROUNDS', 'plain,killed')) {
    const begun = performance.now();
    const jobs = Array.from({ length: JOBS }, (_, i) =>
      runJob(i, `https://${address}:${PORT}`, key, certFile),
    );
    const has = (state: Branch['state']) => (): boolean => stored().some((one) => one.state === state);
    const kill = async (): Promise<void> => {
      // One branch is finished by then, and others are in the middle of their creation.
      await server.killDuring('create_branch', JOBS > 1 ? has('ready') : has('creating'), KILL_WAIT_MS);
      await server.killDuring('delete_timeline', has('deleting'), KILL_WAIT_MS);
    };
    await Promise.all([...jobs, round === 'killed' && kill()]);
    const seconds = ((performance.now() - begun) / 1000).toFixed(1);
    await eventually('nothing is left', async () => (await remains()).length === 0, 10_000).catch(async () =>
      assert.deepEqual(await remains(), []),
    );
    const interrupted = server.log.split('cleaned up after an interrupted operation').length - 1;
    assert.doesNotMatch(server.log, /"level":"error"/);
    console.log(
      `ok: ${round}: ${JOBS} jobs in ${seconds} s, ${interrupted} interrupted operations, nothing left`,
    );
  }
} catch (err) {
  console.error(
    server.log
      .split('\n')
      .filter((line) => !/"status":20\d/.test(line))
      .join('\n'),
  );
  process.exitCode = 1;
  console.error(err);
} finally {
  await hosts.destroy();
}
process.exit();
