/**
 * The random walk: episodes (episode.ts) with consecutive seeds, until the time is over.
 *
 *   npm run soak -- walk                                an hour
 *   npm run soak -- walk --seed 7 --episodes 1          repeats one episode
 *   npm run soak -- walk --spread --minutes 20          on spread clusters
 *   npm run soak -- walk --continue --keep              continues after a finding, and keeps its files
 *   npm run soak -- walk --program DIR/bin/run.js       tests another release
 *   npm run soak -- walk --steps 'crash,nodes,crash'    takes these steps in each episode
 */
import { mkdtempSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { inspect, parseArgs } from 'node:util';
import { assertPoolChecked } from '../../src/engine/pages/pool/check.js';
import { onInterrupt } from '../chaos/interrupt.js';
import { Episode, themeOf, usesPool } from './episode.js';
import { STEPS, type StepName } from './themes.js';

const { values: flags } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    minutes: { type: 'string', default: '60' },
    episodes: { type: 'string', default: 'Infinity' },
    spread: { type: 'boolean', default: false },
    continue: { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false },
    program: { type: 'string' },
    steps: { type: 'string' },
  },
});
const [first, minutes, episodes] = [Number(flags.seed), Number(flags.minutes), Number(flags.episodes)];
if (!Number.isInteger(first) || first < 0 || !(minutes > 0) || !(episodes > 0))
  throw new Error('--seed, --minutes and --episodes take positive numbers');

const route = flags.steps?.split(',') as StepName[] | undefined;
const unknown = route?.find((name) => !Object.hasOwn(STEPS, name));
if (unknown !== undefined)
  throw new Error(`"${unknown}" is none of these steps: ${Object.keys(STEPS).join(', ')}`);

const begun = Date.now();
const deadline = begun + minutes * 60_000;
const say = (text: string): void => console.log(`${Math.round((Date.now() - begun) / 1000)} s: ${text}`);

const checks = mkdtempSync(path.join(os.tmpdir(), 'oa-walk-'));
process.on('exit', () => rmSync(checks, { recursive: true, force: true }));
const poolCheck = process.env['AURORA_POOL_CHECK'] ?? path.join(checks, 'pool');

let episode: Episode | undefined;
let running: Promise<void> | undefined;
let isInterrupted = false;
onInterrupt(async () => {
  isInterrupted = true;
  episode?.interrupt();
  await Promise.allSettled([running]);
});

const findings = new Set<number>();
let [seed, steps] = [first, 0];

function report(finding: unknown): void {
  if (isInterrupted) return;
  findings.add(seed);
  for (let one = finding; one instanceof Error; one = one.cause)
    console.log(
      one === finding ? one.message : `FINDING: ${one instanceof TypeError ? inspect(one) : one.message}`,
    );
  console.log(`to repeat it: --seed ${seed} --episodes 1${flags.spread ? ' --spread' : ''}`);
}

for (; seed < first + episodes && Date.now() < deadline && (flags.continue || findings.size === 0); seed++) {
  say(`seed ${seed} (${themeOf(seed)}${usesPool(seed) ? '' : ', without the pool'})`);
  episode = new Episode({
    seed,
    deadline,
    route,
    poolCheck,
    program: flags.program && path.resolve(flags.program),
    isSpread: flags.spread,
    keepsFiles: flags.keep,
    onFinding: flags.continue ? report : undefined,
    onStep(name) {
      steps++;
      say(`  ${name}`);
    },
  });
  try {
    await (running = episode.run());
  } catch (err) {
    if (isInterrupted) break;
    report(err);
  }
  if (isInterrupted) break;
}
say(
  `${seed - first} episodes, ${steps} steps, ${findings.size > 0 ? `findings with the seeds ${[...findings].join(', ')}` : 'no finding'}`,
);
// Another release may have no counts.
if (!isInterrupted && !flags.program && findings.size === 0 && (usesPool(first) || seed > first + 1)) {
  const { hits, droppedWrites, adoptedBlocks } = assertPoolChecked(poolCheck);
  say(
    `at least ${hits} hits, ${droppedWrites} dropped writes and ${adoptedBlocks} adopted blocks were right`,
  );
}
process.exitCode = findings.size > 0 ? 1 : 0;
