/** The three recipes of docs/migrate/FOLLOWING.md, run from the page's own text. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { PROGRAM } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { PASSWORD, startFollowedServer, type FollowedServer } from '../helpers/followed-server.js';
import { GatewayProcess } from '../helpers/gateway-process.js';

const run = promisify(execFile);
const PAGE = readFileSync(new URL('../../docs/migrate/FOLLOWING.md', import.meta.url), 'utf8');

function blocksUnder(heading: string, language = 'sh'): string[] {
  const section = PAGE.split(/^##+ /m).find((text) => text.startsWith(`${heading}\n`));
  assert.ok(section, `the page has no heading "${heading}"`);
  return [...section.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, 'gms'))].map(
    ([, block]) => block!,
  );
}

const PREPARE = blocksUnder('Prepare the source', 'sql')[0]!.trim().split('\n');
/** One storage node is enough here, and PostgreSQL's programs must not run as root. */
const FUNCTIONS = `
aurora() { if [ "$1 $2" = "follow start" ]; then set -- "$@" --storage-nodes 1 -p "$PORT"; fi; "$NODE" "$PROGRAM" "$@"; }
pg_controldata() { "$BINDIR/pg_controldata" "$@"; }
pg_ctl() { HOME="$OLD_DATA" $AS_POSTGRES "$BINDIR/pg_ctl" "$@"; }`;

/** Returns the standard output and then the standard error. */
async function shell(block: string, cluster: TestCluster, env: Record<string, string>): Promise<string> {
  const { stdout, stderr } = await run('bash', ['-eo', 'pipefail', '-c', `${FUNCTIONS}\n${block}`], {
    cwd: cluster.root,
    env: {
      ...process.env,
      NODE: process.execPath,
      PROGRAM,
      PORT: String(cluster.port || (await freePort())),
      PSQLRC: '/dev/null',
      PGPASSWORD: PASSWORD,
      ...env,
    },
    timeout: 120_000,
  }).catch(async (err: Error) => Promise.reject(new Error(`${err.message}\n${await cluster.logs()}`)));
  return stdout + stderr;
}

/** The page's directory is a link to the test cluster's. */
async function placeAs(name: string): Promise<TestCluster> {
  const cluster = await TestCluster.place();
  await fs.mkdir(cluster.layout.root);
  await fs.symlink(cluster.layout.root, path.join(cluster.root, name));
  return cluster;
}

const ids = async (server: Pick<TestCluster, 'sql'>): Promise<unknown> =>
  (await server.sql('select array_agg(id order by id) as ids from customer'))[0]!['ids'];
const CUSTOMERS = `create table customer (id int primary key, email text); insert into customer values (1, 'a@real.example')`;

describe('the recipes for following a PostgreSQL server', function () {
  this.timeout(300_000);
  let source: FollowedServer;
  let cluster: TestCluster;
  let env: Record<string, string>;
  const slots = (): Promise<unknown[]> => source.sql('select from pg_replication_slots');

  before(async () => {
    source = await startFollowedServer({}, PREPARE);
    await source.sql('create role app login');
    await source.sql('create database shop');
    for (const database of ['postgres', 'shop']) await source.sql(CUSTOMERS, database);
    const { runAs, bindir } = source.install;
    const AS_POSTGRES = runAs ? `setpriv --reuid ${runAs.uid} --regid ${runAs.gid} --clear-groups` : '';
    env = { SOURCE: source.url, OLD_DATA: source.dataDir, BINDIR: bindir, AS_POSTGRES };
  });
  afterEach(() => cluster.destroy());
  after(() => source.destroy());

  it('give masked previews of production, and leave nothing behind there', async () => {
    cluster = await placeAs('copy');
    const [start, stop] = blocksUnder('Previews of production');
    const said = await shell(start!, cluster, env);
    cluster.poll();
    assert.match(said, /^following localhost:\d+: streaming, /m);
    assert.match(said, /^note: the data is [\d.]+ s behind localhost:\d+$/m);
    assert.doesNotMatch(said, /warning/);
    const query = `AURORA_HOME=./copy aurora psql --branch pr-42 -Atc 'select email from customer' shop`;
    assert.equal(await shell(query, cluster, env), '1@example.org\n');
    assert.deepEqual(await source.sql('select email from customer', 'shop'), [{ email: 'a@real.example' }]);
    assert.equal((await slots()).length, 1);
    await shell(stop!, cluster, env);
    assert.deepEqual(await slots(), []);
  });

  it('move a database in, with the old server as a standby', async () => {
    cluster = await placeAs('new');
    const [start, cutOver, wayBack] = blocksUnder('Moving in');
    assert.doesNotMatch(await shell(start!, cluster, env), /warning/);
    cluster.poll();
    await source.sql('insert into customer values (2)');
    assert.match(await shell(cutOver!, cluster, env), /^main is writable; .* whose last commit is of 2/m);
    await cluster.sql('insert into customer values (3)');
    assert.deepEqual(await ids(cluster), [1, 2, 3]);
    const place = `port = ${source.port}\nunix_socket_directories = '${source.socketDir}'\n`;
    await fs.appendFile(path.join(source.dataDir, 'postgresql.auto.conf'), place);
    const password = encodeURIComponent(PASSWORD).replaceAll("'", '%27');
    const NEW = `postgresql://replicator:${password}@127.0.0.1:${cluster.port}`;
    try {
      await shell(wayBack!, cluster, { ...env, NEW });
      await eventually('the old server has the new row', async () => String(await ids(source)) === '1,2,3');
      assert.deepEqual(await slots(), []);
    } catch (cause) {
      throw new Error(await fs.readFile(path.join(source.dataDir, 'standby.log'), 'utf8'), { cause });
    } finally {
      await shell('pg_ctl stop -D "$OLD_DATA" -m immediate || true', cluster, env);
    }
  });
});

describe('the recipes for a second region', function () {
  this.timeout(300_000);
  const regions = {} as Record<'east' | 'west', TestCluster>;
  const gateways: GatewayProcess[] = [];
  const env: Record<string, string> = {};
  /** A block's first line names its region. */
  const inRegion = (block: string, more: Record<string, string> = {}): Promise<string> => {
    const region = regions[/^# (\w+)/.exec(block)![1] as 'east' | 'west'];
    return shell(block, region, { ...env, ...more, AURORA_HOME: region.layout.root });
  };
  const addGateway = async (name: 'east' | 'west'): Promise<void> => {
    gateways.push(await GatewayProcess.start(regions[name].layout.root));
    env[name.toUpperCase()] = `postgresql://replicator@127.0.0.1:${gateways.at(-1)!.ports.write}`;
  };
  const arrives = (name: 'east' | 'west', expected: string): Promise<unknown> =>
    eventually(
      `the ${name} has ${expected}`,
      async () => String(await ids(regions[name]).catch(() => '')) === expected,
    );

  before(async () => {
    const east = (regions.east = await TestCluster.start({ storageNodes: 1 }));
    const west = (regions.west = await TestCluster.place());
    for (const text of [...PREPARE, CUSTOMERS]) await east.sql(text);
    await fs.copyFile(east.layout.secret, path.join(west.root, 'east-secret'));
    await addGateway('east');
  });
  after(async () => {
    for (const gateway of gateways) await gateway.stop();
    for (const region of Object.values(regions)) await region.destroy();
  });

  it('make a standby, which gets rows and settings, and refuses writers', async () => {
    const { east, west } = regions;
    const port = await freePort();
    await assert.rejects(west.manager.follow.start(env['EAST']!, { port }), /its secret is needed/);
    await assert.rejects(east.manager.follow.demote(env['EAST']!), /names no cluster that follows/);
    await inRegion(blocksUnder('A second region')[0]!);
    west.poll();
    await addGateway('west');
    await east.manager.settings.set([{ name: 'work_mem', value: '11MB' }]);
    await east.manager.restart();
    await east.sql('insert into customer values (2)');
    await arrives('west', '1,2');
    await assert.rejects(new pg.Client(env['WEST']).connect(), /read-only while it follows 127\.0\.0\.1:/);
    await assert.rejects(west.manager.follow.promote(), /the source at .* is running/);
  });

  it('switch over without a loss', async () => {
    const { east, west } = regions;
    const [demote, promote] = blocksUnder('Switch over');
    await east.sql('insert into customer values (3)');
    const LSN = /--after (\S+)/.exec(await inRegion(demote!))![1]!;
    assert.deepEqual(await east.manager.follow.demote(env['WEST']!), { lsn: LSN });
    await assert.rejects(west.manager.follow.promote({ after: '0/1' }), { code: 'FOLLOW_INCOMPLETE' });
    await assert.rejects(west.manager.follow.promote(), { code: 'FOLLOW_INCOMPLETE' });
    await inRegion(promote!, { LSN });
    await west.sql('insert into customer values (4)');
    assert.deepEqual(await west.sql('show work_mem'), [{ work_mem: '11MB' }]);
    await arrives('east', '1,2,3,4');
    await assert.rejects(east.sql('insert into customer values (0)'), /read-only/);
    await assert.rejects(east.manager.follow.promote({ after: LSN }), { code: 'FOLLOW_INCOMPLETE' });
  });

  it('rejoin after a forced promotion, and keep the lost transactions in a branch', async () => {
    const { east, west } = regions;
    const [force, rewind] = blocksUnder('After a disaster');
    await east.stop();
    await west.sql('insert into customer values (5)');
    await west.stop('immediate');
    await east.start();
    assert.match(await inRegion(force!), /may still accept writes/);
    await east.sql('insert into customer values (6)');
    await eventually('its gateway admits writers', async () => (await gateways[0]!.health()).status === 200);
    await assert.rejects(west.manager.follow.start(env['EAST']!), /main has a primary of its own/);
    const kept = /in branch "(.*)"/.exec(await inRegion(rewind!))![1]!;
    await east.sql('insert into customer values (7)');
    await arrives('west', '1,2,3,4,6,7');
    const query = `# west\naurora psql --branch ${kept} -Atc 'select max(id) from customer' postgres`;
    assert.match(await inRegion(query), /^5$/m);
    const { lsn } = await east.manager.follow.demote(env['WEST']!);
    await west.manager.follow.promote({ after: lsn });
    await west.sql('insert into customer values (8)');
    await arrives('east', '1,2,3,4,6,7,8');
  });
});
