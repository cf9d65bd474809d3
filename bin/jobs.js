#!/usr/bin/env node
/**
 * npm run bench, soak and test:long: builds, and runs one of the jobs in tiers.js with the further arguments.
 * Without a name, test:long runs all of its jobs, and reports those that failed, and bench runs the headline
 * benchmark. --list prints the names, with the pieces of the longest parts in the place of those.
 *
 *   node bin/jobs.js bench|soak|long [[NAME] [ARGUMENT...] | --list]
 */
import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import path from 'node:path';
import { SetUp, withoutYes } from './set-up.js';
import { BENCHMARKS, LONG_TIER, NIGHTLY, SOAKS } from './tiers.js';

const ROOT = path.dirname(import.meta.dirname);

/** Returns the exit status. The test script sets the machine up, builds, and puts PostgreSQL's programs on the PATH. */
async function run({ tests, program, command, env, args = [], needsSysbench }, given) {
  if (needsSysbench) await new SetUp('benchmark', withoutYes(given)).prepareSysbench();
  const what = tests ?? ['--run', ...(command ?? [process.execPath, '--import', 'tsx', program])];
  const check = process.env.AURORA_POOL_CHECK;
  if (check) rmSync(`${check}.counts`, { force: true }); // an earlier run's hits must not count
  const { status, error } = spawnSync(process.execPath, ['bin/test.js', ...what, ...args, ...given], {
    cwd: ROOT,
    stdio: 'inherit',
    env: { ...env, ...process.env },
  });
  if (error) throw error;
  return check && !(await isPoolChecked(check)) ? 1 : (status ?? 1);
}

async function isPoolChecked(file) {
  const { assertPoolChecked } = await import('../dist/src/engine/pages/pool/check.js');
  try {
    const { hits, droppedWrites, adoptedBlocks } = assertPoolChecked(file);
    console.log(
      `At least ${hits} hits, ${droppedWrites} dropped writes and ${adoptedBlocks} adopted blocks were right.`,
    );
    return true;
  } catch (err) {
    console.error(err.message);
    return false;
  }
}

const [kind, ...args] = process.argv.slice(2);
const jobs = { bench: BENCHMARKS, soak: SOAKS, long: NIGHTLY }[kind];
const named = kind === 'long' ? { ...LONG_TIER, ...NIGHTLY } : jobs;
const hasName = args[0] === '--list' || args[0]?.startsWith('-') === false;
const name = kind === 'bench' && !hasName ? 'headline' : args.shift();
if (name === '--list') console.log(Object.keys(jobs).join('\n'));
else if (name !== undefined && Object.hasOwn(named, name)) process.exitCode = await run(named[name], args);
else if (name === undefined && kind === 'long') {
  const failed = [];
  for (const [one, job] of Object.entries(jobs)) {
    console.log(`\n==== ${one}`);
    if ((await run(job, [])) !== 0) failed.push(one);
  }
  console.log(`\n==== ${failed.length > 0 ? `failed: ${failed.join(', ')}` : 'all parts passed'}`);
  process.exitCode = failed.length > 0 ? 1 : 0;
} else {
  console.error(`Name one of these after "--": ${Object.keys(named).join(', ')}`);
  process.exitCode = 2;
}
