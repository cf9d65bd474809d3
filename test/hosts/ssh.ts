/**
 * Hosts as on a university's cluster: each runs sshd for one ordinary user, whose home they share. Another namespace
 * is that user's own machine. The account exists only in their mount namespaces. Needs root, OpenSSH and util-linux.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, lstatSync, promises as fs, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { until } from '../../lab/servers/waiting.js';
import { shellWord } from '../../src/base/shell-word.js';
import { findPostgres } from '../../src/postgres/install.js';
import { unlessAbsentNow } from '../../src/base/absent-files.js';
import { packageRoot } from '../../src/base/package-root.js';
import { Hosts } from './network.js';

const run = promisify(execFile);
const SSHD = '/usr/sbin/sshd';
const PORT = 2222;
const UID_COLUMN = 7;

export class SshHosts {
  /** Differs between runs, so that each can tell its own processes. */
  readonly uid = 200_000 + (process.pid % 100_000);
  readonly home: string;
  /** The user's directory on the own machine, with hosts.json. The hosts do not see it. */
  readonly project: string;
  /** A script that runs its arguments as the user, in `project` on the own machine. */
  readonly asUser: string;
  /** This package's command, where only the own machine sees it. */
  readonly aurora: string;
  private readonly own: string;

  private constructor(readonly network: Hosts) {
    this.home = path.join(network.root, 'home');
    this.own = path.join(network.root, 'own');
    this.project = path.join(this.own, 'project');
    this.asUser = path.join(network.root, 'as-user');
    this.aurora = path.join(this.own, 'openaurora', 'bin', 'run.js');
  }

  /** The hosts are node1, node2 and so on. The first computes and has the clients; the last has no Node.js. */
  static async create(count: number): Promise<SshHosts> {
    if (!existsSync(SSHD)) throw new Error(`there is no ${SSHD}: install OpenSSH's server (openssh-server)`);
    const hosts = new SshHosts(await Hosts.create(count + 1));
    try {
      await hosts.build(count);
      return hosts;
    } catch (err) {
      await hosts.destroy();
      throw err;
    }
  }

  /** A host's address in the experiments' network, which ssh does not use. */
  address(host: number): string {
    return `10.67.0.${host}`;
  }

  /** That of the first host is too long for the paths of sockets. */
  scratch(host: number): string {
    return path.join(this.network.root, host === 1 ? "the user's scratch directory" : `s${host}`);
  }

  /** The entry "hosts" of a hosts.json. */
  entries(hosts: readonly number[]): Record<string, object> {
    return Object.fromEntries(
      hosts.map((host) => [`node${host}`, { address: this.address(host), scratch: this.scratch(host) }]),
    );
  }

  async write(name: string, text: string): Promise<void> {
    const file = path.join(this.project, name);
    await fs.mkdir(path.dirname(file), { recursive: true });
    await fs.writeFile(file, text);
  }

  spawnAurora(args: readonly string[]): ChildProcess {
    return spawn(this.asUser, [process.execPath, this.aurora, ...args], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
  }

  /** The user's processes on all machines, except those of sshd. */
  processes(): { pid: number; command: string }[] {
    const read = (pid: string, file: string): string =>
      unlessAbsentNow(() => readFileSync(`/proc/${pid}/${file}`, 'utf8'), '', 'ESRCH');
    return readdirSync('/proc')
      .filter((pid) => /^\d+$/.test(pid) && read(pid, 'status').includes(`\nUid:\t${this.uid}\t`))
      .map((pid) => ({ pid: Number(pid), command: read(pid, 'cmdline').replaceAll('\0', ' ').trim() }))
      .filter(({ command }) => command !== '' && !/^(\S*\/)?sshd/.test(command));
  }

  /** The user's files in the places that all hosts share with this machine, and in the scratch directories. */
  files(): string[] {
    const scratches = Array.from({ length: this.network.count - 1 }, (_, i) => this.scratch(i + 1));
    return [...scratches, '/tmp', '/dev/shm', `/dev/shm/openaurora-pools-${this.uid}`]
      .flatMap((dir) => unlessAbsentNow(() => readdirSync(dir), []).map((name) => path.join(dir, name)))
      .filter((file) => lstatSync(file, { throwIfNoEntry: false })?.uid === this.uid);
  }

  /** The ids of the user's System V shared memory. */
  segments(): string[] {
    const rows = readFileSync('/proc/sysvipc/shm', 'utf8').split('\n');
    return rows
      .map((row) => row.trim().split(/\s+/))
      .flatMap((row) => (row[UID_COLUMN] === String(this.uid) ? row[1]! : []));
  }

  async destroy(): Promise<void> {
    await this.network.destroy();
    for (const file of this.files()) await fs.rm(file, { recursive: true, force: true });
    for (const id of this.segments()) await run('ipcrm', ['-m', id]);
  }

  private async build(count: number): Promise<void> {
    const { root } = this.network;
    const numbers = Array.from({ length: count }, (_, i) => i + 1);
    const keys = path.join(this.home, '.ssh');
    const owned = [this.home, this.project, ...numbers.map((host) => this.scratch(host))];
    for (const dir of [...owned, keys, path.join(this.own, 'openaurora')])
      await fs.mkdir(dir, { recursive: true });
    for (const name of ['id_ed25519', 'host_key'])
      await run('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', path.join(keys, name)]);
    const files = {
      [`${root}/passwd`]: `${readFileSync('/etc/passwd', 'utf8')}student:x:${this.uid}:${this.uid}::${this.home}:/bin/bash\n`,
      [`${this.home}/.bashrc`]: `echo 'Welcome to the cluster'; printf 'no end of line'; echo 'quota: 93%' >&2\n`,
      [`${keys}/authorized_keys`]: readFileSync(`${keys}/id_ed25519.pub`, 'utf8'),
      [`${keys}/known_hosts`]: `* ${readFileSync(`${keys}/host_key.pub`, 'utf8')}`,
      [`${keys}/config`]: numbers
        .map((n) => `Host node${n}\n  HostName ${this.network.address(n)}\n  Port ${PORT}\n`)
        .join(''),
      [`${this.project}/hosts.json`]: JSON.stringify(
        {
          compute: ['node1'],
          storage: numbers.slice(1).map((n) => `node${n}`),
          hosts: this.entries(numbers),
        },
        null,
        2,
      ),
    };
    for (const [file, text] of Object.entries(files)) await fs.writeFile(file, text, { mode: 0o644 });
    await run('chown', ['-R', `${this.uid}:${this.uid}`, ...owned]);

    const variables = [
      `HOME=${this.home}`,
      `PATH=${path.dirname(process.execPath)}:/usr/bin:/bin`,
      `AURORA_PG_BINDIR=${(await findPostgres()).bindir}`,
    ];
    const become = `mount --bind ${shellWord(root)}/passwd /etc/passwd
exec setpriv --reuid=${this.uid} --regid=${this.uid} --clear-groups env -i ${variables.map(shellWord).join(' ')} "$@"`;
    const onOwn = `set -e; mount --bind ${[packageRoot(), `${this.own}/openaurora`].map(shellWord).join(' ')}
cd ${shellWord(this.project)}; ${become}`;
    const enter = `ip netns exec ${this.network.name(count + 1)} sh -c ${shellWord(onOwn)} sh "$@"`;
    await fs.writeFile(this.asUser, `#!/bin/sh\nexec ${enter}\n`, { mode: 0o755 });

    for (const host of numbers) {
      const options = [
        `HostKey=${keys}/host_key`,
        `ListenAddress=${this.network.address(host)}:${PORT}`,
        'PidFile=none',
        'StrictModes=no',
        'LogLevel=ERROR',
      ];
      const onHost = `set -e; hostname node${host}; ip address add ${this.address(host)}/24 dev eth0
mount -t tmpfs tmpfs ${shellWord(this.own)}
${host === count ? `mount --bind /dev/null ${shellWord(process.execPath)}` : ''}
${become}`;
      const sshd = [SSHD, '-D', '-e', '-f', '/dev/null', ...options.flatMap((one) => ['-o', one])];
      await once(this.network.spawn(host, 'unshare', ['--uts', 'sh', '-c', onHost, 'sh', ...sshd]), 'spawn');
    }
    for (const host of numbers)
      await until(() => run(this.asUser, ['ssh', `node${host}`, 'true']).catch(() => null), {
        failure: `node${host} does not let the user in`,
        timeoutMs: 30_000,
      });
  }
}
