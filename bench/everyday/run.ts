/**
 * npm run bench -- everyday: a developer's everyday jobs, on a cluster and on PostgreSQL alone. Prints Markdown.
 *
 * SIZE (small; or large) gives the defaults of SCALE (pgbench's), ROWS (of the bulk jobs) and TABLES. STORAGE_NODES (1),
 * ROUNDS (5; the median counts). For the jobs that copy a template, it gives those of TEMPLATE_TABLES, TEMPLATE_SCALE and COPIES.
 * JOBS is a regular expression for the names in jobs.ts and template-jobs.ts. EARLIER names another build, and
 * EARLIER_JOBS the jobs that it takes part in (the short commands; "." for all).
 *
 * With --publish it also writes its part of the results' file, and the pages from that.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { findPostgres } from '../../src/postgres/install.js';
import { ownRelease, packageRoot } from '../../src/base/package-root.js';
import { machine } from '../../lab/results/machine.js';
import { DEFAULT_SETTINGS } from '../../lab/servers/postgres-instance.js';
import { numberSetting, onBench, print, say } from '../benchmark.js';
import { buildsToCompare } from '../builds.js';
import { everydayBlock } from '../headline/everyday-table.js';
import { publish, ROWS_PER_SCALE } from '../headline/manual.js';
import {
  ALONE,
  readResults,
  RESULTS_FILE,
  resultsText,
  type EverydayResults,
  type EverydaySize,
} from '../headline/results.js';
import { runSteps } from '../runner.js';
import { COMMAND_JOBS, everydayJobs } from './jobs.js';
import { Site } from './site.js';
import { templateJobs, type TemplateSize } from './template-jobs.js';

const SIZES: Readonly<
  Record<string, Pick<EverydaySize, 'scale' | 'rows' | 'tables'> & { templates: TemplateSize }>
> = {
  small: { scale: 20, rows: 500_000, tables: 1000, templates: { tables: 500, scale: 60, copies: 200 } },
  large: { scale: 200, rows: 3_000_000, tables: 3000, templates: { tables: 1500, scale: 200, copies: 500 } },
};
/** Autovacuum would run at an arbitrary time, also during another server's turn. */
const SETTINGS = { ...DEFAULT_SETTINGS, autovacuum: 'off' };

const { values: flags } = parseArgs({ options: { publish: { type: 'boolean' } } });
const defaults = SIZES[process.env['SIZE'] ?? 'small'];
if (!defaults) throw new Error(`SIZE must be ${Object.keys(SIZES).join(' or ')}`);
const size: EverydaySize = {
  scale: numberSetting('SCALE', defaults.scale),
  rows: numberSetting('ROWS', defaults.rows),
  tables: numberSetting('TABLES', defaults.tables),
  nodes: numberSetting('STORAGE_NODES', 1),
  rounds: numberSetting('ROUNDS', 5),
};
const templates: TemplateSize = {
  tables: numberSetting('TEMPLATE_TABLES', defaults.templates.tables),
  scale: numberSetting('TEMPLATE_SCALE', defaults.templates.scale),
  copies: numberSetting('COPIES', defaults.templates.copies),
};
if (
  ![...Object.values(size), ...Object.values(templates)].every(
    (value) => Number.isInteger(value) && value > 0,
  )
)
  throw new Error(
    'SCALE, ROWS, TABLES, TEMPLATE_TABLES, TEMPLATE_SCALE, COPIES, STORAGE_NODES and ROUNDS must be positive whole numbers',
  );
if (size.rows > size.scale * ROWS_PER_SCALE || size.tables < 100)
  throw new Error(`ROWS must be at most ${ROWS_PER_SCALE} times SCALE, and TABLES at least 100`);
const chosen = new RegExp(process.env['JOBS'] ?? '.');
const ofEarlier = new RegExp(process.env['EARLIER_JOBS'] ?? `^(${Object.keys(COMMAND_JOBS).join('|')})$`);

const builds = buildsToCompare();
const install = await findPostgres();
const about = {
  date: new Date().toISOString().slice(0, 10),
  release: ownRelease(),
  postgres: install.version,
  machine: machine(),
  size,
};

const everyday = await onBench(async (bench): Promise<EverydayResults> => {
  const copying = templateJobs(bench, templates);
  // They come last, because their templates would make a base backup and a new replica larger.
  const all = Object.entries({ ...everydayJobs(bench, size), ...copying });
  const jobs = all.filter(([name]) => chosen.test(name));
  if (jobs.length === 0) throw new Error(`JOBS matches none of ${all.map(([name]) => name).join(', ')}`);
  const siteOf = async (name: string, server: Site['server']): Promise<Site> => {
    say(`loading ${name}`);
    if (jobs.some(([job]) => !(job in copying))) await bench.fill(server, size.scale);
    return new Site(name, server, await bench.folder(), install.bindir, bench.signal);
  };
  const sites = [await siteOf(ALONE, await bench.postgres({ settings: SETTINGS }))];
  const initdb = [`--storage-nodes=${size.nodes}`];
  for (const { name, directory } of builds)
    sites.push(await siteOf(name, await bench.clusterOf(directory, SETTINGS, { initdb })));
  const earlier = sites[2];
  const figures = {};
  for (const [name, job] of jobs) {
    const taking = sites.filter((site) => site !== earlier || ofEarlier.test(name));
    const systems = Object.fromEntries(taking.map((site) => [site.name, site]));
    Object.assign(figures, (await runSteps(systems, [job], size.rounds)).rounds());
  }
  const version = await earlier?.cluster?.aurora('--version');
  return {
    ...about,
    earlier: version?.match(/\d+\.\d+\.\d+\S*/)?.[0],
    tookSeconds: Math.round(process.uptime()),
    figures,
  };
});

print(everydayBlock(everyday));
if (flags.publish) {
  const root = packageRoot();
  writeFileSync(path.join(root, RESULTS_FILE), resultsText({ ...readResults(root), everyday }));
  print(`\nWrote ${[RESULTS_FILE, ...publish(root)].join(', ')}.`);
}
