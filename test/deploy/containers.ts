/** The image under Podman: one container as docs/operate/SERVICE.md runs it, and the shipped Compose file. Started by run.ts. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { neon, neonConfig, Pool } from '@neondatabase/serverless';
import ws from 'ws';
import { selfSigned } from '../api/certificate.js';
import { healthy, IMAGE, inspect, lastOutput, startPodman } from './podman.js';
import {
  answers,
  assertLogs,
  attempt,
  PASSWORD,
  PATIENCE_MS,
  ROOT,
  SECRET,
  sh,
  showOnFailure,
  sql,
  TEMPLATES,
  until,
  urlOf,
  whileWriting,
} from './shell.js';

before(function () {
  this.timeout(5 * PATIENCE_MS);
  return startPodman();
});

describe('one container', function () {
  // Other ports outside than inside, so that a URL with the container's own cannot work by chance.
  const main = urlOf('localhost:15432', 'shop');
  const run = (...options: string[]): Promise<string> =>
    sh(
      `podman run --detach --name db -v data:/data -p 15432:6432 -p 18080:8080 -p 14444:4444 \
         -e AURORA_PUBLIC_ADDRESS=localhost:15432 -e POSTGRES_DB=shop -e "POSTGRES_PASSWORD=$1" "\${@:2}"`,
      PASSWORD,
      ...options,
      IMAGE,
    );
  const urlIn = (json: string): string => (JSON.parse(json) as { url: string }).url;
  let branch: string;
  showOnFailure(this, lastOutput);
  after(() => sh('podman rm --all --force --time 0'));

  it('serves main as soon as it is healthy', async () => {
    await run();
    await healthy('db');
    await sql(main, 'create table item as select 1 as id');
    assert.match(
      (await attempt('psql -w "$1"', 'postgresql://postgres:wrong@localhost:15432/shop')).stderr,
      /password/,
    );
    assertLogs(await sh('podman logs db 2>&1'));
  });

  it('hands out URLs of branches that work from outside', async () => {
    const create =
      'AURORA_API_KEY=$2 node "$1/bin/run.js" branch create dev --api http://localhost:18080 -d shop --password --json';
    branch = urlIn(await sh(create, ROOT, PASSWORD));
    await sql(branch, 'insert into item values (2)');
    assert.equal(await sql(main, 'select count(*) from item'), '1');

    const created = await sh(
      `curl -sS --fail-with-body --noproxy '*' -H "Authorization: Bearer $1" --json "$2" http://localhost:18080/api/v2/projects/aurora/branches`,
      PASSWORD,
      JSON.stringify({ branch: { name: 'test' }, endpoints: [{ type: 'read_write' }] }),
    );
    const [uri] = (JSON.parse(created) as { connection_uris: { connection_uri: string }[] }).connection_uris;
    assert.equal(await sql(uri!.connection_uri, 'select count(*) from item'), '1');

    const inside = urlIn(await sh('podman exec db aurora branch create third -d shop --password --json'));
    assert.equal(await sql(inside, 'select count(*) from item'), '1');
  });

  it("serves Neon's driver, for main and a branch", async () => {
    neonConfig.fetchEndpoint = 'http://localhost:14444/sql';
    neonConfig.wsProxy = 'localhost:14444/v2';
    neonConfig.useSecureWebSocket = false;
    neonConfig.webSocketConstructor = ws;
    const count = 'select count(*)::int from item';
    for (const [url, rows] of [
      [main, [{ count: 1 }]],
      [branch, [{ count: 2 }]],
    ] as const) {
      assert.deepEqual(await neon(url).query(count), rows);
      const pool = new Pool({ connectionString: url });
      assert.deepEqual((await pool.query(count)).rows, rows);
      await pool.end();
    }
  });

  it('exits with 0, and a new one has the data, and TLS by settings', async () => {
    await sh('podman stop --time 60 db');
    assert.equal(await inspect('db', '.State.ExitCode'), '0');
    await sh('podman rm db');
    const dir = await fs.mkdtemp(path.join(os.tmpdir(), 'tls-'));
    const { certFile } = await selfSigned(dir, '127.0.0.1');
    await sh('chown -R 1000 "$1"', dir);
    await run(
      '-v',
      `${dir}:/tls:ro`,
      '-e',
      'AURORA_SSL_CERT=/tls/server.crt',
      '-e',
      'AURORA_SSL_KEY=/tls/server.key',
    );
    await healthy('db');
    assert.equal(await sql(branch, 'select count(*) from item'), '2');
    const verified = `${urlOf('127.0.0.1:15432', 'shop')}?sslmode=verify-full&sslrootcert=${certFile}`;
    assert.equal(await sql(verified, 'select count(*) from item'), '1');
  });
});

const SERVICES = ['node-1', 'node-2', 'node-3'];
const GATEWAYS = ['127.0.0.1:6432', '127.0.0.1:6442', '127.0.0.1:6452'];

/** A directory with a Compose file, in a `describe`. */
class Project {
  readonly dir: string;

  constructor(private readonly name: string) {
    this.dir = path.join(os.tmpdir(), name);
    before(() => fs.mkdir(this.dir));
    after(() => this.compose('down --volumes --timeout 0'));
  }

  compose(words: string): Promise<string> {
    return sh(`cd "$1"; OPENAURORA_IMAGE=$2 docker-compose ${words}`, this.dir, IMAGE);
  }

  container(service: string): string {
    return `${this.name}-${service}-1`;
  }

  async install(): Promise<void> {
    await fs.copyFile(path.join(TEMPLATES, 'compose/compose.yaml'), path.join(this.dir, 'compose.yaml'));
    // For a container with any limits of its own, Podman sets these two above what this machine may allow.
    const limits = SERVICES.map(
      (service) => [service, { ulimits: { nproc: 4096, nofile: 16_384 } }] as const,
    );
    const override = JSON.stringify({ services: Object.fromEntries(limits) });
    await fs.writeFile(path.join(this.dir, 'compose.override.yaml'), override);
    await fs.writeFile(
      path.join(this.dir, '.env'),
      `POSTGRES_PASSWORD='${PASSWORD}'\nAURORA_SECRET=${SECRET}\n`,
    );
  }

  /** Stands in for `--wait`. */
  async ready(service: string): Promise<void> {
    const address = await inspect(
      this.container(service),
      `.NetworkSettings.Networks.${this.name}_default.IPAddress`,
    );
    await until(`${service} is ready`, () => answers(`http://${address}:6480/ready`));
  }

  async whole(): Promise<void> {
    for (const service of SERVICES) await this.ready(service);
    assert.match(await this.compose('exec -T node-2 aurora status --check'), /copies 3, write quorum 2/);
  }

  /** Replaces one container after the other, with the manual's command. */
  roll(order = SERVICES.toReversed()): Promise<void> {
    return whileWriting(GATEWAYS, async () => {
      for (const service of order) {
        await this.compose(`up --detach --force-recreate ${service}`);
        await this.ready(service);
      }
    });
  }
}

describe('compose.yaml', function () {
  const project = new Project('shipped');
  showOnFailure(this, lastOutput);

  it('forms one cluster, with metrics', async () => {
    await project.install();
    await project.compose('up --detach');
    await project.whole();
    assert.equal(await sql(urlOf('127.0.0.1:6433'), 'select pg_is_in_recovery()'), 't');
    for (const port of [6480, 9188, 9189])
      assert.match(
        await project.compose(`exec -T node-1 curl -sSf http://node-2:${port}/metrics`),
        /^aurora_/m,
      );
  });

  it('replaces container by container without losing a row', () => project.roll());

  it('gives the first container its place again after it has lost its volume', async () => {
    await sql(urlOf(GATEWAYS[0]!), 'create table kept as select 42');
    await sh('podman rm --force --time 0 "$1"; podman volume rm shipped_data-1', project.container('node-1'));
    await project.compose('up --detach node-1');
    await project.whole();
    assert.equal(await sql(urlOf(GATEWAYS[0]!), 'table kept'), '42');
  });
});
