/** Three hosts with the same settings form a cluster, roll, and take their places again with other volumes. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { DROP_TEMPLATES } from '../helpers/small-catalog.js';
import { PASSWORD } from '../hosts/cluster.js';
import { whyNoHosts } from '../hosts/network.js';
import { MEMBERS, SECRET, ServedHosts } from '../hosts/served.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('aurora serve on three hosts', function () {
  this.timeout(PATIENCE_MS * 10);
  useColdStarts();
  let served: ServedHosts;
  let volume: string;
  let rows = 0;
  const directory = (host: number): string => served.hosts.directory(host);
  /** Host 1's directory from before the others had joined. */
  const snapshot = (): string => path.join(served.hosts.root, 'snapshot');

  /** Adds a row through a host's gateway, and checks that all earlier ones are there. */
  async function write(host: number): Promise<void> {
    const all = await served.sql(
      host,
      `insert into written values (${rows + 1})`,
      'table written order by id',
    );
    rows++;
    assert.deepEqual(
      all.split('\n').map(Number),
      Array.from({ length: rows }, (_, i) => i + 1),
    );
  }

  before(async function () {
    const why = whyNoHosts();
    if (why !== null) {
      process.stderr.write(`skipped, aurora serve on three hosts: ${why}\n`);
      this.skip();
    }
    served = await ServedHosts.create();
  });

  after(() => served?.destroy());
  printOnFailure(() => served.describe());

  it('makes no cluster while a peer is silent, or has another secret', async () => {
    served.start(3);
    served.start(1);
    await served.says(1, /waiting: .* none: 10\.66\.0\.2:5439 does not answer$/m);
    assert.match(await served.probe(1, '/live'), /^HTTP\/1.1 200/);
    assert.match(await served.probe(1, '/ready'), /^HTTP\/1.1 503[^]*10\.66\.0\.2:5439 does not answer/);
    served.hosts.export(2, { AURORA_SECRET: `not ${SECRET}` });
    served.start(2);
    await served.says(1, /10\.66\.0\.2:5439 has another secret/);
    assert.equal(await served.signal(2, 'SIGTERM'), 0);
    assert.ok(MEMBERS.every((host) => !existsSync(path.join(directory(host), 'cluster.db'))));
  });

  it('forms one cluster with three copies', async () => {
    served.hosts.export(2, { AURORA_SECRET: SECRET });
    served.start(2);
    // The others are held back, so that the first host's directory can be saved while it is the only member.
    await served.says(1, /creating a PostgreSQL/);
    for (const host of [2, 3]) await served.signal(host, 'SIGTERM');
    await served.ready(1);
    await served.sql(1, ...DROP_TEMPLATES, 'create table written (id int primary key)');
    assert.equal(await served.signal(1, 'SIGTERM'), 0);
    execFileSync('cp', ['-a', directory(1), snapshot()]);
    for (const host of MEMBERS) served.start(host);
    await served.ready(...MEMBERS);
    // Its cluster.db has not heard of the others, as after a crash just behind their joins, and they do not answer
    // as peers: so it is when tokens are given up.
    await served.powerOff(1);
    await fs.rm(path.join(directory(1), 'cluster.db-journal'), { force: true });
    await fs.copyFile(path.join(snapshot(), 'cluster.db'), path.join(directory(1), 'cluster.db'));
    assert.equal(
      Cluster.use(directory(1), ({ manifest }) => manifest.storageNodes.length),
      1,
    );
    served.hosts.export(1, { AURORA_SECRET: `not ${SECRET}` });
    served.start(1);
    served.hosts.export(1, { AURORA_SECRET: SECRET });
    await served.ready(...MEMBERS);
    volume = await served.assertOneCluster();
    await write(3);
    await served.hosts.aurora(2, 'branch', 'create', 'kept', '--no-compute');
    await served.hosts.aurora(2, 'branch', 'create', 'dozing', '--suspend-after', '1s');
    for (const host of MEMBERS) assert.doesNotMatch(served.output(host), new RegExp(`${SECRET}|${PASSWORD}`));
  });

  it('rolls, with a volume that is copied and one that its group may write', async () => {
    for (const host of MEMBERS) {
      assert.equal(await served.signal(host, 'SIGTERM'), 0);
      await write((host % 3) + 1);
      if (host === 2) {
        await fs.rename(directory(host), `${directory(host)}.old`);
        execFileSync('cp', ['-a', `${directory(host)}.old`, directory(host)]);
      } else if (host === 3) execFileSync('chmod', ['-R', 'g+rwX', directory(host)]);
      served.start(host);
      await served.ready(host);
      await write(host);
    }
  });

  it('rebuilds each host that loses its volume', async () => {
    for (const host of MEMBERS) {
      await served.loseVolume(host);
      served.start(host);
      await served.ready(host);
      assert.match(served.output(host), /storage node \d was at this address/);
      await write(host);
    }
    assert.equal(await served.assertOneCluster(), volume);
    // One has never had a server, and the other's was asleep on a host that has lost its volume.
    for (const branch of ['kept', 'dozing'])
      assert.equal(await served.hosts.aurora(1, 'psql', '--branch', branch, '-Atc', 'table written'), '1\n');
  });

  it('does not let an older volume outvote the only host that has the last commit', async () => {
    await served.hosts.shell(1, 'aurora promote host-10-66-0-1');
    await served.powerOff(2);
    execFileSync('cp', ['-a', directory(2), `${directory(2)}.older`]);
    served.start(2);
    await served.ready(2);
    await served.powerOff(3);
    await write(1);
    await served.powerOff(1);
    await served.loseVolume(2);
    await fs.rename(`${directory(2)}.older`, directory(2));
    for (const host of [2, 3]) served.start(host);
    await served.says(
      2,
      /waiting: this directory is a copy, and may lack commits that only 10\.66\.0\.1:5440 has/,
    );
    served.start(1);
    await served.ready(...MEMBERS);
    await write(2);
  });

  it('does not serve a volume from before the others joined', async () => {
    await served.loseVolume(1);
    await fs.rename(snapshot(), directory(1));
    await served.hosts.connect(1, false);
    served.start(1);
    await served.says(1, /waiting: this host has all copies, unless its directory is out of date/);
    await served.hosts.connect(1, true);
    await served.ready(1);
    await write(1);
    assert.equal(await served.assertOneCluster(), volume);
  });
});
