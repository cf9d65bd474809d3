#!/usr/bin/env node
/** The command "aurora": runs the bundle of all commands, dist/cli/aurora.cjs (made by bin/bundle.js). */
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import './node-version.js';
import { requireWithCode } from './with-code.js';

const BUNDLE = path.join(import.meta.dirname, '..', 'dist', 'cli', 'aurora.cjs');
const [DEV_BUNDLE, PSQL_BUNDLE] = ['dev.cjs', 'psql.cjs'].map((name) =>
  path.join(path.dirname(BUNDLE), name),
);
// Code compiled with special options is useless to other processes, and is not kept.
const special = process.execArgv.length > 0 || process.env.NODE_OPTIONS || process.env.NODE_V8_COVERAGE;

const [, , command = '', ...words] = process.argv;
/**
 * The frequent commands have compiled code of their own: that of all would take longer to load than it saves. The others
 * share a file, since each takes 2 MB. A first run may have needed little, so one run in eight looks for more.
 */
const OWN_CODE = ['branch', 'dev', 'inspect', 'psql', 'restart', 'start', 'status', 'stop'];
const grows = process.pid % 8 === 0;
const ownCode = /^[a-z]/.test(command)
  ? { variant: `-${OWN_CODE.includes(command) ? command : 'others'}`, grows }
  : {};
// An unknown command fails, and so leaves no file.
const worthKeeping = (status) => !special && (status === 0 || !ownCode.variant);

function loadBundle() {
  try {
    return process.env.DEBUG ? createRequire(BUNDLE)(BUNDLE) : requireWithCode(BUNDLE, worthKeeping, ownCode);
  } catch (err) {
    if (existsSync(BUNDLE)) throw err;
    const root = path.dirname(import.meta.dirname);
    // Only a clone has the sources' settings; an installation
    // without a program was made without npm's scripts.
    const way = existsSync(path.join(root, 'tsconfig.json'))
      ? `cd '${root}' && npm ci --ignore-scripts=false --include=dev`
      : 'install the file that "npm pack" makes instead: see docs/start/INSTALL.md';
    console.error(`aurora: error: the program in '${root}' has not been built\naurora: hint: ${way}`);
    return process.exit(1);
  }
}

/** Runs "aurora dev -- COMMAND" if its database is ready, which needs only a small bundle. */
async function hasRunDev() {
  if (command !== 'dev' || words[0] !== '--' || words.length < 2 || !existsSync(DEV_BUNDLE)) return false;
  return requireWithCode(DEV_BUNDLE, () => !special).runIfReady(words.slice(1));
}

/** The same for most sessions of psql. */
async function hasRunPsql() {
  if (command !== 'psql' || process.env.DEBUG || !existsSync(PSQL_BUNDLE)) return false;
  let all;
  const statusOf = (root) => (all ??= loadBundle()).statusOf(root);
  return requireWithCode(PSQL_BUNDLE, worthKeeping, { grows }).runIfPlain(words, statusOf);
}

if (!(await hasRunDev()) && !(await hasRunPsql())) {
  // For stack traces that name the sources, Node.js has to load the bundle itself.
  if (process.env.DEBUG) process.setSourceMapsEnabled(true);
  const { runCommand } = loadBundle();

  // There are no plugins: to look for them in a home directory
  // that may not be ours to read would only bring a warning.
  await runCommand({
    loadOptions: { root: import.meta.filename, userPlugins: false, devPlugins: false },
  });
}
