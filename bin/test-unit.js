#!/usr/bin/env node
/**
 * npm run test:unit: the test files that need no build and no PostgreSQL.
 * Arguments go to mocha, except --list, which prints the files.
 */
import { spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import path from 'node:path';
import { dependenciesComplete, INSTALL } from './dependencies.js';
import { testFiles } from './tiers.js';

const ROOT = path.dirname(import.meta.dirname);

function run(program, args) {
  const { status, error } = spawnSync(program, args, { cwd: ROOT, stdio: 'inherit' });
  if (error) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

const files = testFiles('unit');
const args = process.argv.slice(2);
if (args.includes('--list')) console.log(files.join('\n'));
else {
  if (!dependenciesComplete()) run('npm', INSTALL);
  const parallel = ['--parallel', '--jobs', String(availableParallelism())];
  run(path.join(ROOT, 'node_modules/.bin/mocha'), [...parallel, '--reporter', 'dot', ...args, ...files]);
}
