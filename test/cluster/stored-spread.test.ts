/** A spread cluster whose daemons were killed under an earlier release opens in this one: stored/spread/make.sh. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import type { NewApiKey } from '../../src/api/store/keys.js';
import { freePort } from '../../src/cluster/ports.js';
import { aurora } from '../commands/cli.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { tempDirectory } from '../helpers/fixture.js';
import { withApiKeys } from '../helpers/api-keys.js';

/** The part of `aurora inspect placement --groups --json` that is stored. */
interface Shown {
  placement: { copies: number; replaceAfterMs: number };
  nodes: { id: string; voter: boolean }[];
  groups: { named: string[]; holders: string[] }[];
}

describe('a spread cluster that was made by 2d4df45c, and killed,', function () {
  this.timeout(PATIENCE_MS * 3);
  let remove: () => Promise<void>;
  let root: string;

  const run = async (...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await aurora(args, { env: { AURORA_HOME: root } });
    assert.equal(status, 0, `aurora ${args.join(' ')}: ${stdout}${stderr}`);
    return stdout.trim();
  };
  const expected = (name: string): unknown =>
    JSON.parse(readFileSync(path.join(root, 'expected', `${name}.json`), 'utf8'));
  const ITEMS = 'select v, count(*) from item group by v order by v';
  const sql = (branch: string, text: string): Promise<string> =>
    run('psql', 'postgres', '--branch', branch, '-qXAtc', text);

  before(async () => {
    const temp = await tempDirectory();
    remove = temp.remove;
    root = await unpackCluster('spread/2d4df45c', temp.dir);
    await run('start', '-p', String(await freePort()));
  });
  after(async () => {
    await aurora(['stop', '-m', 'immediate'], { env: { AURORA_HOME: root } });
    await remove();
  });

  it('has its votes, and every group on the same nodes', async () => {
    const stored = ({ placement, nodes, groups }: Shown): unknown => [
      [placement.copies, placement.replaceAfterMs],
      nodes.map(({ id, voter }) => [id, voter]),
      groups.map(({ named, holders }) => [named, holders]),
    ];
    const shown = JSON.parse(await run('inspect', 'placement', '--wait', '--groups', '--json')) as Shown;
    assert.deepEqual(stored(shown), stored(expected('placement') as Shown));
  });

  it('has the rows of its last commit, and those of its branch, and accepts more', async () => {
    assert.equal(await sql('dev', ITEMS), 'dev|100\nmain|400');
    assert.equal(await sql('main', `insert into item values (0, 'new'); ${ITEMS}`), 'main|400\nnew|1');
  });

  it('knows its API keys', () => {
    const found = ['admin', 'ci', 'former'].map((name) => {
      const key = withApiKeys(root, (keys) => keys.find((expected(name) as NewApiKey).key));
      return [key?.name, key?.isRestricted, key?.state];
    });
    assert.deepEqual(found, [
      ['admin', false, 'active'],
      ['ci', true, 'active'],
      ['former', false, 'revoked'],
    ]);
  });
});
