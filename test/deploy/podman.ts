/** Podman inside the enclosure of run.ts, and the image, built from the shipped Dockerfile without a network. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { assertEnclosed, attempt, CACHE, ROOT, sh, TEMPLATES, until } from './shell.js';

export const IMAGE = 'localhost/openaurora:latest';
const BASE = 'localhost/base';
const SOCKET = '/run/podman.sock';

/** Builds the image, and lets `podman` and `docker-compose` of later command lines use it. */
export async function startPodman(): Promise<void> {
  assertEnclosed();
  const dir = path.join(os.tmpdir(), 'podman');
  await fs.mkdir(dir);
  // Only the images outlast the run. Podman's default limits may be above this machine's.
  await fs.writeFile(
    path.join(dir, 'containers.conf'),
    `[containers]\ndefault_ulimits = ["nproc=4096:4096", "nofile=16384:16384"]\nlog_driver = "k8s-file"\nhttp_proxy = false
[network]\nnetwork_backend = "netavark"\nnetwork_config_dir = "${dir}/networks"
[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\npull_policy = "never"
static_dir = "${dir}/state"\nvolume_path = "${dir}/volumes"\n`,
  );
  await fs.writeFile(
    path.join(dir, 'storage.conf'),
    `[storage]\ndriver = "overlay"\nrunroot = "/run/containers"\ngraphroot = "${CACHE}/images"\n`,
  );
  process.env['CONTAINERS_CONF'] = path.join(dir, 'containers.conf');
  process.env['CONTAINERS_STORAGE_CONF'] = path.join(dir, 'storage.conf');
  process.env['DISABLE_HC_SYSTEMD'] = 'true';
  process.env['DOCKER_HOST'] = `unix://${SOCKET}`;
  await sh('podman ps --all --external --quiet | xargs -r podman rm --force');
  await (process.env['QUICK'] ? patch() : build(dir));
  spawn('podman', ['system', 'service', '--time=0', `unix://${SOCKET}`], { stdio: 'ignore' });
  await until("Podman's socket", async () => existsSync(SOCKET));
}

/** Replaces the base, and leaves out the one step that needs a network, which image-packages.ts runs. All others run as they are. */
async function build(dir: string): Promise<void> {
  if (!(await attempt('podman image exists "$1"', BASE)).ok)
    await sh(
      `tar -C "$1/root" -c . | podman import --change "ENV PATH=/usr/local/bin:/usr/bin:/bin" \
         --change "ENV npm_config_prefix=/usr/local" --change "ENV npm_config_offline=true" \
         --change "ENV npm_config_registry=$(npm config get registry)" - "$2"`,
      CACHE,
      BASE,
    );
  const shipped = await fs.readFile(path.join(TEMPLATES, 'container/Dockerfile'), 'utf8');
  const file = path.join(dir, 'Dockerfile');
  await fs.writeFile(
    file,
    shipped.replace(/^FROM node:\S+/gm, `FROM ${BASE}`).replace(/^RUN (.*\\\n)+.*postgresql-18.*\n/m, ''),
  );
  await sh(
    `podman build --pull=never --network=none --format=docker --volume "$1/npm:/root/.npm" --file "$2" --tag "$3" "$4"
     podman image prune --force --filter until=24h`,
    CACHE,
    file,
    IMAGE,
    ROOT,
  );
}

/** Copies the last build into the previous run's image. */
async function patch(): Promise<void> {
  await sh(
    `podman create --name patched "$1"
     cd "$2"; cp -a bin dist templates oclif.manifest.json "$(podman mount patched)/usr/local/lib/node_modules/openaurora"
     podman commit --format=docker patched "$1"; podman rm --force --volumes patched`,
    IMAGE,
    ROOT,
  );
}

/** Runs the container's own health check until it passes. Podman schedules checks only through systemd. */
export async function healthy(name: string): Promise<void> {
  await until(`${name} is healthy`, async () => {
    const { ok } = await attempt('sleep 1; podman healthcheck run "$1"', name);
    if (!ok) assert.equal(await inspect(name, '.State.Running'), 'true', `${name} has ended`);
    return ok;
  });
}

export function inspect(name: string, field: string): Promise<string> {
  return sh('podman container inspect --format "{{$2}}" "$1"', name, field);
}

export function lastOutput(): Promise<string> {
  return sh(
    'for name in $(podman ps -a --format {{.Names}}); do echo "== $name"; podman logs --tail 60 $name 2>&1; done',
  );
}
