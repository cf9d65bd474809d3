/** Runs the application's transactions, and keeps the model in step with them. */
import assert from 'node:assert/strict';
import { Random } from '../chaos/random.js';
import type { Cluster } from './cluster.js';
import { during, type Mishap } from './mishaps.js';
import type { Branch, Moment } from './model.js';
import { connected, isDisconnection } from './session.js';
import { assertOneOf, definitionQuery, TABLE_NAMES, type Session, type State } from './state.js';
import { SCHEMA, someWrites, type Change, type Writer } from './workload.js';
import { now, type World } from './world.js';

/** Where transactions go. */
interface Target {
  state(): State;
  record(state: State, at: Pick<Moment, 'lsn' | 'time'>): void;
  /** Called before a transaction is sent, with the state that its commit would make. */
  sending?(state: State): void;
}

const mainOf = (world: World): Target => ({
  state: () => world.state,
  record: (state, at) => world.record(state, at),
});

/** Creates the tables in a new server. */
export async function createSchema(session: Session, major: number): Promise<State> {
  const [zone, ...texts] = await session([...SCHEMA, 'show timezone', ...TABLE_NAMES.map(definitionQuery)]);
  const byTable = <T>(value: (index: number) => T): Record<(typeof TABLE_NAMES)[number], T> =>
    Object.fromEntries(TABLE_NAMES.map((table, i) => [table, value(i)])) as ReturnType<typeof byTable<T>>;
  return {
    tick: 0,
    major,
    zone: zone!,
    rows: byTable(() => new Map()),
    definitions: byTable((i) => texts[i]!),
  };
}

async function commit(world: World, session: Session, target: Target, change: Change): Promise<void> {
  const { table } = change;
  const before = target.state();
  const rows = new Map(before.rows[table]);
  change.apply?.(rows);
  let state: State = { ...before, tick: world.next(), rows: { ...before.rows, [table]: rows } };
  const [previous] = await session([
    'begin',
    `with old as (select n from tick) update tick set n = ${state.tick} from old returning old.n`,
    change.sql,
  ]);
  assert.equal(previous, String(before.tick), 'wrong data: a write finds another last transaction');
  if (change.isDdl) {
    const [definition] = await session([definitionQuery(table)]);
    state = { ...state, definitions: { ...state.definitions, [table]: definition! } };
  }
  target.sending?.(state);
  await session(['commit']);
  target.record(state, await now(session));
  await session(change.afterwards ?? []);
}

export function writeTo(
  world: World,
  port: number,
  target: Target,
  writers: readonly Writer[],
): Promise<void> {
  // A mishap draws from the step's generator meanwhile.
  const random = new Random(world.random.below(2 ** 32));
  return connected(port, async (session) => {
    for (const writer of writers) await commit(world, session, target, writer(random, target.state()));
  });
}

export function write(world: World, writers: readonly Writer[] = someWrites(world.random)): Promise<void> {
  return writeTo(world, world.primary.port, mainOf(world), writers);
}

export function writeBranch(world: World, cluster: Cluster, branch: Branch, port: number): Promise<void> {
  const target: Target = {
    state: () => branch.state,
    record: (state, at) => cluster.model.record(branch, state, at),
  };
  return writeTo(world, port, target, someWrites(world.random));
}

/** Writes to the primary while a mishap strikes `victim`. A commit that got no answer may have happened or not. */
export async function writeThrough(
  world: World,
  victim: Cluster,
  mishap: Mishap,
  writers: readonly Writer[],
): Promise<void> {
  let sent = world.state;
  const target: Target = { ...mainOf(world), sending: (state) => (sent = state) };
  world.disturb(`${victim.name}: during writes, ${mishap}`);
  await during(mishap, { cluster: victim, random: world.random, usualMs: 1000 }, async () => {
    try {
      await writeTo(world, world.primary.port, target, writers);
    } catch (err) {
      if (victim !== world.primary || !isDisconnection(err)) throw err;
    }
  });
  await victim.start();
  const { name, session } = world.primary;
  const state = await assertOneOf(`main of ${name}`, session, [world.state, sent]);
  world.record(state, await now(session));
}

/** Changes a setting of the primary, and commits, so that each transaction's number stands for one state. */
export async function setZone(world: World, cluster: Cluster, zone: string): Promise<void> {
  await cluster.run('config', 'set', `timezone=${zone}`);
  const target: Target = { ...mainOf(world), state: () => ({ ...world.state, zone }) };
  await writeTo(world, cluster.port, target, [() => ({ table: 'job', sql: 'select' })]);
}
