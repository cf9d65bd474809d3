/**
 * Branches that an earlier release made open in this one, which can then restore the cluster in place:
 * stored/branches/make.sh.
 */
import assert from 'node:assert/strict';
import { aurora } from '../commands/cli.js';
import { freePort } from '../../src/cluster/ports.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { tempDirectory } from '../helpers/fixture.js';

describe('branches that were made by 9426090', function () {
  this.timeout(PATIENCE_MS * 3);
  let remove: () => Promise<void>;
  let root: string;

  const run = async (...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await aurora(args, { env: { AURORA_HOME: root } });
    assert.equal(status, 0, `aurora ${args.join(' ')}: ${stderr}`);
    return stdout.trim();
  };
  const items = (branch: string): Promise<string> =>
    run(
      'psql',
      'postgres',
      '--branch',
      branch,
      '-XAtc',
      'select v, count(*) from item group by v order by v',
    );

  before(async () => {
    const temp = await tempDirectory();
    remove = temp.remove;
    root = await unpackCluster('branches/9426090', temp.dir);
  });
  after(async () => {
    await aurora(['stop', '-m', 'immediate'], { env: { AURORA_HOME: root } });
    await remove();
  });

  it('keep their data, even when one of them becomes main', async () => {
    await run('start', '-p', String(await freePort()));
    assert.deepEqual(
      [await items('main'), await items('dev'), await items('inner')],
      ['main|400', '', 'dev|100\nmain|400'],
    );
    await run('restore', '--to', 'inner');
    assert.equal(await items('main'), 'dev|100\nmain|400');
    const [kept] = (JSON.parse(await run('restore', '--json')) as { kept: { name: string }[] }).kept;
    assert.equal(await items(kept!.name), 'main|400');
  });
});
