/**
 * An episode of the random walk: new servers, steps that its seed chooses, and at the end a reading of every state that
 * can still be reached. The seed decides the choices, but not where exactly a mishap strikes.
 */
import assert from 'node:assert/strict';
import { hash, Random } from '../chaos/random.js';
import { PROGRAM } from '../commands/cli.js';
import { NEW, OLD } from '../helpers/upgrade.js';
import { ZONES } from './everyday-steps.js';
import { moveInto } from './move-steps.js';
import { sweep } from './sweep.js';
import { STEPS, THEMES, type StepName, type Theme } from './themes.js';
import { load, migration, someWrites } from './workload.js';
import { World, type Setting } from './world.js';
import { createSchema, write } from './writes.js';

export interface EpisodeOptions {
  readonly seed: number;
  readonly program?: string | undefined;
  readonly isSpread?: boolean;
  /** The file of AURORA_POOL_CHECK. It applies to the episodes that use the pool. */
  readonly poolCheck?: string;
  /** Takes these steps, instead of drawing them. */
  readonly route?: readonly StepName[] | undefined;
  /** No step begins after this time. The last reading still follows. */
  readonly deadline?: number;
  /** Leaves the files of an episode that has a finding. */
  readonly keepsFiles?: boolean;
  onStep?(name: string): void;
  /** Takes the findings that need not end the episode. */
  readonly onFinding?: ((finding: Error) => void) | undefined;
}

const STEPS_PER_EPISODE = 16;
const JOURNAL_LINES = 15;

/** Consecutive seeds go through all themes. */
export function themeOf(seed: number): keyof typeof THEMES {
  const names = Object.keys(THEMES) as (keyof typeof THEMES)[];
  return names[seed % names.length]!;
}

/** The caller's AURORA_POOL_SIZE applies to all episodes. */
export const usesPool = (seed: number): boolean => seed % 3 !== 0 || 'AURORA_POOL_SIZE' in process.env;

function drawSetting(
  random: Random,
  { seed, program = PROGRAM, isSpread = false, route, poolCheck }: EpisodeOptions,
): Setting {
  const nodes = random.chance(0.3) && !route ? '3' : '1';
  // A minute of history, and small files, so that garbage collection has work within an episode.
  const isTight = random.chance(0.2) && !route;
  const storage = {
    pages: { memtableBytes: 4 << 20, pageCachePages: 300 },
    vacuum: { intervalMs: 1000, passBytes: 1 << 20, passMs: 5000 },
    branches: { idleMs: 8000 },
    logFileBytes: 1 << 20,
    logCacheBytes: 1 << 20,
  };
  const hasPool = usesPool(seed);
  return {
    program,
    poolCheck: hasPool ? (poolCheck ?? null) : null,
    isSpread,
    shape: isSpread ? ['--storage-nodes', '4', '--copies', '3'] : ['--storage-nodes', nodes],
    historyWindowS: isTight ? 60 : 7200,
    mishapRate: random.pick([0.15, 0.35, 0.5]),
    env: {
      // No pool, the default, and a small one that evicts all the time.
      ...(seed % 3 !== 1 && { AURORA_POOL_SIZE: hasPool ? '2MB' : '0' }),
      // Commands get none of the caller's other variables.
      ...(Object.fromEntries(
        Object.entries(process.env).filter(([name]) => name.startsWith('AURORA_POOL_')),
      ) as Record<string, string>),
      AURORA_WARM_START: random.pick(['on', 'on', 'off']),
      ...(isTight && { AURORA_STORAGE_SETTINGS: JSON.stringify(storage) }),
    },
  };
}

export class Episode {
  private readonly theme: Theme;
  private readonly steps: string[] = [];
  private hasFinding = false;
  private world: World | null = null;

  constructor(private readonly options: EpisodeOptions) {
    this.theme = THEMES[themeOf(options.seed)];
  }

  /** Throws if it has a finding. */
  async run(): Promise<void> {
    const { route, deadline = Infinity, keepsFiles = false } = this.options;
    const { onFinding } = this.options;
    const world = await World.create({
      ...drawSetting(this.randomFor('setting'), this.options),
      onFinding: onFinding && ((cause) => onFinding(this.finding(cause))),
    });
    this.world = world;
    try {
      await this.take(world, 'begin', () => this.begin(world));
      for (let i = 0; i < (route?.length ?? STEPS_PER_EPISODE) && Date.now() < deadline; i++) {
        const name = route?.[i] ?? this.draw(world);
        await this.take(world, name, () => this.step(world, name));
      }
      await this.take(world, 'read everything', async () => {
        for (const cluster of world.clusters) await sweep(world, cluster);
      });
    } catch (cause) {
      const finding = this.finding(cause);
      await world.destroy({ keepsFiles });
      throw finding;
    }
    await world.destroy({ keepsFiles: keepsFiles && this.hasFinding });
  }

  /** Makes run() fail soon, and clean up. */
  interrupt(): void {
    if (this.world) this.world.isInterrupted = true;
  }

  private finding(cause: unknown): Error {
    const { seed, keepsFiles } = this.options;
    const { dir, journal } = this.world!;
    this.hasFinding = true;
    const lines = [
      `seed ${seed} has a finding at the last of these steps: ${this.steps.join('; ')}`,
      ...journal.slice(-JOURNAL_LINES),
      ...(keepsFiles ? [`the files stay in ${dir}`] : []),
    ];
    return new Error(lines.join('\n'), { cause });
  }

  private randomFor(purpose: string): Random {
    return new Random(hash(`${this.options.seed} ${this.steps.length} ${purpose}`));
  }

  private async take(world: World, name: string, work: () => Promise<void>): Promise<void> {
    this.steps.push(name);
    this.options.onStep?.(name);
    world.note(`== ${name}`);
    world.random = this.randomFor('step');
    await work();
    await world.checkTraces();
  }

  private draw(world: World): StepName {
    const possible = (Object.keys(STEPS) as StepName[]).filter((name) => STEPS[name].isPossible(world));
    const weights = possible.map((name) => this.theme.weights[name] ?? 1);
    let left = this.randomFor('draw').next() * weights.reduce((sum, weight) => sum + weight);
    return possible.find((_, i) => (left -= weights[i]!) < 0)!;
  }

  /** The application writes between any two steps, but not always: some faults need two changes without a commit between. */
  private async step(world: World, name: StepName): Promise<void> {
    if (world.random.chance(0.75)) await write(world);
    assert.ok(STEPS[name].isPossible(world), `the route cannot take "${name}" here`);
    await STEPS[name].run(world);
    await world.checkPrimary();
  }

  private async begin(world: World): Promise<void> {
    const { random, setting } = world;
    const major = random.chance(this.theme.oldMajor) ? OLD : NEW;
    const settings = [
      `timezone=${random.pick(ZONES)}`,
      `shared_buffers=${random.pick(['2MB', '16MB', '64MB'])}`,
    ];
    if (random.chance(0.3)) settings.push('wal_level=logical');
    if (random.chance(0.3)) settings.push('wal_compression=pglz');
    if (this.theme.beginsWith === 'cluster') {
      const cluster = await world.place();
      const access = ['-p', String(cluster.port), '-U', 'postgres', '-A', 'trust'];
      const options = ['--pg-version', String(major), ...settings.flatMap((one) => ['--set', one])];
      await cluster.run('initdb', ...access, ...options, ...setting.shape);
      await cluster.run('start', '-t', '120');
      await moveInto(world, cluster, await createSchema(cluster.session, major));
    } else {
      const plain = await world.newPlain({ postgresMajor: major, checksums: random.chance(0.5) });
      await plain.configure(
        settings.map((one) => one.replace(/=(.*)/, " = '$1'")),
        random.chance(0.2),
      );
      await plain.start();
      [world.primary, world.plainState] = [plain, await createSchema(plain.session, major)];
    }
    const migrations = [1, 2, 3].map(() => (from: Random) => migration(from));
    await write(world, [
      load,
      (from, state) => load(from, state, 'job'),
      ...migrations,
      ...someWrites(random),
      ...someWrites(random),
    ]);
    await world.checkPrimary();
  }
}
