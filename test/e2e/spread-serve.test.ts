/** Hosts that run `aurora serve` spread their pages, grow to four, roll, and lose each volume in turn. */
import assert from 'node:assert/strict';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { DROP_TEMPLATES } from '../helpers/small-catalog.js';
import { statusOn } from '../hosts/cluster.js';
import { whyNoHosts } from '../hosts/network.js';
import { MEMBERS, ServedHosts } from '../hosts/served.js';
import { printOnFailure } from '../helpers/fixture.js';

const FOURTH = 4;
const ALL = [...MEMBERS, FOURTH];
const SUM = 'select sum(n) from numbers';

describe('aurora serve on a spread cluster', function () {
  this.timeout(PATIENCE_MS * 10);
  let served: ServedHosts;

  before(async function () {
    if (whyNoHosts() !== null) this.skip();
    served = await ServedHosts.create(1);
    for (const host of MEMBERS) served.start(host);
    await served.ready(...MEMBERS);
    await served.sql(1, ...DROP_TEMPLATES, 'create table numbers as select generate_series(1, 1000) n');
    await served.hosts.aurora(1, 'branch', 'create', 'kept', '--no-compute');
    await served.hosts.aurora(1, 'storage', 'configure', '--copies', '3');
  });
  after(() => served?.destroy());
  printOnFailure(() => served.describe());

  it('takes a fourth host as a page node', async () => {
    served.configure(ALL);
    served.start(FOURTH);
    await served.ready(FOURTH);
    await served.hosts.aurora(FOURTH, 'inspect', 'placement', '--wait');
    const { storage } = await statusOn(served.hosts, FOURTH);
    assert.deepEqual(
      storage.map(({ member }) => member),
      ['voter', 'voter', 'voter', 'page node'],
    );
    assert.ok(storage.every(({ groups }) => groups!.held! > 0));
  });

  it('rolls', async () => {
    for (const host of ALL) {
      assert.equal(await served.signal(host, 'SIGTERM'), 0);
      await served.sql((host % ALL.length) + 1, 'insert into numbers values (0)');
      served.start(host);
      await served.ready(host);
    }
  });

  it('is ready after the loss of its volume only when all pages have their copies again', async () => {
    for (const host of ALL) {
      await served.loseVolume(host);
      served.start(host);
      await served.ready(host);
      const { placement, storage } = await statusOn(served.hosts, host);
      assert.deepEqual([placement!.groupsLackingCopies, storage.length], [0, ALL.length]);
    }
    assert.equal(await served.sql(FOURTH, SUM), '500500');
    assert.equal(await served.hosts.aurora(2, 'psql', '--branch', 'kept', '-Atc', SUM), '500500\n');
    await served.until(
      1,
      'finds nothing wrong',
      async () => (await served.hosts.shell(1, 'aurora status --check')).status === 0,
    );
  });
});
