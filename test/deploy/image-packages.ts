/**
 * npm run test:long -- image-packages: as root, runs the Dockerfile's steps that install Debian packages, in a bare Debian
 * root. The test of containers has no network, and leaves them out. As in a build, nobody answers a package's question.
 *
 *   --debian-only    for a machine that cannot reach PostgreSQL's repository: installs Debian's PostgreSQL instead
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { TEMPLATES } from './shell.js';

const STEP_SECONDS = Number(process.env['STEP_SECONDS'] ?? 900);
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

const { values: flags } = parseArgs({ options: { 'debian-only': { type: 'boolean', default: false } } });
assert.equal(process.getuid?.(), 0, 'chroot needs root');

const dockerfile = readFileSync(path.join(TEMPLATES, 'container/Dockerfile'), 'utf8').replaceAll('\\\n', '');
const stage = dockerfile.slice(dockerfile.lastIndexOf('\nFROM '));
const suite = /^FROM node:\d+-(\w+)/m.exec(stage)![1]!;
const instructions = (name: string): string[] =>
  [...stage.matchAll(new RegExp(`^${name} (.*)`, 'gm'))].map(([, rest]) => rest!);
const steps = instructions('RUN')
  .filter((step) => step.includes('apt-get'))
  .map((step) =>
    flags['debian-only']
      ? step.replace(/\S+\/apt\.postgresql\.org\.sh -y/, 'true').replace(/postgresql-\d+/, 'postgresql')
      : step,
  );
assert.notEqual(steps.length, 0, 'the steps are found');

const scratch = mkdtempSync(path.join(os.tmpdir(), 'oa-image-'));
const root = path.join(scratch, 'root');
// An input that never ends: a question would take the end of a file for an answer.
execFileSync('mkfifo', [path.join(scratch, 'input')]);
const silence = openSync(path.join(scratch, 'input'), 'r+');

function run(program: string, ...args: string[]): void {
  const { status, error } = spawnSync(program, args, { stdio: [silence, 'inherit', 'inherit'] });
  assert.equal(status, 0, `${program} ${args.join(' ')}: ${error?.message ?? `exit status ${status}`}`);
}

try {
  // Of these packages, the base image has all.
  const include = '--include=ca-certificates,curl,gnupg,ucf';
  run('unshare', '--mount', 'mmdebstrap', '--quiet', '--variant=apt', include, suite, root);
  // The namespaces end whatever a package has started, and take the mounts with them.
  const enter = `mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec chroot "$0" "$@"`;
  for (const step of steps)
    run(
      ...([
        'timeout',
        '-s',
        'KILL',
        String(STEP_SECONDS),
        'unshare',
        '--mount',
        '--pid',
        '--kill-child',
      ] as const),
      ...['sh', '-c', enter, root, 'env', '-i', `PATH=${PATH}`, ...instructions('ARG'), 'sh', '-c', step],
    );
  const versions = readdirSync(path.join(root, 'usr/lib/postgresql'));
  assert.ok(
    versions.some((version) => existsSync(path.join(root, 'usr/lib/postgresql', version, 'bin/initdb'))),
  );
  assert.deepEqual(readdirSync(path.join(root, 'etc/postgresql')), [], 'the package has made no cluster');
  console.log(`the image's packages are installed, with PostgreSQL ${versions.join(', ')}`);
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
