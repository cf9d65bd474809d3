/**
 * Logical following in steps, from a seed. A source writes, alters, truncates and replaces its tables independently of each
 * other, while a follower applies the rule of table-positions.ts and may crash between any two of its steps.
 *
 * Safety: a table that has a position has each commit before it once, and in order; a main that is declared consistent
 * equals the source at one commit, apart from what it names. Liveness: it keeps up while one table is steadily replaced.
 */
import assert from 'node:assert/strict';
import { between, seeded, type Random } from '../../lab/workloads/random.js';
import * as positions from '../../src/engine/copies/table-positions.js';
import type { TablePosition, TableVersion, Trouble } from '../../src/engine/copies/table-positions.js';
import type { Lsn } from '../../src/engine/lsn.js';

export type Rule = typeof positions;

/** A row is the number of the commit that has written it. */
interface Table extends TableVersion {
  readonly rows: readonly number[];
}

/** Its index in the log is its LSN. */
interface Commit {
  /** The state after it. */
  readonly tables: readonly Table[];
  readonly fingerprint: number;
  /** What the stream has of it. */
  readonly inserts: readonly number[];
  readonly truncates: readonly number[];
}

const TABLES = 4;
const STEP_MS = 500;
const CHANGES = ['add column', 'rewrite', 'grant', 'truncate', 'cluster', 'replace'] as const;

class Source {
  readonly log: Commit[];
  /** The slot's position: it cannot send earlier commits. */
  confirmed = 0;

  constructor() {
    const tables = Array.from({ length: TABLES }, (_, i) => newTable(-i));
    this.log = [{ tables, fingerprint: 0, inserts: [], truncates: [] }];
  }

  get end(): Lsn {
    return this.log.length as Lsn;
  }

  before(lsn: number): Commit {
    return this.log[Math.max(0, lsn - 1)]!;
  }

  commit(kind: 'insert' | (typeof CHANGES)[number], indexes: readonly number[]): void {
    const [n, last] = [this.end, this.before(this.end)];
    const change = (table: Table): Partial<Table> =>
      ({
        insert: { rows: [...table.rows, n] },
        'add column': { shape: `${n}`, alteredBy: `${n}`, rows: [...table.rows, -n] },
        rewrite: { alteredBy: `${n}`, filenode: n, rows: [...table.rows, -n] },
        grant: { alteredBy: `${n}` },
        truncate: { filenode: n, rows: [] },
        cluster: { filenode: n },
        replace: newTable(n),
      })[kind];
    const oids = [...new Set(indexes)].map((i) => last.tables[i]!.oid);
    this.log.push({
      tables: last.tables.map((table) => (oids.includes(table.oid) ? { ...table, ...change(table) } : table)),
      fingerprint: ['insert', 'truncate', 'cluster'].includes(kind) ? last.fingerprint : n,
      inserts: kind === 'insert' ? oids : [],
      truncates: kind === 'truncate' ? oids : [],
    });
  }
}

const newTable = (oid: number): Table => ({ oid, shape: '', alteredBy: '', filenode: 0, rows: [] });

/** What survives a crash. */
class Main {
  readonly rows = new Map<number, number[]>();
  /** The apply worker stores it with each transaction. */
  applied = 0;
  tables: readonly TablePosition[] = [];
  isChanging = true;
  troubles: readonly Trouble[] = [];
}

class Follower {
  position: Lsn;
  elapsedMs = 0;
  private count = 0;

  constructor(
    private readonly rule: Rule,
    private readonly source: Source,
    private readonly main: Main,
    private readonly random: Random,
  ) {
    this.position = Math.max(main.applied, source.confirmed) as Lsn;
  }

  *run(): Generator<void, never> {
    const { source, main } = this;
    for (let fingerprint: number | null = null; ;) {
      const isRetryDue = main.troubles.length > 0 && this.random() < 0.2;
      if (fingerprint === source.before(source.end).fingerprint && !isRetryDue) yield* this.pass(source.end);
      else fingerprint = yield* this.attempt();
      yield;
    }
  }

  /** Returns the fingerprint of the schema that main has, if it is consistent. */
  private *attempt(): Generator<void, number | null> {
    const { rule, source, main, random } = this;
    const moment = source.end;
    yield;
    // The stream continues during the wait for a snapshot, and learns only afterwards where that is.
    if (random() < 0.2) {
      [main.isChanging, main.tables] = [true, rule.continuing(main.tables, source.before(source.end).tables)];
      yield* this.pass(source.end);
    }
    if (!rule.mayCopyAt(this.position, moment)) return null;
    const { tables, fingerprint } = source.before(moment);
    [main.isChanging, main.tables] = [true, rule.continuing(main.tables, tables)];
    const troubles: Trouble[] = [];
    for (const table of tables.filter(({ oid }) => !main.tables.some((one) => one.oid === oid))) {
      main.rows.set(table.oid, []);
      yield;
      const now = source.before(source.end).tables.find(({ oid }) => oid === table.oid);
      if (now?.filenode !== table.filenode) {
        troubles.push({ object: `${table.oid}`, reason: '', kind: now ? 'busy' : 'dropped' });
        continue;
      }
      main.rows.set(table.oid, [...table.rows]);
      yield;
      main.tables = [...main.tables, rule.copiedAt(table, moment)];
    }
    yield* this.pass(moment);
    this.count = troubles.length > 0 ? this.count + 1 : 0;
    if (!rule.mayLeaveOut(troubles, { count: this.count, elapsedMs: this.elapsedMs, named: main.troubles }))
      return null;
    [main.isChanging, main.troubles, this.elapsedMs] = [false, troubles, 0];
    return fingerprint;
  }

  /** As pgoutput, the source sends nothing of a transaction that has none of the range's tables. */
  private *pass(limit: Lsn): Generator<void, void> {
    const { rule, source, main, random } = this;
    while (this.position < limit) {
      const { tables, until } = rule.nextRange(main.tables, this.position, limit);
      const of = (oids: readonly number[]): number[] => oids.filter((oid) => tables.includes(oid));
      let next = Math.max(this.position, source.confirmed) as Lsn;
      const isEmpty = ({ inserts, truncates }: Commit): boolean =>
        of([...inserts, ...truncates]).length === 0;
      while (next < source.end && isEmpty(source.log[next]!)) next++;
      this.position = rule.advanced(this.position, next, until);
      if (next < until) {
        for (const oid of of(source.log[next]!.inserts)) main.rows.get(oid)!.push(next);
        for (const oid of of(source.log[next]!.truncates)) main.rows.set(oid, []);
        main.applied = this.position = (next + 1) as Lsn;
      }
      if (random() < 0.3) yield;
      if (random() < 0.5) source.confirmed = this.position;
    }
  }
}

function check(source: Source, main: Main, position: Lsn): void {
  const assertRows = (oid: number, at: number): void => {
    const expected = source.before(at).tables.find((table) => table.oid === oid)?.rows;
    assert.equal(String(main.rows.get(oid)), String(expected), `table ${oid} has the wrong rows at ${at}`);
  };
  for (const { oid, since } of main.tables) assertRows(oid, Math.max(position, since!));
  if (main.isChanging) return;
  // After a crash the stream repeats a part that had nothing for main.
  const at = Math.max(position, ...main.tables.map(({ since }) => since!));
  for (const { oid } of main.tables) assertRows(oid, at);
  assert.equal(main.tables.length + main.troubles.length, TABLES, 'a table is missing, and not named');
}

function runSeed(seed: number, rule: Rule, totals: Record<'commits' | 'crashes' | 'leftOut', number>): void {
  const [random, source, main] = [seeded(seed, 'table positions'), new Source(), new Main()];
  let follower = new Follower(rule, source, main, random);
  let steps = follower.run();
  const step = (): void => {
    steps.next();
    follower.elapsedMs += STEP_MS;
    check(source, main, follower.position);
  };
  const any = (): number => between(random, 0, TABLES - 1);
  const [writes, changes, crashes] = [random(), random() / 3, random() / 10];
  for (let i = 0; i < 200; i++, step()) {
    if (random() < writes) source.commit('insert', random() < 0.2 ? [any(), any()] : [any()]);
    if (random() < changes) source.commit(CHANGES[between(random, 0, CHANGES.length - 1)]!, [any()]);
    if (random() > crashes) continue;
    totals.crashes++;
    // The crash may be the source's, whose slot then has an older position; or a worker's, whose table is copied again.
    if (random() < 0.3) source.confirmed = between(random, 0, source.confirmed);
    if (random() < 0.2) [main.isChanging, main.tables] = [true, main.tables.slice(1)];
    follower = new Follower(rule, source, main, random);
    steps = follower.run();
  }
  const until = (what: string, missing: number, meanwhile: () => void): void => {
    const { end } = source;
    for (
      let i = 0;
      main.isChanging || follower.position < end || main.troubles.length > missing;
      i++, step()
    ) {
      assert.ok(i < 500, `main does not become consistent ${what}`);
      meanwhile();
    }
  };
  const steady = random() < 0.5 ? 'replace' : 'rewrite';
  source.commit(steady, [0]);
  until('beside steady DDL', 1, () => source.commit(steady, [0]));
  totals.leftOut += main.troubles.length;
  until('in the end', 0, () => undefined);
  totals.commits += source.end;
}

export function runTablePositions(
  first: number,
  count: number,
  rule: Rule = positions,
): Record<string, number> {
  const totals = { commits: 0, crashes: 0, leftOut: 0 };
  for (let seed = first; seed < first + count; seed++)
    try {
      runSeed(seed, rule, totals);
    } catch (cause) {
      throw new Error(`seed ${seed}: ${(cause as Error).message}`, { cause });
    }
  return totals;
}
