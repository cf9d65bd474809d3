/** The everyday jobs that copy a database, as a test suite does. docs/research/METHODS.md describes them. */
import { readFileSync } from 'node:fs';
import type pg from 'pg';
import type { Figures } from '../../src/experiment/index.js';
import type { LabBench } from '../../lab/servers/bench.js';
import { sql } from '../../lab/servers/sessions.js';
import { untilIdle } from '../../lab/servers/waiting.js';
import { say, timed } from '../benchmark.js';
import { ROWS_PER_SCALE } from '../headline/manual.js';
import { count } from '../headline/text.js';
import type { Step } from '../runner.js';
import type { Site } from './site.js';

export interface TemplateSize {
  /** Of the template with many tables. */
  readonly tables: number;
  /** pgbench's, for the template with a large table. */
  readonly scale: number;
  /** The copies that are kept. */
  readonly copies: number;
}

interface Template {
  readonly name: string;
  readonly tables: number;
  readonly rowsEach: number;
  /** With it, the template also has pgbench's tables. */
  readonly scale?: number;
}

const SMALL: Template = { name: 'template_small', tables: 30, rowsEach: 500 };
/** The tests in each round, whose mean counts. */
const SMALL_TESTS = 20;
const MANY_TESTS = 5;
/** The unit of /proc/stat. */
const TICK_MS = 10;
const MACHINE_AT_REST = { share: 0.15, forMs: 300 };

/** The processor time that the whole machine has used, which includes the kernel's work on the files. */
function machineMs(): number {
  const [user, nice, system, , , irq, softirq] = readFileSync('/proc/stat', 'utf8').split(/\s+/).slice(1, 8);
  return TICK_MS * [user, nice, system, irq, softirq].reduce((sum, ticks) => sum + Number(ticks), 0);
}

/** Waits until the whole machine is idle. Returns false if that takes too long. */
async function comesToRest(signal: AbortSignal): Promise<boolean> {
  let isAtRest = true;
  const onTimeout = (): void => {
    isAtRest = false;
    say('the machine does not come to rest, so its processor time is left out');
  };
  await untilIdle(machineMs, signal, onTimeout, MACHINE_AT_REST);
  return isAtRest;
}

/** Several jobs share a template, and each of them may run alone. */
async function ensureTemplate(site: Site, { name, tables, rowsEach, scale }: Template): Promise<void> {
  if ((await sql(site.server, `select from pg_database where datname = '${name}'`)).length > 0) return;
  const script = Array.from(
    { length: tables },
    (_, i) =>
      `create table t${i} (id serial primary key, name text unique);\n` +
      `insert into t${i} (name) select generate_series(1, ${rowsEach});\n`,
  );
  await site.write('template.sql', script.join(''));
  await sql(site.server, `create database ${name}`);
  await site.psql('-qf', 'template.sql', name);
  if (scale) await site.run('pgbench', '-iq', `-s${scale}`, name);
  await sql(site.server, 'checkpoint');
}

/** Makes copies of one template with one strategy, in a session that stays open, as a test runner's does. */
class Copier {
  constructor(
    private readonly site: Site,
    private readonly session: pg.Client,
    private readonly source: string,
  ) {}

  /** Creates a copy, and runs the statements in a new session on it. */
  async use(name: string, statements: string): Promise<void> {
    await this.session.query(`create database ${name} template ${this.source}`);
    await sql({ client: () => this.site.server.client(name) }, statements);
  }

  async drop(name: string): Promise<void> {
    await this.session.query(`drop database ${name}`);
  }

  /** Returns the mean time of a test, which uses a copy and drops it. */
  async testMs(tests: number, statements: string): Promise<number> {
    const ms = await timed(async () => {
      for (let i = 0; i < tests; i++) {
        await this.use('copied', statements);
        await this.drop('copied');
      }
    });
    return ms / tests;
  }
}

/** A cluster has the default strategy. PostgreSQL has both, and the lower value of each figure counts. */
function job(template: Template, measure: (copier: Copier) => Promise<Figures>): Step<Site> {
  return {
    prepare: (site) => ensureTemplate(site, template),
    async measure(site) {
      const best: Record<string, number> = {};
      for (const strategy of site.cluster ? [''] : ['strategy wal_log', 'strategy file_copy']) {
        const session = await site.server.client();
        await site.rest();
        const figures = await measure(new Copier(site, session, `${template.name} ${strategy}`));
        await session.end();
        for (const [title, ms] of Object.entries(figures)) best[title] = Math.min(ms, best[title] ?? ms);
      }
      return best;
    },
  };
}

/** The jobs by name. Their figures are milliseconds. */
export function templateJobs(bench: LabBench, size: TemplateSize): Record<string, Step<Site>> {
  const many: Template = { name: 'template_many', tables: size.tables, rowsEach: 10 };
  const large: Template = { name: 'template_large', tables: 1, rowsEach: 10, scale: size.scale };
  const test = `insert into t0 (name) values ('new'); select name from t0 where id = 3`;
  return {
    'template-small': job(SMALL, async (copier) => ({
      [`a test with a template of ${SMALL.tables} small tables`]: await copier.testMs(SMALL_TESTS, test),
    })),
    'template-many': job(many, async (copier) => ({
      [`a test with a template of ${count(many.tables)} tables`]: await copier.testMs(MANY_TESTS, test),
    })),
    'template-large': job(large, async (copier) => {
      const wasAtRest = await comesToRest(bench.signal);
      const usedMs = machineMs();
      const ms = await copier.testMs(1, test);
      const isAtRest = wasAtRest && (await comesToRest(bench.signal));
      return {
        [`a test with a template of ${count(size.scale * ROWS_PER_SCALE)} rows`]: ms,
        ...(isAtRest && {
          "the machine's processor time for a test with the large template, until it is at rest":
            machineMs() - usedMs,
        }),
      };
    }),
    'template-read': job(large, async (copier) => ({
      'a test that reads all rows of the large template': await copier.testMs(
        1,
        'select sum(abalance) from pgbench_accounts',
      ),
    })),
    'template-kept': job(SMALL, async (copier) => {
      const names = Array.from({ length: size.copies }, (_, i) => `kept_${i}`);
      const ms = await timed(async () => {
        for (const name of names) await copier.use(name, test);
      });
      for (const name of names) await copier.drop(name);
      return { [`${count(size.copies)} copies of the small template that are all kept`]: ms };
    }),
  };
}
