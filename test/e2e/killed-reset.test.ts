/** A reset that is killed at each of its steps is undone or completed by the next command. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { rootOfBranch } from '../../src/cluster/branches/registry/branch-directory.js';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { pollUntil } from '../../src/base/time/waiting.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { runsHere } from '../../src/cluster/computes/here.js';
import { thorough } from '../helpers/thorough.js';

describe('a reset that is killed', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let rig: MembersRig;
  let home: string;

  const names = (): string[] =>
    readRegistry(home).stored.map(({ branch, volumeId }) => branch?.name ?? volumeId);
  const onDev = (sql: string): Promise<string> =>
    rig.aurora('psql', '--branch', 'dev', '-Atqc', sql, 'postgres');

  async function killResetWhen(hasCome: () => boolean, ...args: string[]): Promise<void> {
    let child: ChildProcess | undefined;
    const ended = rig.run(['branch', 'reset', 'dev', ...args], { started: (one) => (child = one) });
    const isKilled = (): boolean => {
      if (!child || child.exitCode !== null) return child !== undefined;
      return hasCome() && child.kill('SIGKILL');
    };
    await pollUntil(isKilled, PATIENCE_MS, 2);
    assert.equal((await ended).status, null);
  }

  async function assertFinished(rows: string, branches = ['dev']): Promise<void> {
    assert.deepEqual(names(), branches);
    assert.ok(runsHere(rootOfBranch(home, 'dev')), 'its server runs');
    assert.equal((await onDev('select count(*) from item')).trim(), rows);
    assert.deepEqual(readdirSync(path.join(home, 'replacements')), []);
  }

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1 });
    rig = await MembersRig.of(cluster);
    home = cluster.layout.root;
    await cluster.sql('create table item (id int)');
    await rig.aurora('branch', 'create', 'dev');
    await onDev('insert into item values (1)');
  });
  after(() => cluster?.destroy());

  it('while it makes the new volume leaves no trace', async () => {
    await killResetWhen(() => names().length === 2);
    assert.match(
      (await rig.run(['branch', 'list'])).stderr,
      /undoing an interrupted reset or restore of branch "dev"/,
    );
    await assertFinished('1');
  });

  it('after it has stopped the server is reported by status, and finished by a restart', async () => {
    const root = rootOfBranch(home, 'dev');
    await killResetWhen(() => !runsHere(root));
    const isExchanged = rootOfBranch(home, 'dev') !== root;
    assert.match((await rig.run(['status'])).stderr, /reset or restore of a branch was interrupted/);
    await rig.aurora('restart');
    await assertFinished(isExchanged ? '0' : '1');
  });

  thorough(
    'after the exchange is completed, and keeps the previous state only if that was asked for',
    async () => {
      for (const kept of [[], ['saved']]) {
        await onDev('insert into item values (1)');
        const root = rootOfBranch(home, 'dev');
        const args = kept.flatMap((name) => ['--preserve-under-name', name]);
        await killResetWhen(() => rootOfBranch(home, 'dev') !== root, ...args);
        assert.match((await rig.run(['branch', 'list'])).stderr, /completing an interrupted reset/);
        await assertFinished('0', ['dev', ...kept]);
      }
    },
  );
});
