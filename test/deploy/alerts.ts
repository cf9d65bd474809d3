/**
 * Every shipped alert fires and clears in a real Prometheus, which scrapes a real cluster. The rules' waiting times
 * and ranges are cut to seconds. For states that take days or gigabytes, a relay changes values of metrics that the
 * daemons really export. Started by run.ts.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import os from 'node:os';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { dump, load } from 'js-yaml';
import { controlSocketPath } from '../../src/compute/control/status.js';
import { isExported } from '../helpers/prometheus.js';
import { answers, assertEnclosed, attempt, ROOT, sh, showOnFailure, sql, TEMPLATES, until } from './shell.js';

const HOME = path.join(os.tmpdir(), 'cluster');
const PROMETHEUS = 'http://127.0.0.1:9090';
const MAIN = 'postgresql://postgres@127.0.0.1:5432/postgres';
const NODES = [1, 2, 3, 4];
const RULES = readFileSync(path.join(TEMPLATES, 'monitoring/alerts.yml'), 'utf8');
const NOW = Math.round(Date.now() / 1000);
const DAY = 86_400;

type Values = Readonly<Record<string, number>>;

/** The real free space follows whatever else the machine does. */
const STEADY: Values = { aurora_disk_free_bytes: 1e12 };
const IMITATED: readonly (readonly [alert: string, values: Values])[] = [
  ['AuroraDiskFilling', { aurora_disk_free_bytes: 1e11 }],
  ['AuroraApplyLag', { aurora_storage_apply_lag_bytes: 2 ** 30 }],
  ['AuroraSlotHoldsLog', { aurora_compute_slot_held_bytes: 2 ** 30 }],
  ['AuroraSlotLost', { aurora_compute_slot_lost: 1 }],
  ['AuroraReplicaLag', { aurora_compute_replica_lag_seconds: 60 }],
  ['AuroraFollowIncomplete', { aurora_compute_follow_left_out_objects: 1 }],
  ['AuroraFollowLag', { aurora_compute_follow_lag_seconds: 120 }],
  ['AuroraFollowStopped', { aurora_compute_following: 1, aurora_compute_follow_streaming: 0 }],
  ['AuroraBackupBehind', { aurora_backup_behind_seconds: 900 }],
  ['AuroraBackupBaseOld', { aurora_backup_base_timestamp_seconds: NOW - 3 * DAY }],
  ['AuroraAuthorityExpiring', { aurora_compute_tls_authority_not_after_timestamp_seconds: NOW + DAY }],
];
let imitated = STEADY;
const shown = new Set<string>();

const aurora = (words: string): Promise<string> => sh(`node "$1/bin/run.js" ${words}`, ROOT);
const configOf = (daemon: string): { port: number; socketDir: string } =>
  JSON.parse(readFileSync(path.join(HOME, `run/${daemon}.json`), 'utf8')) as never;

function imitate(page: string): string {
  let changed = page;
  for (const [name, value] of Object.entries(imitated)) {
    if (!isExported(page, name)) continue;
    const samples = new RegExp(`^(${name}(?:\\{.*\\})?) \\S+$`, 'gm');
    changed = page.match(samples)
      ? changed.replace(samples, `$1 ${value}`)
      : `${changed}\n${name} ${value}\n`;
  }
  return changed;
}

/** Serves a daemon's metrics on a port of its own, and returns that target. */
function relay(port: number, client: typeof http | typeof https, options: https.RequestOptions): string {
  const server = http.createServer((_request, response) => {
    const fail = (): void => void response.writeHead(502).end();
    client
      .get(
        { ...options, path: '/metrics' },
        (page) => void text(page).then((body) => response.end(imitate(body)), fail),
      )
      .on('error', fail);
  });
  server.listen(port, '127.0.0.1');
  return `127.0.0.1:${port}`;
}

async function startPrometheus(): Promise<void> {
  const [ca, tool] = ['ca.crt', 'tool.pem'].map((name) => readFileSync(path.join(HOME, 'tls', name)));
  const tls = { host: '127.0.0.1', ca, cert: tool, key: tool };
  const socketPath = controlSocketPath(configOf('compute-compute1').socketDir, 'compute1');
  const targets: Record<string, string[]> = {
    'aurora-storage': NODES.map((id) =>
      relay(9000 + id, https, { ...tls, port: configOf(`storage-${id}`).port }),
    ),
    'aurora-compute': [relay(9188, http, { socketPath })],
  };
  const config = load(readFileSync(path.join(TEMPLATES, 'monitoring/prometheus.yml'), 'utf8')) as {
    global: object;
    scrape_configs: { job_name: string; static_configs: [{ targets: string[] }] }[];
  };
  config.global = { scrape_interval: '2s', evaluation_interval: '1s' };
  for (const {
    job_name: job,
    static_configs: [one],
  } of config.scrape_configs)
    one.targets = targets[job] ?? one.targets;
  writeFileSync(path.join(os.tmpdir(), 'prometheus.yml'), dump(config));
  const hurried = RULES.replace(/\bfor: \w+/g, 'for: 1s').replace(/\[\d+[mh]\]/g, '[20s]');
  writeFileSync(path.join(os.tmpdir(), 'alerts.yml'), hurried);
  spawn('prometheus', ['--config.file=prometheus.yml', '--storage.tsdb.path=series'], {
    cwd: os.tmpdir(),
    stdio: 'ignore',
  });
  await until('the first scrapes', async () => {
    if (!(await answers(`${PROMETHEUS}/-/ready`))) return false;
    return (await query('up == 1')).length === NODES.length + 2;
  });
}

async function query(expression: string): Promise<{ metric: { alertname: string } }[]> {
  const response = await fetch(`${PROMETHEUS}/api/v1/query?query=${encodeURIComponent(expression)}`);
  return ((await response.json()) as { data: { result: never[] } }).data.result;
}

async function firing(): Promise<string[]> {
  return (await query('ALERTS{alertstate="firing"}')).map(({ metric }) => metric.alertname);
}

const quiet = (): Promise<boolean> => until('no alert fires', async () => (await firing()).length === 0);

async function fire(...alerts: string[]): Promise<void> {
  for (const alert of alerts) {
    await until(`${alert} fires`, async () => (await firing()).includes(alert));
    shown.add(alert);
  }
}

function certificate(days: number): Promise<string> {
  const request = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test';
  return sh(
    `cd "$TMPDIR"; ${request} -days ${days} -out new.crt -keyout new.key; mv new.key server.key; mv new.crt server.crt`,
  );
}

describe('the alerts', function () {
  showOnFailure(this, async () => `firing: ${(await firing()).join(' ')}\n${await aurora('status || true')}`);
  // So each test begins without alerts, and ends when its own have cleared.
  afterEach(quiet);

  before(async () => {
    assertEnclosed();
    process.env['AURORA_HOME'] = HOME;
    await aurora(`initdb -U postgres -A trust --tls --storage-nodes ${NODES.length} --copies 3`);
    await aurora('start');
    await sql(MAIN, "create table t (); select pg_create_physical_replication_slot('slot', true)");
    await certificate(90);
    const gateway =
      'gateway --http-port 6480 --wait-primary 1 --branches --ssl-cert server.crt --ssl-key server.key';
    spawn(process.execPath, [path.join(ROOT, 'bin/run.js'), ...gateway.split(' ')], {
      cwd: os.tmpdir(),
      stdio: 'ignore',
    });
    await startPrometheus();
    await quiet();
  });

  it('follow a stopped node', async () => {
    await aurora('storage stop 4');
    await fire('AuroraTargetDown', 'AuroraPagesLackCopies');
    await aurora('storage start 4');
  });

  it('follow a paused balancer', async () => {
    await aurora('storage configure --balancer pause');
    await fire('AuroraBalancerPaused');
    await aurora('storage configure --balancer resume');
  });

  it('follow a lost quorum', async () => {
    for (const id of [1, 2, 3]) await aurora(`storage stop ${id}`);
    const commit = sql(MAIN, 'insert into t default values');
    await fire('AuroraCommitsStalled', 'AuroraPagesUnavailable');
    await Promise.all([commit, aurora('start'), fire('AuroraCommitsSlow')]);
  });

  it('follow a PostgreSQL that cannot start again', async () => {
    const postmaster = await sql(MAIN, "select split_part(pg_read_file('postmaster.pid'), E'\\n', 1)");
    for (const id of [1, 2]) await aurora(`storage stop ${id}`);
    process.kill(Number(postmaster), 'SIGKILL');
    await fire('AuroraComputeDown', 'AuroraNoPrimary');
    await until('clients are refused', async () => {
      await attempt('psql "postgresql://postgres@127.0.0.1:6432/postgres?options=branch%3Dmain"');
      return (await firing()).includes('AuroraGatewayRefusing');
    });
    shown.add('AuroraGatewayRefusing');
    await aurora('start');
  });

  it("follow the gateway's certificate", async () => {
    await certificate(1);
    await fire('AuroraClientCertificateExpiring');
    await certificate(90);
  });

  it("follow the members' certificates", async () => {
    await sh('AURORA_CERTIFICATE_DAYS=10 node "$1/bin/run.js" cert renew', ROOT);
    await fire('AuroraCertificateExpiring', 'AuroraStorageProblem');
    await aurora('cert renew');
  });

  it('follow imitated values', async () => {
    imitated = Object.assign({ ...STEADY }, ...IMITATED.map(([, values]) => values)) as Values;
    await fire(...IMITATED.map(([alert]) => alert));
    imitated = STEADY;
  });

  it('have all fired', () => assert.deepEqual(shown, new Set(RULES.match(/(?<=- alert: )\w+/g))));
});
