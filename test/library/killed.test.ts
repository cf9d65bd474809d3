/** The library's gateway, and what becomes of the things that a program has made when it ends without closing them. */
import assert from 'node:assert/strict';
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { constants, promises as fs } from 'node:fs';
import { createInterface } from 'node:readline';
import pg from 'pg';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort, portIsFree } from '../../src/cluster/ports.js';
import { packageRoot } from '../../src/base/package-root.js';
import { openCluster, type LocalCluster } from '../../src/index.js';
import { processesWith } from '../commands/cli.js';
import { ApiServer } from '../helpers/api-server.js';
import { eventually } from '../helpers/cluster.js';
import { useDirectory } from '../helpers/fixture.js';
import { withApiKeys } from '../helpers/api-keys.js';
import { thorough } from '../helpers/thorough.js';

/** Connects, and returns the port. */
async function portOf(url: string): Promise<number> {
  const client = new pg.Client(url);
  await client.connect();
  await client.end();
  return client.port;
}

describe('a program that does not close what it has made', function () {
  this.timeout(180_000);
  const children: ChildProcess[] = [];
  const temp = useDirectory();
  /** The program that owns the temporary cluster, which the others share. */
  let owner: { child: ChildProcess; said: { directory: string; port: number } };
  let shared: LocalCluster;

  /** Runs the body of a function in a process group of its own, and returns its result. The program then waits. */
  async function run<T>(body: string): Promise<{ child: ChildProcess; said: T }> {
    const text = `import * as aurora from 'openaurora';
      console.log(JSON.stringify(await (async () => { ${body} })()));
      process.stdin.on('data', (status) => { process.exitCode = Number(status); });`;
    const child = spawn(process.execPath, ['--input-type=module', '-e', text], {
      cwd: packageRoot(),
      env: { ...process.env, TMPDIR: temp.dir },
      detached: true,
      stdio: 'pipe',
    });
    child.stderr.pipe(process.stderr);
    children.push(child);
    const lines = createInterface(child.stdout);
    const [line] = (await Promise.race([once(lines, 'line'), once(lines, 'close')])) as [string?];
    assert.ok(line, 'the program has failed');
    return { child, said: JSON.parse(line) as T };
  }

  const killGroup = (child: ChildProcess): void => void process.kill(-child.pid!, 'SIGKILL');
  const isClean = async (): Promise<boolean> =>
    (await fs.readdir(temp.dir)).length + (await processesWith(temp.dir)).length === 0;
  const untilNames = (...names: string[]): Promise<unknown> =>
    eventually(
      'branches are deleted',
      async () => String(await shared.branchNames()) === String(names.sort()),
    );
  const open = (): string => `await aurora.openCluster(${JSON.stringify(shared.directory)})`;

  before(async () => {
    owner = await run(`const cluster = await aurora.createCluster({ storageNodes: 1 });
      const { port } = await cluster.startGateway();
      return { directory: cluster.directory, port };`);
    shared = await openCluster(owner.said.directory);
  });
  after(async () => {
    for (const child of children) child.kill('SIGKILL');
    await eventually('nothing is left', isClean);
  });

  it('loses its gateway and its temporary branches when it is killed, and keeps the others', async () => {
    const { child, said } = await run<{
      url: string;
      port: number;
      sqlPort: number;
    }>(`const cluster = ${open()};
      await cluster.createBranch({ name: 'kept' });
      await cluster.createBranch({ name: 'kept', ifNotExists: true, temporary: true });
      const { port, sqlPort } = await cluster.startGateway();
      const { name } = await cluster.createBranch({ name: 'parent', temporary: true });
      const { url } = await cluster.createBranch({ parent: name });
      // The gateway serves while the program is blocked.
      (await import('node:child_process')).execFileSync(process.execPath,
        ['-e', 'const db = new (require("pg").Client)(process.argv[1]); db.connect().then(() => db.end())', url]);
      return { url, port, sqlPort };`);
    assert.equal(await portOf(said.url), said.port);
    const { url } = await shared.branch('kept');
    assert.equal(await portOf(url), owner.said.port, "others get only the owner's gateway");
    killGroup(child);
    await untilNames('kept');
    await eventually(
      'the gateway has ended',
      async () => (await portIsFree(said.port)) && portIsFree(said.sqlPort),
    );
    await portOf(url);
  });

  it('leaves its branch when it succeeds', async () => {
    const { child, said: name } = await run<string>(`const cluster = ${open()};
      await cluster.startGateway();
      return (await cluster.createBranch()).name;`);
    child.stdin!.end('0');
    // The clean-up shares its standard error, so that is closed when both have ended.
    assert.deepEqual(await once(child, 'close'), [0, null]);
    await (await shared.branch(name)).delete();
  });

  it('loses its branch when a watch mode reads ^C and exits with status 0', async () => {
    const { child, said: name } = await run<string>(`const cluster = ${open()};
      process.stdin.on('data', () => process.exit(0));
      return (await cluster.createBranch({ temporary: true })).name;`);
    child.stdin!.write('\x03');
    assert.deepEqual(await once(child, 'close'), [0, null]);
    assert.ok(!(await shared.branchNames()).includes(name));
  });

  it('works under fake timers, stores the real time, and keeps errors and signals, also as CommonJS', async () => {
    const { child, said } = await run<Record<string, unknown>>(`const { mock } = await import('node:test');
      mock.timers.enable({ now: 0 });
      const { openCluster, isDbError } = (await import('./dist/cli/library.cjs')).default;
      const cluster = await openCluster(${JSON.stringify(shared.directory)});
      await (await cluster.createBranch()).close();
      await cluster.createBranch({ name: 'faked' });
      const code = (err) => isDbError(err) && err.code;
      return {
        taken: await cluster.createBranch({ name: 'faked' }).catch(code),
        aborted: await cluster.createBranch({ signal: AbortSignal.abort() }).catch(code),
      };`);
    child.stdin!.end('0');
    await once(child, 'close');
    assert.deepEqual(said, { taken: 'BRANCH_EXISTS', aborted: 'INTERRUPTED' });
    const { branches } = new ClusterManager(shared.directory);
    // Not a time of the faked clock, which began in 1970.
    assert.ok(Date.parse((await branches.get('faked')).createdAt!) >= performance.timeOrigin);
    await branches.delete('faked');
  });

  thorough('resets and loses the branch that it has made, and not one that has taken its name', async () => {
    const { branches } = new ClusterManager(shared.directory);
    const { child } = await run(
      `await (${open()}).createBranch({ name: 'own', temporary: true }); return null;`,
    );
    const handle = await shared.branch('own');
    await branches.rename('own', 'renamed');
    await branches.rename('kept', 'own');
    const { volumeId } = await branches.get('own');
    await handle.reset();
    child.stdin!.end('1');
    await once(child, 'close');
    await handle.delete();
    await assert.rejects(handle.reset(), { code: 'BRANCH_UNKNOWN' });
    assert.deepEqual(await shared.branchNames(), ['own']);
    assert.equal((await branches.get('own')).volumeId, volumeId);
    await branches.rename('own', 'kept');
  });

  it('loses only its temporary branch behind an API server when it fails', async () => {
    const { key } = withApiKeys(shared.directory, (keys) => keys.create('tests'));
    const address = `127.0.0.1:${await freePort()}`;
    const server = new ApiServer(shared.directory, ['--listen', address]);
    await server.start();
    try {
      const { child, said } = await run<[string, string]>(`
        const cluster = await aurora.connectCluster(${JSON.stringify({ url: `http://${address}`, key })});
        return [(await cluster.createBranch({ temporary: true })).name, (await cluster.createBranch()).name];`);
      await untilNames(...said, 'kept');
      child.stdin!.end('1');
      await once(child, 'close');
      await untilNames(said[1], 'kept');
    } finally {
      await server.stop();
    }
  });

  it('loses its temporary cluster when it is killed, with all branches and its gateway', async () => {
    killGroup(owner.child);
    await eventually('nothing is left', isClean);
    assert.ok(await portIsFree(owner.said.port));
  });

  it('loses a cluster that it was still creating', async () => {
    // initdb is too brief to be found reliably among the processes, so it waits here for its password.
    const fifo = temp.path('password');
    execFileSync('mkfifo', ['-m', '644', fifo]);
    const options = JSON.stringify({ storageNodes: 1, initdbArgs: [`--pwfile=${fifo}`] });
    const { child } = await run(`void aurora.createCluster(${options}); return null;`);
    const writer = await eventually('initdb asks for the password', () =>
      fs.open(fifo, constants.O_WRONLY | constants.O_NONBLOCK).catch((err: NodeJS.ErrnoException) => {
        if (err.code !== 'ENXIO') throw err; // no reader yet
        return null;
      }),
    ).finally(() => fs.rm(fifo));
    await writer.writeFile('secret\n').finally(() => writer.close());
    child.kill('SIGKILL');
    await eventually('nothing is left', isClean);
  });
});
