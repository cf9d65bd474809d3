/**
 * npm run test:long -- install [NODE:NPM ... FORM ...]: installs the last commit in each way that docs/start/INSTALL.md offers, with
 * each Node.js from conda-forge and a matching npm, and runs a cluster with SQL as an ordinary user.
 * It also follows the hints of incomplete installations. For example, `npm run test:long -- install 26:12 clone global`.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { condaTool } from '../../src/postgres/machine.js';
import { followReadme, mainJob, ordinaryUser, releaseOf, ROOT } from './user.js';
import { tempDirectory } from '../helpers/fixture.js';

const run = promisify(execFile);
/** Major versions of Node.js and npm. */
const PAIRS = ['26:11', '26:12'];
/** The hints are the same for all, and following them takes minutes. */
const HINTS_PAIR = '26:12';

/** One Node.js with one npm, and a directory to install in. */
interface Machine {
  dir: string;
  /** Runs a command line in a directory below `dir`, which is created if necessary. */
  sh: (where: string, line: string) => Promise<string>;
}

/** Each way installs, and returns the directory that has `aurora`. The others install the file that the first packs. */
const FORMS: Readonly<Record<string, (machine: Machine) => Promise<string>>> = {
  async clone({ dir, sh }) {
    await sh('clone', 'git clone --quiet "$REPOSITORY" .');
    try {
      assert.match(await sh('clone', 'npm run quickstart'), /1000 \| 100000\.00/);
    } finally {
      await sh('clone', '[ ! -e aurora-data/run ] || bin/aurora stop -D aurora-data');
    }
    await sh('clone', 'npm pack --ignore-scripts --pack-destination ..');
    return path.join(dir, 'clone/bin');
  },
  async global({ dir, sh }) {
    await sh('global', 'npm install --global --prefix . ../openaurora-*.tgz');
    return path.join(dir, 'global/bin');
  },
  async local({ dir, sh }) {
    await sh('local', 'npm init --yes && npm install ../openaurora-*.tgz && npm ci');
    return path.join(dir, 'local/node_modules/.bin');
  },
  async git({ dir, sh }) {
    await sh('git', 'npm init --yes && npm install --allow-git=root "git+file://$REPOSITORY"');
    return path.join(dir, 'git/node_modules/.bin');
  },
  /** Installations that lack something: each says what to do, and that helps. */
  async hints({ dir, sh }) {
    const hintOf = async (where: string, line: string): Promise<string> =>
      /hint: (.*)/.exec(await sh(where, `! ${line} 2>&1`))?.[1] ?? 'no hint';
    await sh('unbuilt', 'git clone --quiet "$REPOSITORY" . && npm ci --ignore-scripts --omit=dev');
    await sh('unbuilt', await hintOf('unbuilt', 'bin/aurora --version'));
    assert.match(await sh('unbuilt', 'bin/aurora --version'), /^openaurora\//);

    const install = 'npm install ../openaurora-*.tgz';
    const initdb = 'node_modules/.bin/aurora initdb -D data --storage-nodes 1';
    await sh('hints', `npm init --yes && ${install} --omit=optional`);
    assert.match(await hintOf('hints', initdb), /^Install OpenAurora again .* without --omit=optional/);
    await sh('hints', install);
    // As in an installation that was copied from another kind of processor.
    await sh('hints', 'rm -rf node_modules/@harperfast');
    assert.match(await hintOf('hints', initdb), /^Install OpenAurora again on this machine/);
    await sh('hints', install);
    return path.join(dir, 'hints/node_modules/.bin');
  },
};

async function check(pair: string, forms: readonly string[], dir: string): Promise<void> {
  const [node, npm] = pair.split(':');
  const conda = condaTool();
  assert.ok(conda, 'micromamba, mamba or conda is needed, to get Node.js');
  const prefix = path.join(dir, 'node');
  const nodeBin = path.join(prefix, 'bin');
  await run(conda, [
    'create',
    '-qy',
    '-p',
    prefix,
    '--override-channels',
    '-c',
    'conda-forge',
    `nodejs=${node}`,
  ]);
  const env = {
    // Without what "npm run" has set, which belongs to another npm.
    ...Object.fromEntries(
      Object.entries(process.env).filter(
        ([name]) => !/^npm_(?!config_(registry|cache|cafile)$)|^NODE$/.test(name),
      ),
    ),
    PATH: [path.join(dir, 'npm/node_modules/.bin'), nodeBin, process.env['PATH']].join(path.delimiter),
    REPOSITORY: ROOT,
    npm_config_prefer_offline: 'true',
    npm_config_audit: 'false',
    // No way to install may need Python, make or a C++ compiler, which node-gyp does.
    NODE_GYP_FORCE_PYTHON: '/bin/false',
  };
  const sh: Machine['sh'] = async (where, line) => {
    const cwd = path.join(dir, where);
    await fs.mkdir(cwd, { recursive: true });
    return (await run('sh', ['-c', line], { cwd, env, maxBuffer: 64 * 1024 ** 2 })).stdout.trim();
  };
  await sh('npm', `npm install --prefix . npm@${npm}`);
  const versions = await sh('.', 'echo Node.js $(node --version), npm $(npm --version)');
  assert.match(versions, new RegExp(`^Node.js v${node}\\..*, npm ${npm}\\.`));
  const commit = await sh('.', 'git -C "$REPOSITORY" rev-parse HEAD');

  for (const form of forms) {
    if (form === 'hints' && pair !== HINTS_PAIR) continue;
    const begun = Date.now();
    const user = await ordinaryUser(path.join(dir, `${form}-user`), [
      await FORMS[form]!({ dir, sh }),
      nodeBin,
    ]);
    assert.equal((await releaseOf(user)).split('+')[1], commit.slice(0, 8));
    // The quick start has run a cluster already.
    if (form !== 'clone') await mainJob(user, 1);
    if (form === 'global')
      await followReadme({ ...user, env: { ...user.env, PATH: `${user.env['PATH']}:/usr/bin:/bin` } });
    console.log(`ok  ${versions}, ${form} (${Math.round((Date.now() - begun) / 1000)} s)`);
  }
}

const args = process.argv.slice(2);
const pairs = args.filter((word) => /^\d+:\d+$/.test(word));
const named = args.filter((word) => Object.hasOwn(FORMS, word));
if (pairs.length + named.length < args.length) {
  console.error(`usage: npm run test:long -- install [NODE:NPM ...] [${Object.keys(FORMS).join('|')} ...]`);
  process.exit(2);
}
const forms = Object.keys(FORMS).filter(
  (form) => named.length === 0 || form === 'clone' || named.includes(form),
);
for (const pair of pairs.length > 0 ? pairs : PAIRS) {
  const { dir, remove } = await tempDirectory();
  try {
    await check(pair, forms, dir);
  } finally {
    await remove();
  }
}
