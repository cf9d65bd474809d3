#!/usr/bin/env node
/**
 * npm run bench, soak and test:long: builds, and runs what tiers.js has under a name. Further arguments go to the job.
 *
 *   npm run bench -- [NAME]                          without a name, the headline benchmark
 *   npm run soak -- NAME [--minutes N] [--seed N]    by default with tonight's seed
 *   npm run test:long -- JOB                         one job
 *   npm run test:long -- [PART,PART...]              these parts; without a name, all nightly ones
 *     --release       takes the parts for before a release instead
 *     --scale 0.1     gives the soaks a tenth of their time
 *     --piece 2/5     runs the second of five pieces
 *     --night N       takes the seed and the variants of another night
 *   --list            prints the names
 *
 * A run of parts continues after a failure, and keeps the output of each in long-tier/PART.log.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { SetUp, withoutYes } from './set-up.js';
import { BEFORE_RELEASE, BENCHMARKS, JOBS, NIGHTLY, seedOf, SOAKS, stepsOf, tonight } from './tiers.js';

const ROOT = path.dirname(import.meta.dirname);
const LOGS = path.join(ROOT, 'long-tier');

function refuse(problem) {
  console.error(problem);
  process.exit(2);
}

function numberOf(flag, text, isValid) {
  if (!text || !isValid(Number(text))) refuse(`${flag} cannot be "${text ?? ''}"`);
  return Number(text);
}
const isPositive = (n) => Number.isFinite(n) && n > 0;
const isWhole = (n) => Number.isSafeInteger(n) && n >= 0;

/** Runs bin/test.js, which sets the machine up, builds, and puts PostgreSQL's programs on the PATH. Returns its exit status. */
async function runTestScript(args, env, log) {
  const child = spawn(process.execPath, ['bin/test.js', ...args], {
    cwd: ROOT,
    stdio: log ? ['inherit', 'pipe', 'pipe'] : 'inherit',
    env,
  });
  if (log) for (const stream of [child.stdout, child.stderr]) stream.on('data', log);
  const [status] = await once(child, 'close');
  return status ?? 1;
}

/** Returns the exit status. `variables` override the caller's, which override the job's. */
async function run(job, given, variables = {}, log = null) {
  const { tests, selection, program, command, env, args = [], needsSysbench } = job;
  if (needsSysbench) await new SetUp('benchmark', withoutYes(given)).prepareSysbench();
  const what = selection
    ? [`--tier=${selection}`]
    : (tests ?? ['--run', ...(command ?? [process.execPath, '--import', 'tsx', program])]);
  const check = process.env.AURORA_POOL_CHECK;
  if (check) rmSync(`${check}.counts`, { force: true }); // an earlier run's hits must not count
  const status = await runTestScript(
    [...what, ...args, ...given],
    { ...env, ...process.env, ...variables },
    log,
  );
  return check && !(await isPoolChecked(check)) ? 1 : status;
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

/** Runs a job alone. A soak's time and seed come from its flags, or else from MINUTES and SEED. */
function runAlone(job, given) {
  if (job.minutes === undefined) return run(job, given);
  const rest = given.flatMap((arg) => (/^--(minutes|seed)=/.test(arg) ? arg.split('=') : arg));
  const take = (flag, otherwise) =>
    rest.includes(flag) ? rest.splice(rest.indexOf(flag), 2)[1] : String(otherwise);
  const MINUTES = numberOf('--minutes', take('--minutes', process.env.MINUTES ?? job.minutes), isPositive);
  const SEED = numberOf('--seed', take('--seed', process.env.SEED ?? seedOf(tonight())), isWhole);
  console.log(`This soak has --minutes ${MINUTES} --seed ${SEED}.`);
  return run(job, rest, { MINUTES, SEED });
}

async function runParts(parts, flags) {
  const night = numberOf('--night', flags.night ?? String(tonight()), isWhole);
  const scale = numberOf('--scale', flags.scale ?? '1', isPositive);
  const [piece, pieces] = (flags.piece ?? '1/1').split('/').map(Number);
  if (!(isWhole(piece) && isWhole(pieces) && piece >= 1 && piece <= pieces))
    refuse(`--piece cannot be "${flags.piece}": name one from 1 to their number, as in 2/5`);
  const steps = stepsOf(parts, { night, scale, piece, pieces });
  const yes = flags.yes ? ['--yes'] : [];
  if ((await runTestScript(['--run', 'npm', 'run', '--silent', 'typecheck', ...yes], process.env)) !== 0)
    return 1;
  mkdirSync(LOGS, { recursive: true });

  const results = [];
  const failed = [];
  for (const part of new Set(steps.map((step) => step.part))) {
    const file = path.join(LOGS, `${part}${pieces > 1 ? `-${piece}` : ''}.log`);
    rmSync(file, { force: true });
    const log = (text) => (process.stdout.write(text), appendFileSync(file, text));
    const own = steps.filter((step) => step.part === part);
    const [begun, failedBefore] = [Date.now(), failed.length];
    for (const { name, job, isHalf, minutes, budget } of own) {
      const soak = minutes === undefined ? {} : { MINUTES: minutes, SEED: seedOf(night) };
      const flags = soak.MINUTES
        ? ` --minutes ${minutes} --seed ${soak.SEED}`
        : isHalf
          ? ` --night ${night}`
          : '';
      const again = `npm run test:long -- ${name}${flags}`;
      log(`\n==== ${part}, night ${night}: ${again}\n`);
      const stepBegun = Date.now();
      const isPassed = (await run(job, yes, { ...soak, OA_TEST_BUILT: '1' }, log)) === 0;
      if (!isPassed) failed.push(again);
      log(`==== ${resultOf(name, isPassed, stepBegun, budget)}\n`);
    }
    const budget = own.reduce((sum, step) => sum + step.budget, 0);
    results.push(resultOf(part, failed.length === failedBefore, begun, budget));
  }
  console.log(`\n==== night ${night}; the output is in ${LOGS}\n${results.join('\n')}`);
  for (const again of failed) console.log(`again: ${again}`);
  return failed.length > 0 ? 1 : 0;
}

function resultOf(name, isPassed, begun, budget) {
  const minutes = (Date.now() - begun) / 60_000;
  const against = budget ? ` of ${budget.toFixed(1)}${minutes > budget ? ', over its budget' : ''}` : '';
  return `${name.padEnd(21)}${isPassed ? 'passed' : 'FAILED'} in ${minutes.toFixed(1)} min${against}`;
}

async function long(name, args) {
  // Some nightly parts have the name of their only job, which takes all other arguments.
  const meansPart = Object.hasOwn(NIGHTLY, name) && /^--(scale|piece|night)\b/.test(args[0] ?? '--night');
  if (Object.hasOwn(JOBS, name) && !meansPart) return runAlone(JOBS[name], args);
  const all = { ...NIGHTLY, ...BEFORE_RELEASE };
  const names = name?.split(',');
  if (names?.some((one) => !Object.hasOwn(all, one)))
    refuse(`Name one of these after "--": ${[...new Set(Object.keys({ ...all, ...JOBS }))].join(', ')}`);
  const [text, bit] = [{ type: 'string' }, { type: 'boolean' }];
  const options = { scale: text, piece: text, night: text, release: bit, list: bit, yes: bit };
  let flags;
  try {
    flags = parseArgs({ args, options }).values;
  } catch (err) {
    refuse(err.message);
  }
  const parts = names
    ? Object.fromEntries(names.map((one) => [one, all[one]]))
    : flags.release
      ? BEFORE_RELEASE
      : NIGHTLY;
  if (!flags.list) return runParts(parts, flags);
  console.log(Object.keys(parts).join('\n'));
  return 0;
}

const [kind, ...args] = process.argv.slice(2);
const name = args[0]?.startsWith('-') === false ? args.shift() : undefined;
if (kind === 'long') process.exitCode = await long(name, args);
else {
  const [jobs, chosen] = kind === 'bench' ? [BENCHMARKS, name ?? 'headline'] : [SOAKS, name];
  if (name === undefined && args[0] === '--list') console.log(Object.keys(jobs).join('\n'));
  else if (Object.hasOwn(jobs, chosen)) process.exitCode = await runAlone(jobs[chosen], args);
  else refuse(`Name one of these after "--": ${Object.keys(jobs).join(', ')}`);
}
