/** A destination is tried out by the storage nodes, which do the writing, and `status --check` notices when it fails. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, renameSync } from 'node:fs';
import path from 'node:path';
import { backupsInUse, configureBackup } from '../../src/cluster/backup/configure.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { succeeded } from '../helpers/fixture.js';

describe('the destination of backups', function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let directory: string;
  const run = (...args: string[]): Promise<CliResult> =>
    aurora([...args, '-D', cluster.layout.root], { cwd: cluster.root });

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1 });
    directory = path.join(cluster.root, 'backups');
    mkdirSync(directory);
  });
  after(() => cluster?.destroy());

  it('is refused if only the command can write to it', async () => {
    // Each process finds its own working directory there.
    const { status, stderr } = await run('backup', 'configure', '--to', 'file:///proc/self/cwd/backups');
    assert.equal(status, 1);
    assert.match(stderr, /storage node 1 cannot write to file:[^]*ReadWritePaths/);
    assert.deepEqual([readdirSync(directory), (await cluster.status()).backup], [[], null]);
  });

  it("is configured once by a service's settings, and makes status --check fail while it is away", async () => {
    const { root } = cluster.layout;
    const choice = { to: `file://${directory}`, retentionMs: 7_200_000, isRepeated: true };
    const { version } = (await configureBackup(root, choice)).settings;
    await eventually('a base backup', async () => (await cluster.status()).backup?.base);
    await configureBackup(root, choice);
    assert.equal((await backupsInUse(root)).settings.version, version);
    succeeded(await run('status', '--check'));

    renameSync(directory, `${directory}.away`);
    mkdirSync(directory);
    await assert.rejects(configureBackup(root, choice), { code: 'BACKUP_NONE' });
    await cluster.sql('create table unarchived ()');
    await eventually('a problem', async () => (await cluster.status()).backup?.problem);
    assert.equal((await run('status', '--check')).status, 1);
  });
});
