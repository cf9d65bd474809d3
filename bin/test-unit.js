#!/usr/bin/env node
/**
 * npm run test:unit: the test files that need no build and no PostgreSQL. Both are reached only by starting a process,
 * so these are the files that do not import node:child_process, directly or through other files.
 * The simulations in test/sim are left out: they would take as long as all the rest.
 * Arguments go to mocha, except --list, which prints the files.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import path from 'node:path';
import { BUILD_SQLITE, dependenciesComplete, INSTALL, sqliteWorks } from './dependencies.js';

const ROOT = path.dirname(import.meta.dirname);
/** Static imports and re-exports, except those of types, and dynamic imports. */
const IMPORT = /^(?:import|export) (?!type )(?:[^;'=]*? from )?'([^']+)'|\bimport\('([^']+)'\)/gm;

const imports = new Map();

/** Lists the packages, and the paths of the files, that a file imports. */
function importsOf(file) {
  if (!imports.has(file)) {
    const names = [...readFileSync(file, 'utf8').matchAll(IMPORT)].map((match) => match[1] ?? match[2]);
    const source = (name) =>
      ['.ts', '.tsx', '.js']
        .map((ending) => path.resolve(file, '..', name).replace(/\.js$/, ending))
        .find(existsSync);
    imports.set(
      file,
      names.map((name) => (name.startsWith('.') && source(name)) || name),
    );
  }
  return imports.get(file);
}

function startsProcesses(file) {
  const reached = new Set([file]);
  for (const one of reached) if (path.isAbsolute(one)) for (const next of importsOf(one)) reached.add(next);
  return reached.has('node:child_process');
}

function run(program, args) {
  const { status, error } = spawnSync(program, args, { cwd: ROOT, stdio: 'inherit' });
  if (error) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

const files = readdirSync(path.join(ROOT, 'test'), { recursive: true })
  .map((name) => path.join('test', name))
  .filter(
    (file) =>
      file.endsWith('.test.ts') && !file.startsWith('test/sim/') && !startsProcesses(path.join(ROOT, file)),
  )
  .sort();
const args = process.argv.slice(2);
if (args.includes('--list')) console.log(files.join('\n'));
else {
  if (!dependenciesComplete()) run('npm', INSTALL);
  if (!sqliteWorks()) run('npm', BUILD_SQLITE);
  const parallel = ['--parallel', '--jobs', String(availableParallelism())];
  run(path.join(ROOT, 'node_modules/.bin/mocha'), [...parallel, '--reporter', 'dot', ...args, ...files]);
}
