/**
 * A random walk through the table of docs/reference/STATE.md. Each step gives all state new values, runs one operation, and
 * compares what is there afterwards with the operation's column. All else, on either branch, must be as it was.
 */
import assert from 'node:assert/strict';
import { Random } from '../chaos/random.js';
import { UPGRADE } from '../helpers/upgrade.js';
import type { Episode, Trail } from '../soak/walker.js';
import { KINDS, SCHEMA, type BranchPlace, type Place } from './kinds.js';
import { OPERATIONS } from './operations.js';
import { branchFlag, primaryOf, Site, sql, type Branch, type Server } from './site.js';
import { SPREAD_OPERATIONS, SPREADING } from './spread-operations.js';
import type { Operation } from './step.js';
import { hasValue, holds, NONE, StateTable } from './table.js';

/** The value of each kind of state. */
type State = Readonly<Record<string, string>>;

const ALL = Object.keys(KINDS);

/** The columns of both tables. */
const ALL_OPERATIONS: Readonly<Record<string, Operation>> = { ...OPERATIONS, ...SPREAD_OPERATIONS };

/** Lists the operations that can come at any time. */
export const drawn = (isSpread = false): string[] =>
  Object.keys(isSpread ? ALL_OPERATIONS : OPERATIONS).filter((name) => !ALL_OPERATIONS[name]!.changesMajor);

/** Operations are drawn like cards: each comes once before any comes again. An episode has this many decks. */
const DECKS = 3;

export class StatesEpisode implements Episode {
  private cellsChecked = 0;
  private readonly random: Random;
  private readonly table = new StateTable();
  private readonly known = new Map<Branch, State>();
  private isSpread = false;
  private notUpgraded: State | null = null;

  private constructor(
    private readonly trail: Trail,
    private readonly site: Site,
    private readonly initdb: readonly string[],
  ) {
    this.random = new Random(trail.plan.seed);
  }

  /** `initdb` has further flags for that command. */
  static async open(trail: Trail, initdb: readonly string[] = []): Promise<StatesEpisode> {
    return new StatesEpisode(trail, await Site.place(trail.plan.program), initdb);
  }

  async run(): Promise<string> {
    const { trail, site, random } = this;
    await trail.take('begin', async () => {
      await site.create(SCHEMA, this.initdb);
      for (const branch of site.branches) await this.change(branch, this.changeable());
    });
    if (trail.plan.isSpread) {
      // Three nodes become four, in steps that are checked like any other.
      for (const name of SPREADING) await this.take(name);
      this.isSpread = true;
    }
    const cards = Array.from({ length: DECKS }, () => random.shuffle(drawn(this.isSpread))).flat();
    for (const name of trail.route(cards.length, () => cards.pop()!)) await this.take(name);
    return `${this.cellsChecked} cells as the table says`;
  }

  evidence(): Promise<string> {
    return this.site.logs();
  }

  destroy(): Promise<void> {
    return this.site.destroy();
  }

  private take(name: string): Promise<void> {
    const operation = ALL_OPERATIONS[name]!;
    const index = operation.target ? Number(operation.target === 'other') : this.random.below(2);
    const target = this.site.branches[index]!;
    const isAsleep = operation.sleep ? operation.sleep === 'always' : this.random.below(4) === 0;
    const title = `${name} on ${target.name}${isAsleep ? ', asleep' : ''}`;
    return this.trail.take(title, () => this.check(name, operation, target, isAsleep));
  }

  private async check(name: string, operation: Operation, target: Branch, isAsleep: boolean): Promise<void> {
    const { site, random, known } = this;
    const origin = operation.source === 'main' ? site.branches[0]! : target;
    let lsn = '';
    let earlier = operation.source === 'not upgraded' ? this.notUpgraded : null;
    if (operation.source === 'earlier' || operation.source === 'main') {
      const { server } = await this.change(origin, this.someKinds());
      earlier = known.get(origin)!;
      [lsn = ''] = await sql(server, 'select pg_current_wal_flush_lsn()');
    }
    const place = await this.change(target, this.someKinds());
    if (name === 'upgrade') await this.removeObstacles(place);
    if (isAsleep) await this.putToSleep(place);
    const before = known.get(target)!;
    if (name === 'upgrade') this.notUpgraded = before;
    const source = earlier ?? before;

    const connections = site.publisher.connections;
    const inspect = async (server: Server): Promise<void> =>
      void (await this.compare({ site, server, branch: null }, name, before, source));
    const said = await operation.run({ site, random, target, lsn, inspect });
    const subscription = this.table.cell('subscription', name);
    if (subscription === 'disabled' && source['subscription'] !== NONE)
      assert.match(said, /ALTER SUBSCRIPTION "?feed"? ENABLE/i, 'the command says how to enable it');

    for (const branch of site.branches) {
      const isChanged = !operation.makesCopy && (branch === target || operation.isOfHost === true);
      const was = known.get(branch)!;
      // A sleeping branch is also subject to the column "sleep", unless the operation does more to it.
      const sleeps = isAsleep && branch === target;
      // Its PostgreSQL has shut down, so a reboot is no crash.
      const column = sleeps && name === 'reboot' ? 'restart' : name;
      const columns = [...(isChanged ? [column] : []), ...(sleeps ? ['sleep'] : [])];
      const after = await this.wake(branch);
      known.set(branch, await this.compare(after, columns, was, branch === target ? source : was));
    }
    await site.run(['status', '--check', ...branchFlag(target.name)]);
    if (subscription === 'disabled' || subscription === 'idle')
      assert.equal(site.publisher.connections, connections, 'nothing has connected to the publisher');
  }

  /** The kinds that SQL changes, and one of those that need a command. */
  private someKinds(): string[] {
    const kinds = this.changeable();
    const [slow] = this.random.shuffle(kinds.filter((kind) => KINDS[kind]!.isChangedByCommand));
    return kinds.filter((kind) => !KINDS[kind]!.isChangedByCommand || kind === slow);
  }

  private changeable(): string[] {
    return ALL.filter((kind) => this.isSpread || !KINDS[kind]!.isOfSpreadCluster);
  }

  /** Returns a branch with its status after a client has connected. */
  private async wake(branch: Branch): Promise<BranchPlace> {
    const { site } = this;
    const server = await site.server(branch);
    if (primaryOf(server.report).state === 'running') return { site, server, branch };
    await sql(server, 'select');
    return { site, server: await site.server(branch), branch };
  }

  private async change(branch: Branch, kinds: readonly string[]): Promise<BranchPlace> {
    const old = await this.wake(branch);
    for (const kind of kinds) await KINDS[kind]!.change?.(old);
    const place = await this.wake(branch);
    const state = await read(place, ALL);
    this.known.set(branch, state);
    for (const kind of kinds.filter((one) => KINDS[one]!.isOfSpreadCluster))
      for (const [other, was] of this.known) this.known.set(other, { ...was, [kind]: state[kind]! });
    return place;
  }

  /** Removes the state that an upgrade refuses, once the command has named each kind. */
  private async removeObstacles(place: BranchPlace): Promise<void> {
    const { stderr } = await place.site.attempt(UPGRADE);
    for (const kind of ALL.filter((one) => this.table.cell(one, 'upgrade') === 'refused')) {
      assert.match(stderr, new RegExp(`- .*${kind.split(' ').at(-1)} "`));
      await KINDS[kind]!.remove!(place);
      this.cellsChecked++;
    }
    this.known.set(place.branch, await read(place, ALL));
  }

  /** Removes the state that keeps a compute awake, in random order; the last of it must still do so. */
  private async putToSleep(place: BranchPlace): Promise<void> {
    const { site, branch } = place;
    const { name } = primaryOf(place.server.report!);
    const awake = this.random.shuffle(ALL.filter((kind) => this.table.cell(kind, 'sleep') === 'awake'));
    for (const kind of awake) {
      if (kind === awake.at(-1)) {
        const refused = await site.attempt([
          'compute',
          'suspend',
          name,
          '-t',
          '1',
          ...branchFlag(branch.name),
        ]);
        assert.match(refused.stderr, /in use/, `${kind} keeps it awake`);
        this.cellsChecked++;
      }
      await KINDS[kind]!.remove!(place);
    }
    this.known.set(branch, await read(place, ALL));
    await site.on(branch, 'compute', 'suspend', name, '-t', '60');
    assert.equal(primaryOf((await site.server(branch)).report).state, 'asleep');
  }

  /** Reads all state, and compares each kind with the first of the columns that does not say "kept". */
  private async compare(
    place: Place,
    columns: string | string[],
    before: State,
    source: State,
  ): Promise<State> {
    const wordOf = (kind: string): string =>
      [columns]
        .flat()
        .map((column) => this.table.cell(kind, column))
        .find((word) => word !== 'kept') ?? 'kept';
    const after = await read(
      place,
      ALL.filter((kind) => hasValue(wordOf(kind))),
    );
    const wrong = Object.keys(after).flatMap((kind) => {
      const values = { before: before[kind]!, source: source[kind]!, after: after[kind]! };
      return holds(wordOf(kind), values) ? [] : `${kind} is not "${wordOf(kind)}": ${JSON.stringify(values)}`;
    });
    assert.equal(wrong.length, 0, [`on ${place.branch?.name ?? 'the copy'}:`, ...wrong].join('\n  '));
    this.cellsChecked += Object.keys(after).length;
    return after;
  }
}

async function read(place: Place, kinds: readonly string[]): Promise<State> {
  const state: Record<string, string> = {};
  for (const kind of kinds) state[kind] = await KINDS[kind]!.read(place);
  return state;
}
