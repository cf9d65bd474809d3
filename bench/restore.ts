/**
 * npm run bench -- restore: base backups and restores, with SeaweedFS (`weed` on the PATH) as a distant store.
 * SIZES_GB ("0.3,3"), DELAY_MS (30), ROUNDS (1), STORAGE_NODES (1), STEPS ("base,full,instant,table"), EARLIER (none; a
 * directory with a build, or a commit).
 *
 * For each size, each build loads a table of random bytes once and backs it up. All restores end at that base backup.
 */
import { promises as fs } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { BasesJson } from '../src/cli/output/bases-text.js';
import type { BackupReport } from '../src/cluster/status/backup.js';
import { Cluster } from '../src/cluster/records/cluster.js';
import { parseLsn, type Lsn } from '../src/engine/lsn.js';
import type { Figures } from '../src/experiment/index.js';
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { Sessions, sql } from '../lab/servers/sessions.js';
import { until } from '../lab/servers/waiting.js';
import { median } from '../lab/statistics.js';
import { inTurns } from '../lab/turns.js';
import {
  describeMachine,
  judge,
  namesSetting,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  say,
  type Goal,
} from './benchmark.js';
import { buildsToCompare, type Build } from './builds.js';
import { Comparison, figuresText } from './comparison.js';
import { DistantStore } from './distant-store.js';

const sizesGb = numbersSetting('SIZES_GB', '0.3,3').sort((a, b) => a - b);
const delayMs = numberSetting('DELAY_MS', 30);
const rounds = numberSetting('ROUNDS', 1);
const nodes = numberSetting('STORAGE_NODES', 1);
const steps = namesSetting('STEPS', ['base', 'full', 'instant', 'table']);
for (const [name, values] of Object.entries({
  SIZES_GB: sizesGb,
  DELAY_MS: [delayMs],
  ROUNDS: [rounds],
  STORAGE_NODES: [nodes],
}))
  if (values.length === 0 || !values.every((value) => value > 0)) throw new Error(`${name} must be above 0`);

/** A row of the large table, with its entry in the index. */
const ROW_BYTES = 325;
const SMALL_ROWS = 1000;
const WAIT_MS = 1_800_000;
const HISTORY_MS = 300_000;
/** Each attempt keeps the history that it reads, so the nodes need time without one to drop it. */
const ATTEMPT_PAUSE_MS = 10_000;
const RANDOM_BYTES = [0, 1, 2, 3].map((n) => `sha512(int8send(4 * i + ${n}))`).join(' || ');
const FIRST_ROW = 'select c from large where id = 1';
const sumOf = (rows: string): string =>
  `(select count(*) || ':' || sum(hash_record_extended(r, 0)) from (${rows}) r)`;
/** Both tables, all keys in the index, and scattered rows through it. */
const CONTENTS = `select ${sumOf('table small')} as small, ${sumOf('table large')} as large,
  ${sumOf('select id from large order by id')} as keys,
  ${sumOf('select * from large where id = any (array(select generate_series(1, (select max(id) from large), 9973)))')} as rows`;

const BASE = 'a first base backup, s';
const BACKUP = 'its size, MB';
const FULL = 'a full restore, s';
const NEAR = 'a full restore without the delay, s';
const FULL_ROW = 'a full restore to the first row, s';
const INSTANT = 'an instant restore to the first row, s';
const TABLE = 'table restore from the backups, MB';

/** A cluster with its newest backups. */
interface Source extends Build {
  readonly cluster: BuildCluster;
  url: string;
  baseLsn: string;
}

interface LostTable {
  /** A time at which it had its rows, and their checksum. */
  readonly moment: string;
  readonly sum: string;
  /** The end of the WAL that has deleted them. */
  readonly end: Lsn;
}

async function valueOf(cluster: BuildCluster, expression: string): Promise<string> {
  return (await sql<{ value: string }>(cluster, `select (${expression})::text as value`))[0]!.value;
}

/** Changes a small table after the base backup, and then empties it. */
async function loseTable(cluster: BuildCluster): Promise<LostTable> {
  await sql(cluster, `update lost set c = 'changed' where id = 1`);
  const [sum, moment] = [await valueOf(cluster, sumOf('table lost')), await valueOf(cluster, 'now()')];
  await sql(cluster, 'delete from lost');
  return { moment, sum, end: parseLsn(await valueOf(cluster, 'pg_current_wal_flush_lsn()')) };
}

/** The measurements at one size. */
class Trial {
  readonly found = new Comparison(builds.map(({ name }) => name));
  private destinations = 0;

  constructor(
    private readonly bench: LabBench,
    private readonly store: DistantStore,
    private readonly sizeGb: number,
  ) {}

  async run(): Promise<void> {
    const sources: Source[] = [];
    const isCompared = steps.includes('base') || steps.includes('full');
    for (const build of isCompared ? builds : builds.slice(0, 1)) sources.push(await this.load(build));
    const own = sources[0]!;
    await this.measure(sources, (source) => this.firstBase(source), steps.includes('base') ? rounds : 1);
    // Now, so that it leaves the history window during the other steps.
    const lost = steps.includes('table') ? await loseTable(own.cluster) : null;
    if (steps.includes('full')) {
      const kinds = [...sources.map((source) => ({ ...source, isNear: false })), { ...own, isNear: true }];
      await this.measure(kinds, (kind) => this.fullRestore(kind, kind.isNear));
    }
    if (steps.includes('instant'))
      await this.measure([own], (source, round) => this.instantRestore(source, round === rounds - 1));
    if (lost) await this.measure([own], (source) => this.tableRestore(source, lost), 1);
  }

  private async measure<S extends Source>(
    sources: readonly S[],
    work: (source: S, round: number) => Promise<Figures>,
    times = rounds,
  ): Promise<void> {
    await inTurns(sources, times, async (source, round) => {
      this.store.delayMs = delayMs;
      const figures = await work(source, round);
      this.report(source, figuresText(figures));
      for (const [title, value] of Object.entries(figures)) this.found.add(source.name, title, value);
    });
  }

  private report({ name }: Build, text: string): void {
    say(`[${process.uptime().toFixed(0)} s] ${this.sizeGb} GB, ${name}: ${text}`);
  }

  private async load(build: Build): Promise<Source> {
    const cluster = await this.bench.clusterOf(build.directory, {}, { initdb: [`--storage-nodes=${nodes}`] });
    const rows = Math.ceil((this.sizeGb * 1e9) / ROW_BYTES);
    for (const statement of [
      `create table small as select i id, md5(i::text) c from generate_series(1, ${SMALL_ROWS}) i`,
      'create table lost as table small',
      'create table large (id bigint primary key, c bytea) with (autovacuum_enabled = off)',
      `insert into large select i, ${RANDOM_BYTES} from (select generate_series(1, ${rows}::bigint) i) ids`,
      'vacuum analyze',
      'checkpoint',
    ])
      await sql(cluster, statement);
    await cluster.rest();
    this.report(build, 'loaded');
    return { ...build, cluster, url: '', baseLsn: '' };
  }

  /** A new destination makes it a first one. The times are those in its manifest. */
  private async firstBase(source: Source): Promise<Figures> {
    const { cluster } = source;
    await cluster.rest();
    source.url = `${this.store.url}/${++this.destinations}`;
    const msBefore = cluster.nodesMs();
    await cluster.aurora('backup', 'configure', `--to=${source.url}`, '--schedule=never');
    // The proxy sees the end at no cost to the node, which asking for its status has.
    await until(() => this.store.hasManifest(source.url), {
      failure: 'no base backup',
      timeoutMs: WAIT_MS,
      signal: this.bench.signal,
    });
    const nodesMs = cluster.nodesMs() - msBefore;
    const [base] = (JSON.parse(await cluster.aurora('backup', 'list', '--json')) as BasesJson).bases;
    source.baseLsn = base!.lsn;
    return {
      [BASE]: (Date.parse(base!.finishedAt) - Date.parse(base!.startedAt)) / 1000,
      "the nodes' processor time for it, s": nodesMs / 1000,
      [BACKUP]: base!.newBytes / 1e6,
    };
  }

  private fullRestore(source: Source, isNear: boolean): Promise<Figures> {
    if (isNear) this.store.delayMs = 0;
    return this.withRestored(
      source,
      [`--target-lsn=${source.baseLsn}`],
      async ({ restoreS, firstRowS }): Promise<Figures> =>
        isNear ? { [NEAR]: restoreS } : { [FULL]: restoreS, [FULL_ROW]: firstRowS },
    );
  }

  private instantRestore(source: Source, isChecked: boolean): Promise<Figures> {
    return this.withRestored(
      source,
      ['--instant', '--target=base'],
      async ({ cluster, restoreS, firstRowS, bytes }) => {
        if (isChecked) {
          this.report(source, `first row after ${firstRowS.toFixed(2)} s; comparing all rows`);
          const [restored, original] = await Promise.all(
            [cluster, source.cluster].map(async (one) => JSON.stringify(await sql(one, CONTENTS))),
          );
          if (restored !== original)
            throw new Error(`the instant restore has ${restored}, the original ${original}`);
          this.report(source, 'the instant restore has the same rows, by table and by index');
        }
        return {
          [INSTANT]: firstRowS,
          'of that in the restore command, s': restoreS,
          'fetched until then, MB': bytes / 1e6,
        };
      },
    );
  }

  /** Restores and starts a cluster, reads a row of the large table, and removes the cluster after `use`. */
  private async withRestored(
    source: Source,
    args: readonly string[],
    use: (restored: {
      cluster: BuildCluster;
      restoreS: number;
      firstRowS: number;
      bytes: number;
    }) => Promise<Figures>,
  ): Promise<Figures> {
    const measured = { restoreS: NaN, firstRowS: NaN, bytes: NaN };
    this.store.takeTraffic();
    const begunMs = performance.now();
    const seconds = (): number => (performance.now() - begunMs) / 1000;
    const cluster = await this.bench.clusterOf(
      source.directory,
      {},
      {
        restore: [source.url, `--storage-nodes=${nodes}`, ...args],
        beforeStart: async () => void (measured.restoreS = seconds()),
        afterStart: async (root, port) => {
          const host = Cluster.use(root, ({ manifest }) => manifest.volume.socketDir);
          const client = () => new Sessions().connect({ host, port, user: source.cluster.user });
          if ((await sql({ client }, FIRST_ROW)).length !== 1) throw new Error('the first row is missing');
          measured.firstRowS = seconds();
          measured.bytes = this.store.takeTraffic().bytes;
        },
      },
    );
    const figures = await use({ cluster, ...measured });
    await cluster.close();
    await fs.rm(cluster.root, { recursive: true });
    return figures;
  }

  /** Gets the table back, again and again until the nodes no longer have the history and packs are fetched. */
  private async tableRestore({ cluster }: Source, { moment, sum, end }: LostTable): Promise<Figures> {
    const { signal } = this.bench;
    await cluster.aurora('storage', 'configure', '--history-window=1min');
    const isArchived = (backup: BackupReport | null): boolean =>
      parseLsn(backup?.archivedLsn ?? '0/0') >= end;
    await until(async () => isArchived((await cluster.status()).backup), {
      failure: 'the WAL is not archived',
      timeoutMs: HISTORY_MS,
      signal,
    });
    const attempt = async (): Promise<Figures | null> => {
      await sleep(ATTEMPT_PAUSE_MS, undefined, { signal });
      await sql(cluster, 'drop table if exists lost_restored');
      await sql(cluster, 'checkpoint');
      this.store.takeTraffic();
      const begunMs = performance.now();
      await cluster.aurora('table', 'restore', 'postgres', 'lost', `--as-of=${moment}`);
      const [ms, { bytes, packs }] = [performance.now() - begunMs, this.store.takeTraffic()];
      if ((await valueOf(cluster, sumOf('table lost_restored'))) !== sum)
        throw new Error('the restored table has other rows');
      return packs === 0
        ? null
        : { [TABLE]: bytes / 1e6, 'packs among them': packs, 'its time, s': ms / 1000 };
    };
    return until(attempt, { failure: 'the nodes still have the history', timeoutMs: HISTORY_MS, signal });
  }
}

/** The goals are for the largest size. One whose figures were not measured is left out. */
function goalsOf(all: readonly Comparison[]): Goal[] {
  const [own, earlier] = builds.map(({ name }) => name);
  const at = (title: string, build: string | undefined, found = all.at(-1)): number =>
    median(found?.rounds()[title]?.[build ?? ''] ?? []);
  const ratios: [what: string, ratio: number, most: number][] = [
    [
      `the first row, against ${sizesGb[0]} GB`,
      all.length > 1 ? at(INSTANT, own) / at(INSTANT, own, all[0]) : NaN,
      1.5,
    ],
    [
      "the first row, against the earlier build's after a full restore",
      at(INSTANT, own) / at(FULL_ROW, earlier),
      1 / 10,
    ],
    ['the bytes of a table restore, against the base backup', at(TABLE, own) / at(BACKUP, own), 1 / 20],
    ['a full restore, against one without the delay', at(FULL, own) / at(NEAR, own), 1.2],
    ["a first base backup, against the earlier build's", at(BASE, own) / at(BASE, earlier), 1 / 3],
  ];
  return ratios
    .filter(([, ratio]) => Number.isFinite(ratio))
    .map(([what, ratio, most]) => [
      `${what}: ${ratio.toFixed(3)}, at most ${most.toFixed(3)}`,
      ratio <= most,
    ]);
}

async function measureSize(bench: LabBench, sizeGb: number): Promise<Comparison> {
  const store = await DistantStore.start(await bench.folder(), bench.signal);
  try {
    // Only this store's credentials may be used.
    for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) delete process.env[name];
    Object.assign(process.env, store.environment);
    const trial = new Trial(bench, store, sizeGb);
    await trial.run();
    return trial.found;
  } finally {
    await store.close();
  }
}

const builds = buildsToCompare();
print(`Machine: ${describeMachine()}`);
const all: Comparison[] = [];
for (const sizeGb of sizesGb) {
  all.push(await onBench((bench) => measureSize(bench, sizeGb)));
  print('', all.at(-1)!.table(`${sizeGb} GB, ${delayMs} ms for each request`));
}
print('', judge(goalsOf(all)));
