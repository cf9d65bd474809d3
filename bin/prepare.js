#!/usr/bin/env node
/**
 * The script that npm runs after it has installed the dependencies of a clone, and before it packs one: it builds. So
 * an installation from a git address has a program, as one from the packed file has.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.dirname(import.meta.dirname);
const has = (name) => existsSync(path.join(ROOT, name));

// The first "npx aurora" in a clone runs this script too, perhaps under a running cluster.
const onlyRuns = process.env.npm_command === 'exec' && has('oclif.manifest.json');
// Without TypeScript, the compilers were left out on purpose (npm ci --omit=dev).
if (!onlyRuns && has('node_modules/typescript')) {
  const { platformProblem } = await import('../src/postgres/platform.js');
  const problem = platformProblem();
  // The client commands and the library also work on macOS, and on a Linux that cannot run a cluster.
  const isRefused = process.platform !== 'linux' && process.platform !== 'darwin';
  if (problem)
    console.error(`${isRefused ? 'error' : 'warning'}: ${problem.reason}\nhint: ${problem.advice}`);
  if (isRefused) process.exit(1);
  const { status, error } = spawnSync('npm', ['run', '--silent', 'build'], { cwd: ROOT, stdio: 'inherit' });
  if (error) throw error;
  process.exitCode = status ?? 1;
}
