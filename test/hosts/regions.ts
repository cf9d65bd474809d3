/**
 * npm run test:long -- regions: two clusters in network namespaces (root, iproute2), of which one follows the other over a
 * line that takes DELAY_MS (50) each way. A client near both writes all the time, through SWITCHOVERS (10), a partition that
 * heals, a forced promotion during another, and the failback. Fails when an acknowledged row is missing, unless the forced
 * promotion has reported its loss and the rewind has kept it. Prints Markdown.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFile } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { numberSetting, print, say, table, timed } from '../../bench/benchmark.js';
import type { Promoted } from '../../src/cluster/follow/mode-change.js';
import type { FollowStatus } from '../../src/compute/control/status.js';
import { eventually } from '../helpers/cluster.js';
import { LOADER, missingRows, PASSWORD, PORT, Writer, type Written } from './cluster.js';
import { Hosts, whyNoHosts } from './network.js';
import { quoted, seconds, TIMEOUT_MS, type } from './scenario.js';

const [EAST, WEST, CLIENT] = [1, 2, 3];
const FAR_LINK = fileURLToPath(new URL('./far-link.ts', import.meta.url));
const delayMs = numberSetting('DELAY_MS', 50);
const switchovers = numberSetting('SWITCHOVERS', 10);
const other = (region: number): number => EAST + WEST - region;

class Regions {
  primary = EAST;
  /** By region: the URL at which it reaches the other's gateway. */
  private readonly urls = new Map<number, string>();

  constructor(private readonly hosts: Hosts) {}

  async start(): Promise<void> {
    const { hosts } = this;
    for (const region of [EAST, WEST]) {
      hosts.export(region, { PGPASSWORD: PASSWORD });
      const line = [hosts.address(other(region)), String(PORT), String(delayMs)];
      const link = hosts.spawn(region, process.execPath, ['--import', LOADER, FAR_LINK, ...line]);
      const port = String(await once(link.stdout!, 'data')).trim();
      this.urls.set(region, `postgresql://postgres@127.0.0.1:${port}/postgres`);
    }
    await type(
      hosts,
      EAST,
      'aurora initdb --no-instructions --auth-local trust --locale C -E UTF8 && aurora start',
    );
    await this.value(EAST, `alter role postgres password '${PASSWORD}'`);
    await this.value(
      EAST,
      'create table written (id int primary key, at timestamptz default clock_timestamp())',
    );
    const rules = 'host all all samenet scram-sha-256\nhost replication all samenet scram-sha-256\n';
    await appendFile(path.join(await this.value(EAST, 'show data_directory'), 'pg_hba.conf'), rules);
    await type(hosts, EAST, 'aurora reload');
    await this.startGateway(EAST);
    const secret = path.join(hosts.directory(EAST), 'secret');
    await type(
      hosts,
      WEST,
      `aurora follow start ${this.urls.get(WEST)} --checkpoint fast --source-secret ${secret}`,
    );
    await this.startGateway(WEST);
  }

  async value(region: number, sql: string, ...flags: string[]): Promise<string> {
    return (await this.hosts.aurora(region, 'psql', ...flags, '-Atc', sql)).trim();
  }

  /** Returns once a new row has reached the standby region. */
  async rowArrives(): Promise<void> {
    const last = 'select coalesce(max(id), 0) from written';
    const now = Number(await this.value(this.primary, last));
    const hasLater = async (): Promise<boolean> =>
      Number(await this.value(other(this.primary), last).catch(() => 0)) > now;
    await eventually('a new row arrives', hasLater, TIMEOUT_MS);
  }

  async switchOver(): Promise<void> {
    const { hosts, primary } = this;
    const said = await type(hosts, primary, `aurora follow demote ${this.urls.get(primary)}`);
    await type(hosts, other(primary), `aurora follow promote --after ${quoted(said, /--after (\S+)/)}`);
    this.primary = other(primary);
    await this.rowArrives();
  }

  /** Cuts the line, and waits until the standby region has noticed. */
  async partition(): Promise<void> {
    await this.connect(false);
    const hasNoticed = async (): Promise<boolean> => {
      const { output } = await this.hosts.shell(other(this.primary), 'aurora follow status --json');
      return (JSON.parse(output) as FollowStatus).state === 'connecting';
    };
    await eventually('the standby region notices', hasNoticed, TIMEOUT_MS);
  }

  async connect(isConnected: boolean): Promise<void> {
    for (const region of [EAST, WEST]) await this.hosts.connectTo(region, [other(region)], isConnected);
  }

  /** Returns the branch that keeps the transactions which the new primary never got. */
  async rejoin(region: number): Promise<string> {
    const said = await type(this.hosts, region, `aurora follow start ${this.urls.get(region)} --rewind`);
    return quoted(said, /in branch "(.*)"/);
  }

  async whileWriting(work: () => Promise<void>): Promise<Written> {
    // The writer begins with row 1.
    await this.value(this.primary, 'delete from written');
    await this.assertEqual();
    const writer = await Writer.start(this.hosts, CLIENT, 2);
    await this.rowArrives();
    await work();
    return writer.stop();
  }

  async assertNoLoss(written: Written): Promise<void> {
    assert.equal(await missingRows(this.hosts, this.primary, written), 0);
    await this.assertEqual();
  }

  async assertEqual(): Promise<void> {
    const digest = 'select md5(string_agg(w::text, null order by id)) from written w';
    const expected = await this.value(this.primary, digest);
    const isEqual = async (): Promise<boolean> =>
      (await this.value(other(this.primary), digest).catch(() => null)) === expected;
    await eventually('both regions have the same rows', isEqual, TIMEOUT_MS);
  }

  private async startGateway(region: number): Promise<void> {
    const { hosts } = this;
    const address = hosts.address(region);
    void hosts.shell(
      region,
      `aurora gateway --listen ${address} -p ${PORT} --read-port ${PORT + 1} --silent`,
    );
    const ask = `aurora isready -h ${address} -p ${PORT + 1}`;
    await eventually(
      'the gateway serves',
      async () => (await hosts.shell(region, ask)).status === 0,
      TIMEOUT_MS,
    );
  }
}

async function run(hosts: Hosts): Promise<(string | number)[][]> {
  const regions = new Regions(hosts);
  const rows: (string | number)[][] = [];
  const report = (what: string, { acknowledged, longestWaitMs }: Written, lost = 0): void =>
    void rows.push([what, acknowledged, lost, seconds(longestWaitMs)]);
  const losesNothing = async (what: string, work: () => Promise<void>): Promise<void> => {
    say(`== ${what}`);
    const written = await regions.whileWriting(work);
    await regions.assertNoLoss(written);
    report(what, written);
  };
  await regions.start();
  await losesNothing(`${switchovers} switchovers`, async () => {
    for (let i = 0; i < switchovers; i++) await regions.switchOver();
  });
  await losesNothing('a partition that heals', async () => {
    await regions.partition();
    await regions.connect(true);
    say(`caught up after ${seconds(await timed(() => regions.rowArrives()))}`);
  });

  const former = regions.primary;
  let lastCommitAt = '';
  const written = await regions.whileWriting(async () => {
    await regions.partition();
    await type(hosts, other(former), 'aurora follow promote', 1);
    const promoted = JSON.parse(
      await hosts.aurora(other(former), 'follow', 'promote', '--force', '--json'),
    ) as Promoted;
    lastCommitAt = promoted.lastCommitAt!;
  });
  regions.primary = other(former);
  const lost = await missingRows(hosts, regions.primary, written);
  await regions.value(regions.primary, 'insert into written values (-1)');
  await regions.connect(true);
  const kept = await regions.rejoin(former);
  await regions.assertEqual();
  // The client has one transaction at a time, so exactly the rows that were begun after the reported commit are lost.
  const later = `select count(*) from written where id <= ${written.acknowledged} and at > '${lastCommitAt}'::timestamptz + '1 ms'`;
  assert.ok(lost > 0);
  assert.equal(Number(await regions.value(former, later, '--branch', kept)), lost);
  report('a forced promotion in a partition', written, lost);

  await losesNothing('the failback', () => regions.switchOver());
  return rows;
}

const why = whyNoHosts();
if (why !== null) {
  say(`npm run test:long -- regions: ${why}`);
  process.exit(1);
}
const hosts = await Hosts.create(CLIENT);
// Daemons are detached, and would outlive an interrupted run.
const interrupted = (): void => void hosts.destroy().finally(() => process.exit(1));
process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
try {
  print(table(['', 'Rows acknowledged', 'Lost', "The client's longest wait"], await run(hosts)));
} catch (err) {
  say(await hosts.computeLogs([EAST, WEST], 30));
  throw err;
} finally {
  await hosts.destroy();
}
