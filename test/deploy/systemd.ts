/** The shipped units, on hosts that systemd-nspawn boots, installed as docs/operate/SERVICE.md says. Started by run.ts. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { selfSigned } from '../api/certificate.js';
import {
  answers,
  assertEnclosed,
  assertLogs,
  attempt,
  CACHE,
  PASSWORD,
  SECRET,
  sh,
  showOnFailure,
  sql,
  until,
  urlOf,
  whileWriting,
  type Ended,
} from './shell.js';

const UNITS = '/usr/lib/node_modules/openaurora/templates/systemd';
const ACCOUNT = 'useradd --system --home-dir /var/lib/openaurora openaurora';
const CLUSTER = '/var/lib/openaurora/cluster';

class Host {
  readonly address: string;
  readonly gateway: string;
  readonly root: string;
  private nspawn: ChildProcess | null = null;
  private init = '';

  constructor(private readonly number: number) {
    this.address = `10.9.0.${number}`;
    this.gateway = `${this.address}:6432`;
    this.root = path.join(os.tmpdir(), `host-${number}`);
  }

  async create(): Promise<void> {
    await sh(
      `mkdir "$2" "$2.changes" "$2.work"
       mount -t overlay -o "lowerdir=$3/package:$3/root,upperdir=$2.changes,workdir=$2.work" overlay "$2"
       ip netns add h$1; ip link add v$1 type veth peer eth0 netns h$1; ip link set v$1 master br0 up
       ip -n h$1 address add 10.9.0.$1/24 dev eth0; ip -n h$1 link set eth0 up; ip -n h$1 link set lo up`,
      String(this.number),
      this.root,
      CACHE,
    );
    await this.boot();
    await this.sh(ACCOUNT);
  }

  async boot(): Promise<void> {
    // Each systemd takes its control group for the root of all.
    const script = `for tree in $(findmnt -rn -t cgroup2 -o TARGET) $(findmnt -rn -t cgroup -O name=systemd -o TARGET); do
        mkdir -p $tree/h$1; echo $$ > $tree/h$1/cgroup.procs
      done
      exec systemd-nspawn --boot --quiet --register=no --keep-unit --link-journal=no --resolv-conf=off --console=passive \
        --network-namespace-path=/run/netns/h$1 --directory "$2"`;
    const nspawn = spawn('sh', ['-ec', script, 'sh', String(this.number), this.root], {
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    this.nspawn = nspawn;
    await until(`${this.address} has booted`, async () => {
      assert.equal(nspawn.exitCode, null, 'systemd-nspawn has ended');
      this.init = (
        await attempt('ps -o pid=,comm= --ppid $1 | awk \'$2 == "systemd" { print $1 }\'', `${nspawn.pid}`)
      ).stdout;
      return this.init !== '' && (await this.attempt('systemctl is-active multi-user.target')).ok;
    });
  }

  async shutDown(): Promise<void> {
    if (!this.nspawn) return;
    const ended = once(this.nspawn, 'exit');
    this.nspawn.kill(); // it asks systemd for an orderly shutdown
    this.nspawn = null;
    await ended;
  }

  attempt(script: string): Promise<Ended> {
    const enter = 'nsenter --all --target $1 env -i PATH=/usr/sbin:/usr/bin sh -ec "$2"';
    return attempt(enter, this.init, script);
  }

  async sh(script: string): Promise<string> {
    const { ok, stdout, stderr } = await this.attempt(script);
    assert.ok(ok, `${this.address}: ${script}\n${stdout}\n${stderr}`);
    return stdout;
  }

  aurora(words: string): Promise<string> {
    return this.sh(`runuser -u openaurora -- env AURORA_HOME=${CLUSTER} aurora ${words}`);
  }

  write(file: string, text: string): Promise<void> {
    return fs.writeFile(path.join(this.root, file), `${text}\n`, { mode: 0o600 });
  }

  async install(settings: readonly string[]): Promise<void> {
    await this.sh(
      `mkdir -p /etc/openaurora; cp ${UNITS}/openaurora.service /etc/systemd/system; systemctl daemon-reload`,
    );
    await this.write(
      '/etc/openaurora/environment',
      [`POSTGRES_PASSWORD='${PASSWORD}'`, ...settings].join('\n'),
    );
  }

  async ready(): Promise<void> {
    await until(`${this.address} is ready`, () => answers(`http://${this.address}:6480/ready`));
  }

  async isPrimary(): Promise<boolean> {
    return (await sql(urlOf(`${this.address}:5432`), 'select pg_is_in_recovery()')) === 'f';
  }

  unit(property: string): Promise<string> {
    return this.sh(`systemctl show --value --property ${property} openaurora`);
  }

  /** Kills the daemon of this host's compute, and waits for the next one, which must belong to the unit. */
  async killCompute(): Promise<void> {
    const file = `${CLUSTER}/run/compute-*.pid`;
    const pid = await this.sh(`cat ${file}`);
    await this.sh(`kill -KILL ${pid}`);
    const groups = `[ $(cat ${file}) != ${pid} ] && cat /proc/$(cat ${file})/cgroup`;
    assert.match(
      await until('a new compute', async () => (await this.attempt(groups)).stdout),
      /openaurora\.service/,
    );
  }

  async output(): Promise<string> {
    if (!this.nspawn) return '';
    return `== ${this.address}\n${(await this.attempt('journalctl -o cat -u "openaurora*" -n 60')).stdout}`;
  }
}

before(async () => {
  assertEnclosed();
  await sh('ip link add br0 type bridge; ip address add 10.9.0.254/24 dev br0; ip link set br0 up');
});

describe('openaurora.service on three hosts', function () {
  const hosts = [1, 2, 3].map((number) => new Host(number));
  const gateways = hosts.map(({ gateway }) => gateway);
  showOnFailure(this, async () => (await Promise.all(hosts.map((host) => host.output()))).join('\n'));
  after(() => Promise.all(hosts.map((host) => host.shutDown())));

  async function primary(): Promise<Host> {
    for (const host of hosts) if (await host.isPrimary()) return host;
    assert.fail('there is no primary');
  }

  it('forms one cluster from the same settings, started in any order', async () => {
    for (const host of hosts.toReversed()) {
      await host.create();
      await host.install([
        `AURORA_PEERS=${hosts.map(({ address }) => address).join(',')}`,
        `AURORA_SECRET=${SECRET}`,
      ]);
      await host.sh('systemctl enable --now openaurora');
    }
    for (const host of hosts) await host.ready();
    assert.match(await hosts[1]!.aurora('status --check'), /copies 3, write quorum 2/);
    assertLogs(await (await primary()).sh('journalctl -o cat -u openaurora'));
  });

  it("takes writes while the primary's host is shut down, which starts its part at the next boot", async () => {
    const host = await primary();
    await whileWriting(gateways, async () => {
      await host.shutDown();
      await sql(urlOf(hosts.find((other) => other !== host)!.gateway), 'create table meanwhile ()');
      await host.boot();
      await host.ready();
    });
    assert.equal(await host.isPrimary(), false);
  });

  it('restarts host by host without losing a row', () =>
    whileWriting(gateways, async () => {
      for (const host of hosts) {
        await host.sh('systemctl stop openaurora');
        assert.deepEqual([await host.unit('Result'), await host.unit('ExecMainStatus')], ['success', '0']);
        await host.sh('systemctl start openaurora');
        await host.ready();
      }
    }));
});

describe('the units on one host', function () {
  const host = new Host(4);
  const url = urlOf(host.gateway);
  showOnFailure(this, () => host.output());
  before(() => host.create());
  after(() => host.shutDown());

  it('make a cluster with a gateway and backups', async () => {
    await host.sh('install -d -o openaurora -g openaurora /var/backups/openaurora');
    await host.install(['AURORA_LISTEN=0.0.0.0', 'AURORA_BACKUP_TO=file:///var/backups/openaurora']);
    await host.sh('systemctl enable --now openaurora');
    await host.ready();
    await sql(url, 'create table kept as select 42');
    const check = `runuser -u openaurora -- aurora backup check -D ${CLUSTER}`;
    await until('a base backup', async () => (await host.attempt(check)).ok);
    await host.aurora('status --check');
  });

  it('restart a compute, and all daemons after the main process', async () => {
    await host.killCompute();
    await host.ready();
    await host.sh('systemctl reload openaurora');
    await sql(url, 'insert into kept values (43)');
    assert.equal(await host.unit('NRestarts'), '0');
    await host.sh('systemctl kill --kill-whom=main --signal=KILL openaurora');
    await until('a restart', async () => (await host.unit('NRestarts')) === '1');
    await host.ready();
    assert.equal(await sql(url, 'select count(*) from kept'), '2');
  });

  it('serve the API beside it', async () => {
    const { certFile } = await selfSigned(path.join(host.root, 'etc/openaurora'), host.address);
    await host.sh(`cd /etc/openaurora; cp server.crt api.crt; install -o openaurora -m 600 server.key api.key
      cp ${UNITS}/openaurora-api.service /etc/systemd/system; systemctl enable --now openaurora-api`);
    const [key] = /aurora_key_\S+/.exec(await host.aurora('api key create ci'))!;
    const request = `curl -sS --fail-with-body --noproxy '*' --retry 8 --retry-connrefused --cacert "$1" --oauth2-bearer "$2" \
      --json '{"branch": {"name": "dev"}}' "https://$3:8443/api/v2/projects/aurora/branches"`;
    await sh(request, certFile, key, host.address);
    assert.match(await host.aurora('branch list'), /\bdev\b/);
    await host.sh('systemctl stop openaurora-api');
  });

  it('stop without a failure after "aurora stop"', async () => {
    await host.aurora('stop');
    assert.equal(await answers(`http://${host.address}:6480/ready`), false);
    await host.sh('systemctl stop openaurora');
    assert.equal(await host.unit('Result'), 'success');
  });

  it('do not repeat a start with a wrong setting', async () => {
    await host.install(['AURORA_PEERS=10.9.0.4,10.9.0.5,10.9.0.6']);
    assert.equal((await host.attempt('systemctl start openaurora')).ok, false);
    assert.deepEqual([await host.unit('SubState'), await host.unit('ExecMainStatus')], ['failed', '2']);
    assert.match(await host.output(), /AURORA_SECRET/);
  });
});
