/**
 * The driver of the random walks: test/walk, test/states and test/answers. Each of them brings its servers, its steps and
 * its way of judging. An episode has new servers and one seed, and a soak runs episodes with consecutive seeds.
 *
 *   npm run soak -- walk|states|answers|policies [--minutes N] [--seed N]
 *
 *   --episodes N            ends after so many; with 1, it repeats the episode of --seed
 *   --steps 'crash,sleep'   takes these steps in each episode, instead of drawing them
 *   --spread                uses spread clusters, and their steps too
 *   --continue              continues after a finding
 *   --program DIR/bin/run.js    tests another release (walk and states)
 *   --keep                  keeps the files of an episode that has a finding (walk)
 */
import path from 'node:path';
import { inspect, parseArgs } from 'node:util';
import { onInterrupt } from '../chaos/interrupt.js';
import { Budget, SEED } from './budget.js';

export interface Plan {
  readonly seed: number;
  /** Takes these steps, instead of drawing them. */
  readonly route?: readonly string[] | undefined;
  readonly isSpread?: boolean;
  readonly program?: string | undefined;
  readonly keepsFiles?: boolean;
  /** No step is drawn when it is over. The final checks still follow. */
  readonly budget?: Budget;
  readonly interrupt?: AbortSignal;
  readonly say?: (line: string) => void;
  /** Takes the findings that need not end the episode. */
  readonly onFinding?: ((finding: Error) => void) | undefined;
}

export interface Episode {
  /** Takes its steps through the trail, and throws at a finding. Returns what it has checked, in words. */
  run(): Promise<string>;
  /** Returns the logs that help to explain a finding. */
  evidence(): Promise<string>;
  destroy(): Promise<void>;
}

/** The steps of one episode so far. */
export class Trail {
  readonly steps: string[] = [];
  hasFinding = false;

  constructor(readonly plan: Plan) {}

  /** Yields the steps of the route, or else up to `count` drawn ones. Each is drawn when the one before has ended. */
  *route<Name extends string>(count: number, draw: () => Name): Generator<Name> {
    const { route, budget } = this.plan;
    if (route) return yield* route as readonly Name[];
    for (let i = 0; i < count && (i === 0 || !budget?.isOver); i++) yield draw();
  }

  async take(name: string, work: () => Promise<unknown>): Promise<void> {
    this.plan.interrupt?.throwIfAborted();
    this.steps.push(name);
    this.plan.say?.(`  ${name}`);
    await work();
  }

  finding(cause: unknown, evidence: string): Error {
    this.hasFinding = true;
    const where = `seed ${this.plan.seed} has a finding at the last of these steps: ${this.steps.join('; ')}`;
    return new Error(`${where}\n${evidence}`, { cause });
  }
}

export type Open = (trail: Trail) => Promise<Episode>;

/** Throws if the episode has a finding. Its servers are gone afterwards. */
export async function runEpisode(open: Open, plan: Plan): Promise<void> {
  const trail = new Trail(plan);
  const episode = await open(trail);
  try {
    const checked = await episode.run();
    plan.say?.(`seed ${plan.seed}: ${trail.steps.length} steps, ${checked}`);
  } catch (cause) {
    throw trail.finding(cause, await episode.evidence().catch((err) => `no logs: ${String(err)}`));
  } finally {
    await episode.destroy();
  }
}

export interface WalkKind {
  readonly open: Open;
  /** The steps that a route may have. */
  steps(isSpread: boolean): readonly string[];
  /** The flags that it obeys, of those that not every walk has. */
  readonly flags: readonly ('program' | 'keep')[];
}

/** Runs the soak that the command line describes. Sets the exit status to 1 if it has a finding. */
export async function soak(kind: WalkKind): Promise<void> {
  const { values: flags } = parseArgs({
    options: {
      episodes: { type: 'string', default: 'Infinity' },
      steps: { type: 'string' },
      spread: { type: 'boolean', default: false },
      continue: { type: 'boolean', default: false },
      program: { type: 'string' },
      keep: { type: 'boolean' },
    },
  });
  const episodes = Number(flags.episodes);
  if (!(episodes > 0)) throw new Error(`--episodes must be a number above 0, not "${flags.episodes}"`);
  for (const flag of ['program', 'keep'] as const)
    if (flags[flag] && !kind.flags.includes(flag)) throw new Error(`this walk has no --${flag}`);
  const [route, known] = [flags.steps?.split(','), kind.steps(flags.spread)];
  const unknown = route?.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`"${unknown}" is none of these steps: ${known.join(', ')}`);

  const [begun, budget, interrupt] = [Date.now(), new Budget(), new AbortController()];
  const say = (line: string): void => console.log(`${Math.round((Date.now() - begun) / 1000)} s: ${line}`);
  let running: Promise<void> | undefined;
  onInterrupt(async () => {
    interrupt.abort();
    await running;
  });

  const findings = new Set<number>();
  let seed = SEED;
  const report = (finding: unknown): void => {
    if (interrupt.signal.aborted) return;
    findings.add(seed);
    console.log(`FINDING: ${inspect(finding)}`);
    const same = [flags.spread && '--spread', route && `--steps '${flags.steps}'`].filter(Boolean);
    console.log(`to repeat it: ${[`--seed ${seed} --episodes 1`, ...same].join(' ')}`);
  };
  const goesOn = (): boolean => !interrupt.signal.aborted && (flags.continue || findings.size === 0);
  for (; seed < SEED + episodes && (seed === SEED || !budget.isOver) && goesOn(); seed++) {
    say(`seed ${seed}`);
    running = runEpisode(kind.open, {
      seed,
      route,
      isSpread: flags.spread,
      program: flags.program && path.resolve(flags.program),
      keepsFiles: flags.keep ?? false,
      budget,
      interrupt: interrupt.signal,
      say,
      onFinding: flags.continue ? report : undefined,
    }).catch(report);
    await running;
  }
  const result = findings.size > 0 ? `findings with the seeds ${[...findings].join(', ')}` : 'no finding';
  say(`${seed - SEED} episodes, ${result}`);
  if (findings.size > 0) process.exitCode = 1;
}
