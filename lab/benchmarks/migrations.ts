/**
 * npm run bench -- migrations: many small transactions that change the schema, and databases copied from a template.
 * OpenAurora and one PostgreSQL both run, and take turns. MIGRATIONS (200), DATABASES (16), SESSIONS (8; they
 * copy at the same time), ROUNDS (3; the median counts). Prints Markdown.
 */
import type { Server } from '../../src/experiment/index.js';
import { numberSetting, onBench, print } from './benchmark.js';
import { runSteps, type Step, type System } from './runner.js';

const migrations = numberSetting('MIGRATIONS', 200);
const databases = numberSetting('DATABASES', 16);
const sessions = numberSetting('SESSIONS', 8);
const rounds = numberSetting('ROUNDS', 3);

/** Steps of an application's migrations, used in a cycle. Each runs in a transaction with a row that records it. */
const steps: readonly ((i: number) => string)[] = [
  (
    i,
  ) => `create table item_${i} (id bigserial primary key, name varchar(200) not null, made timestamptz default now(), owner int);
          create index on item_${i} (name)`,
  (i) =>
    `alter table item_${i - 1} add column state text not null default 'new'; create index on item_${i - 1} (state, made)`,
  (i) => `create table item_${i} (id serial primary key, item bigint references item_${i - 2}, note text);
          create unique index on item_${i} (item, note)`,
  (i) => `alter table item_${i - 3} alter column name type text, alter column owner set not null`,
];

async function migrate(server: Server): Promise<number> {
  const client = await server.client();
  try {
    await client.query('drop schema if exists app cascade; create schema app; set search_path = app');
    await client.query(
      'create table migration (id serial primary key, name text, at timestamptz default now())',
    );
    const begun = performance.now();
    for (let i = 0; i < migrations; i++) {
      await client.query('begin');
      await client.query(steps[i % steps.length]!(i));
      await client.query('insert into migration (name) values ($1)', [`step ${i}`]);
      await client.query('commit');
    }
    return performance.now() - begun;
  } finally {
    await client.end();
  }
}

async function copy(server: Server): Promise<number> {
  const clients = await Promise.all(Array.from({ length: sessions }, () => server.client()));
  try {
    const names = Array.from({ length: databases }, (_, i) => `copy_${i}`);
    const begun = performance.now();
    const left = [...names];
    await Promise.all(
      clients.map(async (client) => {
        for (let name = left.pop(); name !== undefined; name = left.pop())
          await client.query(`create database ${name} template template1`);
      }),
    );
    const tookMs = performance.now() - begun;
    for (const name of names) await clients[0]!.query(`drop database ${name}`);
    return tookMs;
  } finally {
    for (const client of clients) await client.end();
  }
}

await onBench(async (bench) => {
  const servers = { OpenAurora: await bench.cluster(), 'PostgreSQL alone': await bench.postgres() };
  const step: Step<Server & System> = {
    measure: async (server) => ({
      [`${migrations} migrations, one client`]: await migrate(server),
      [`${databases} databases from a template, ${sessions} clients`]: await copy(server),
    }),
  };
  print((await runSteps<Server & System>(servers, [step], rounds)).table('ms'));
});
