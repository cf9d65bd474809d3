/**
 * An episode of the random walk: new servers, steps that its seed chooses, and at the end a reading of every state that
 * can still be reached. The seed decides the choices, but not where exactly a mishap strikes.
 */
import assert from 'node:assert/strict';
import { hash, Random } from '../chaos/random.js';
import { PROGRAM } from '../commands/cli.js';
import { NEW, OLD } from '../helpers/upgrade.js';
import type { Episode, Plan, Trail } from '../soak/walker.js';
import { Cluster } from './cluster.js';
import { ZONES } from './everyday-steps.js';
import { moveInto } from './move-steps.js';
import { readThroughPool } from './pool.js';
import { sweep } from './sweep.js';
import { STEPS, THEMES, type StepName, type Theme } from './themes.js';
import { load, migration, someWrites } from './workload.js';
import { World, type Setting } from './world.js';
import { createSchema, write } from './writes.js';

const STEPS_PER_EPISODE = 16;
const JOURNAL_LINES = 15;

/** Consecutive seeds go through all themes. */
function themeOf(seed: number): keyof typeof THEMES {
  const names = Object.keys(THEMES) as (keyof typeof THEMES)[];
  return names[seed % names.length]!;
}

/** The caller's AURORA_POOL_SIZE applies to all episodes. */
const usesPool = (seed: number): boolean => seed % 3 !== 0 || 'AURORA_POOL_SIZE' in process.env;

const randomFor = ({ plan, steps }: Trail, purpose: string): Random =>
  new Random(hash(`${plan.seed} ${steps.length} ${purpose}`));

function drawSetting(random: Random, plan: Plan, poolCheck: string | null): Setting {
  const { seed, program = PROGRAM, isSpread = false, route, interrupt } = plan;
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
    poolCheck: hasPool ? poolCheck : null,
    interrupt,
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

export class ModelEpisode implements Episode {
  private readonly theme: Theme;

  private constructor(
    private readonly trail: Trail,
    private readonly world: World,
  ) {
    this.theme = THEMES[themeOf(trail.plan.seed)];
  }

  /** `poolCheck` is the file of AURORA_POOL_CHECK. It applies to the episodes that use the pool. */
  static async open(trail: Trail, poolCheck: string | null = null): Promise<ModelEpisode> {
    const { onFinding } = trail.plan;
    const world = await World.create({
      ...drawSetting(randomFor(trail, 'setting'), trail.plan, poolCheck),
      onFinding: onFinding && ((cause) => onFinding(trail.finding(cause, episode.journal()))),
    });
    const episode: ModelEpisode = new ModelEpisode(trail, world);
    return episode;
  }

  async run(): Promise<string> {
    const { trail, world } = this;
    await this.take('begin', () => this.begin(world));
    for (const name of trail.route(STEPS_PER_EPISODE, () => this.draw(world)))
      await this.take(name, () => this.step(world, name));
    await this.take('read everything', async () => {
      for (const cluster of world.clusters) await sweep(world, cluster);
    });
    const { primary, setting } = world;
    // Another release may have no counts.
    if (setting.poolCheck && primary instanceof Cluster && !trail.plan.program)
      await this.take('read through the pool', () => readThroughPool(primary, setting.poolCheck!));
    return `on ${themeOf(trail.plan.seed)}${usesPool(trail.plan.seed) ? '' : ', without the pool'}`;
  }

  async evidence(): Promise<string> {
    return this.journal();
  }

  destroy(): Promise<void> {
    const { plan, hasFinding } = this.trail;
    return this.world.destroy({ keepsFiles: hasFinding && plan.keepsFiles === true });
  }

  private journal(): string {
    const { dir, journal } = this.world;
    const kept = this.trail.plan.keepsFiles ? [`the files stay in ${dir}`] : [];
    return [...journal.slice(-JOURNAL_LINES), ...kept].join('\n');
  }

  private take(name: string, work: () => Promise<void>): Promise<void> {
    const { trail, world } = this;
    return trail.take(name, async () => {
      world.note(`== ${name}`);
      world.random = randomFor(trail, 'step');
      await work();
      await world.checkTraces();
    });
  }

  private draw(world: World): StepName {
    const possible = (Object.keys(STEPS) as StepName[]).filter((name) => STEPS[name].isPossible(world));
    const weights = possible.map((name) => this.theme.weights[name] ?? 1);
    let left = randomFor(this.trail, 'draw').next() * weights.reduce((sum, weight) => sum + weight);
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
