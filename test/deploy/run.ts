/**
 * npm run test:long -- systemd|containers|kubernetes|alerts [MOCHA'S OPTIONS]: as root, runs the templates in their real
 * runtimes, inside enclosure.sh. Whatever needs a network is fetched before that. No image is pulled: the system of
 * root.sh stands in for the hosts, and for the image's base.
 *
 * QUICK=1 copies the last build into the previous run's installation or image, instead of making them again.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { condaTool, onPath } from '../../src/postgres/machine.js';
import { CACHE, ROOT, sh } from './shell.js';

const COMMON = ['catatonit', 'ip', 'curl', 'psql', 'openssl'];
const PODMAN = ['mmdebstrap', 'podman', 'runc', 'iptables'];
const KUBERNETES = ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubectl'];
const PARTS: Readonly<Record<string, { file: string; programs: readonly string[] }>> = {
  systemd: { file: 'systemd.ts', programs: ['mmdebstrap', 'systemd-nspawn'] },
  containers: { file: 'containers.ts', programs: [...PODMAN, 'docker-compose'] },
  kubernetes: { file: 'kubernetes.ts', programs: [...PODMAN, ...KUBERNETES] },
  alerts: { file: 'alerts.ts', programs: ['prometheus'] },
};

const [part = '', ...options] = process.argv.slice(2);
assert.ok(Object.hasOwn(PARTS, part), `name one of: ${Object.keys(PARTS).join(', ')}`);
const { file, programs } = PARTS[part]!;
assert.equal(process.getuid?.(), 0, 'namespaces and control groups need root');
const missing = [...COMMON, ...programs].filter((name) => !onPath(name));
assert.deepEqual(
  missing,
  [],
  `not on the PATH: ${missing.join(', ')}; .github/workflows/long.yml installs them`,
);

/** Installs the package for systemd's hosts, or fills npm's cache for the build of the image. */
async function prepare(work: string): Promise<void> {
  if (!existsSync(path.join(CACHE, 'root'))) {
    const conda = condaTool();
    assert.ok(conda, 'micromamba, mamba or conda is needed, to get Node.js and PostgreSQL');
    console.log(`making a root file system in ${CACHE}`);
    await sh('mkdir -p "$2" && "$1" "$2" "$3"', path.join(import.meta.dirname, 'root.sh'), CACHE, conda);
  }

  await sh(
    `export PATH=$3/programs/node/bin:$PATH npm_config_cache=$3/npm npm_config_prefer_offline=true npm_config_audit=false
     if [ "$4" != systemd ] && cmp -s "$1/package-lock.json" "$3/npm/package-lock.json"; then exit; fi
     if [ -n "$QUICK" ] && [ -d "$3/package" ]; then
       cd "$1"; exec cp -a bin dist templates oclif.manifest.json "$3/package/usr/lib/node_modules/openaurora"
     fi
     cd "$1"; npm pack --ignore-scripts --pack-destination "$2"
     cd "$2"; rm -rf "$3/package"; npm install --global --ignore-scripts --prefix "$3/package/usr" ./openaurora-*.tgz
     if [ "$4" != systemd ]; then cp "$1"/package{,-lock}.json .; npm ci --ignore-scripts; cp package-lock.json "$3/npm"; fi`,
    ROOT,
    work,
    CACHE,
    part,
  );
}

const work = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-deploy-'));
try {
  await fs.chmod(work, 0o711);
  if (programs.includes('mmdebstrap')) await prepare(work);
  const mocha = ['node_modules/.bin/mocha', '--exit', `test/deploy/${file}`, ...options];
  const enclosure = spawn(path.join(import.meta.dirname, 'enclosure.sh'), mocha, {
    cwd: ROOT,
    stdio: 'inherit',
    env: { ...process.env, TMPDIR: work, NODE_EXTRA_CA_CERTS: undefined },
  });
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => enclosure.kill());
  const [status] = (await once(enclosure, 'exit')) as [number | null];
  process.exitCode = status ?? 1;
} finally {
  await fs.rm(work, { recursive: true, force: true });
}
