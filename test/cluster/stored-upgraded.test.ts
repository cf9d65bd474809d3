/** A cluster whose main an earlier release has changed twice opens in this one, as do its backups: stored/upgraded/make.sh. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import type { ShownPeriod } from '../../src/cluster/restore/in-place.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { tempDirectory } from '../helpers/fixture.js';

/** The volumes that were main, and the rows that each had added to the source's 500 when its time was noted. */
const ADDED = {
  first: 'promoted mistake',
  restored: 'promoted restored',
  upgraded: 'promoted restored upgraded',
};
type Stage = keyof typeof ADDED;

const STATE = `set enable_seqscan = off;
  select current_setting('server_version_num')::int / 10000, count(*) filter (where id <= 500),
    string_agg(v, ' ' order by id) filter (where id > 500) from item where id > 0`;
const stateOf = (stage: Stage): string => `${stage === 'upgraded' ? 18 : 17}|500|${ADDED[stage]}`;

describe('a cluster that e4d11911 has followed, promoted, restored, upgraded and killed', function () {
  this.timeout(PATIENCE_MS * 4);
  let dir: string;
  let remove: () => Promise<void>;
  let root: string;

  const run = async (...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await aurora(args, { env: { AURORA_HOME: root } });
    assert.equal(status, 0, `aurora ${args.join(' ')}: ${stdout}${stderr}`);
    return stdout.trim();
  };
  const expected = (name: string): string => readFileSync(path.join(root, 'expected', name), 'utf8').trim();
  const backups = (stage: Stage): string => `file://${root}/backups/${expected(`${stage}.id`)}`;
  const state = (...args: string[]): Promise<string> => run('psql', 'postgres', ...args, '-qXAtc', STATE);
  const restored = async (url: string, ...target: string[]): Promise<string> => {
    const port = String(await freePort());
    const copy = path.join(dir, port);
    await run('restore', url, '-D', copy, '-p', port, '--storage-nodes', '1', ...target);
    await run('start', '-D', copy);
    const found = await aurora(['psql', 'postgres', '-qXAtc', STATE], { env: { AURORA_HOME: copy } });
    await run('stop', '-D', copy, '-m', 'immediate');
    return (found.stdout + found.stderr).trim();
  };

  before(async () => {
    ({ dir, remove } = await tempDirectory());
    root = await unpackCluster('upgraded/e4d11911', dir);
    await run('start', '-p', String(await freePort()));
  });
  after(async () => {
    for (const each of readdirSync(dir))
      await aurora(['stop', '-m', 'immediate', '-D', path.join(dir, each)]);
    await remove();
  });

  it('has all its rows, and sound tables and indexes', async () => {
    assert.equal(await state(), stateOf('upgraded'));
    await run('pg_amcheck', '--install-missing', '--heapallindexed', 'postgres');
  });

  it('has backups that are intact', async () => {
    for (const stage of Object.keys(ADDED) as Stage[]) await run('backup', 'verify', '--all', backups(stage));
  });

  // That release has archived the drop of all databases in the first volume, when it was given up.
  for (const stage of ['first', 'restored'] as const)
    it(`is restored from the backups of the ${stage} volume`, async () => {
      assert.equal(await restored(backups(stage)), stateOf(stage));
    });

  it('gets a history of main, and gives it to its backups', async () => {
    const { history } = JSON.parse(await run('restore', '--json')) as { history: ShownPeriod[] };
    assert.deepEqual(
      history.map(({ volumeId, reason, postgresMajor }) => [volumeId, reason, postgresMajor]),
      [
        [expected('first.id'), 'creation', 17],
        [expected('restored.id'), null, 17],
        [expected('upgraded.id'), 'upgrade', 18],
      ],
    );
    assert.equal(await state('--as-of', expected('restored.time')), stateOf('restored'));
    const url = `file://${root}/backups`;
    assert.match((await aurora(['restore', url])).stderr, /PostgreSQL 17, [^]*PostgreSQL 18, /);
    await run('backup', 'configure', '--to', url);
    await eventually('a node has written it', async () => (await aurora(['restore', url])).status === 0);
    assert.equal(await restored(url, '--target-time', expected('upgraded.time')), stateOf('upgraded'));
  });

  it('undoes its upgrade, and still knows what main had meanwhile', async () => {
    await run('upgrade', '--undo');
    assert.equal(await state(), stateOf('restored'));
    assert.equal(await state('--as-of', expected('upgraded.time')), stateOf('upgraded'));
  });
});
