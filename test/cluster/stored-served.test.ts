/** A directory that `aurora serve` of an earlier release made opens in this one, as do its backups: stored/served/make.sh. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { createCipheriv, scryptSync } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import type { NewApiKey } from '../../src/api/store/keys.js';
import type { VolumeFacts } from '../../src/archive/format/volume.js';
import { freePort } from '../../src/cluster/ports.js';
import type { ShownPeriod } from '../../src/cluster/restore/in-place.js';
import { aurora, PROGRAM } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { tempDirectory } from '../helpers/fixture.js';
import { withApiKeys } from '../helpers/api-keys.js';

const PASSPHRASE = 'stored passphrase';
const PASSWORD = 'stored password';
const ITEMS = `select string_agg(v, ' ' order by id) as items from item`;

/** Undoes stored/served/unseal.js. */
function seal(directory: string): void {
  const { encryption } = JSON.parse(readFileSync(path.join(directory, 'volume.json'), 'utf8')) as VolumeFacts;
  const key = scryptSync(PASSPHRASE, Buffer.from(encryption!.salt, 'hex'), 32);
  for (const file of readdirSync(directory, { recursive: true, encoding: 'utf8' })) {
    const [, name] = /^(.*)\.gz\.sealed\.open$/.exec(file) ?? [];
    if (name === undefined) continue;
    const open = readFileSync(path.join(directory, file));
    const nonce = open.subarray(0, 12);
    const cipher = createCipheriv('aes-256-gcm', key, nonce).setAAD(Buffer.from(name));
    const body = [nonce, cipher.update(open.subarray(12)), cipher.final(), cipher.getAuthTag()];
    writeFileSync(path.join(directory, `${name}.gz.sealed`), Buffer.concat(body));
    rmSync(path.join(directory, file));
  }
}

describe('a cluster that 7648d646 has served, restored in place and backed up', function () {
  this.timeout(PATIENCE_MS * 3);
  let dir: string;
  let remove: () => Promise<void>;
  let root: string;
  let url: string;
  let service: ChildProcess | undefined;
  let ended: Promise<unknown[]>;
  let log = '';
  let gatewayPort: number;

  const runIn = async (home: string, ...args: string[]): Promise<string> => {
    const env = { AURORA_HOME: home, AURORA_BACKUP_PASSPHRASE: PASSPHRASE };
    const { status, stdout, stderr } = await aurora(args, { env });
    assert.equal(status, 0, `aurora ${args.join(' ')}: ${stdout}${stderr}`);
    return stdout.trim();
  };
  const run = (...args: string[]): Promise<string> => runIn(root, ...args);
  const expected = (name: string): string => readFileSync(path.join(root, 'expected', name), 'utf8').trim();
  const throughGateway = async (text: string): Promise<unknown> => {
    const address = { host: '127.0.0.1', port: gatewayPort, database: 'postgres' };
    const client = new pg.Client({ ...address, user: 'stored', password: PASSWORD });
    await client.connect();
    return (await client.query(text).finally(() => client.end())).rows[0]?.items;
  };
  const restored = async (...target: string[]): Promise<string> => {
    const port = String(await freePort());
    const copy = path.join(dir, port);
    await run('restore', url, '-D', copy, '-p', port, '--storage-nodes', '1', ...target);
    await runIn(copy, 'start');
    const items = await runIn(copy, 'psql', 'postgres', '-XAtc', ITEMS);
    await runIn(copy, 'stop', '-m', 'immediate');
    return items;
  };

  before(async () => {
    ({ dir, remove } = await tempDirectory());
    root = await unpackCluster('served/7648d646', dir);
    url = `file://${root}/backups`;
    for (const id of readdirSync(path.join(root, 'backups'))) seal(path.join(root, 'backups', id));
    const ports: number[] = [];
    while (ports.length < 4) ports.push(await freePort('127.0.0.1', ports));
    gatewayPort = ports[1]!;
    const [AURORA_PORT, AURORA_GATEWAY_PORT, AURORA_READ_PORT, AURORA_HTTP_PORT] = ports.map(String);
    const settings = { AURORA_HOME: root, POSTGRES_USER: 'stored', POSTGRES_PASSWORD: PASSWORD };
    const listeners = { AURORA_PORT, AURORA_GATEWAY_PORT, AURORA_READ_PORT, AURORA_HTTP_PORT };
    const env = { ...process.env, ...settings, ...listeners, AURORA_SQL_PORT: '0', AURORA_DRAIN: '1' };
    service = spawn(process.execPath, [PROGRAM, 'serve'], { env, stdio: ['ignore', 'pipe', 'pipe'] });
    ended = once(service, 'exit');
    for (const output of [service.stdout!, service.stderr!]) output.on('data', (text) => (log += text));
    await eventually('it is ready', async () => {
      assert.equal(service!.exitCode, null, log);
      return (await fetch(`http://127.0.0.1:${AURORA_HTTP_PORT}/ready`).catch(() => null))?.ok;
    });
  });
  after(async () => {
    if (service?.kill()) await ended;
    for (const each of readdirSync(dir))
      await aurora(['stop', '-m', 'immediate', '-D', path.join(dir, each)]);
    await remove();
  });

  it('serves its rows, and has its branch, its key and its history', async () => {
    assert.equal(await throughGateway(ITEMS), 'first restored');
    assert.equal(await run('psql', 'postgres', '--branch', 'dev', '-XAtc', ITEMS), 'first restored dev');
    const key = withApiKeys(root, (keys) => keys.find((JSON.parse(expected('ci.json')) as NewApiKey).key));
    assert.deepEqual([key?.name, key?.isRestricted, key?.state], ['ci', true, 'active']);
    const { history } = JSON.parse(await run('restore', '--json')) as { history: ShownPeriod[] };
    assert.deepEqual(
      history.map(({ reason }) => reason),
      ['creation', 'restore'],
    );
  });

  it('has backups that are intact, and restore an earlier main', async () => {
    assert.match(await run('backup', 'verify', '--all', url), /of earlier volume/);
    assert.equal(await restored('--target-time', expected('mistake.time')), 'first mistake');
  });

  it('continues its backups', async () => {
    assert.match(await run('backup', 'configure', '--to', url), /encrypted/);
    await throughGateway(`insert into item (v) values ('continued')`);
    await run('backup', 'start', '--wait');
    assert.equal(await restored(), 'first restored continued');
  });
});
