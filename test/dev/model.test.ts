/**
 * Makes random moves with real Git and `aurora dev`. Invariant: each checkout sees the rows that a simple model has for
 * it, also while an application writes to the same table. SEED chooses the moves.
 */
import assert from 'node:assert/strict';
import pg from 'pg';
import { Random } from '../chaos/random.js';
import { THOROUGH } from '../helpers/thorough.js';
import { Application } from './application.js';
import type { UserCluster } from '../mishaps/user-cluster.js';
import { SEED } from '../soak/budget.js';
import { COMMIT, developer, recentGit, sql } from './shell.js';

const MOVES = THOROUGH ? 50 : 6;
/** Few names, so that they are used again. */
const NAMES = ['main', 'a', 'b', 'c', 'fix/d'];
const PLACES = ['x/tree', 'y/tree'];

const ROWS = "select coalesce(string_agg(n::text, ',' order by n), '') from item";
/** The application's rows have no number. */
const SCHEMA = `create table item (n int);
  create function await_application() returns void language plpgsql as '
    declare seen bigint := (select count(*) from item);
    begin while (select count(*) from item) < seen + 2 loop perform pg_sleep(0.01); end loop; end'`;

class Database {
  /** The rows before each change that is not undone. */
  readonly before: (readonly number[])[] = [];
  readonly checkpoints = new Map<string, readonly number[]>();
  constructor(public rows: readonly number[]) {}

  change(rows: readonly number[]): void {
    this.before.push(this.rows);
    this.rows = rows;
  }
}

interface Tree {
  readonly dir: string;
  /** Null: HEAD is detached. */
  branch: string | null;
  /** The database of its detached HEAD. */
  own: Database | null;
}

class Walk {
  private readonly main = new Database([]);
  private readonly branches = new Map([['main', this.main]]);
  private readonly trees: Tree[] = [{ dir: 'shop', branch: 'main', own: null }];
  readonly done: string[] = [];
  private readonly applications = new Map<Database, Application>();
  private count = 0;

  constructor(
    private readonly user: UserCluster,
    private readonly random: Random,
    private readonly searchPath: string,
    private readonly hasApplications: boolean,
  ) {}

  /** Reflogs have whole seconds, and people are slower than this test. */
  async run(dir: string, line: string): Promise<string> {
    this.done.push(`${dir}: ${line}`);
    const date = `GIT_COMMITTER_DATE="$(($(date +%s) + ${3 * this.done.length})) +0000"`;
    return (await this.user.must(`export PATH=${this.searchPath} ${date} && cd ${dir} && ${line}`)).trim();
  }

  private databaseOf(tree: Tree): Database {
    return tree.branch === null
      ? (tree.own ??= new Database(this.main.rows))
      : this.branches.get(tree.branch)!;
  }

  /** If there are applications, that of the database commits during each command, so undo can pass over none. */
  private async command(tree: Tree, text: string, rows?: readonly number[]): Promise<string> {
    const database = this.databaseOf(tree);
    if (this.hasApplications && !this.applications.has(database))
      this.applications.set(
        database,
        new Application(await this.run(tree.dir, 'aurora dev'), 'insert into item values (null)'),
      );
    await this.applications.get(database)?.untilWritten();
    const said = await this.run(
      tree.dir,
      sql(this.hasApplications ? `select await_application(); ${text}` : text),
    );
    if (rows || this.hasApplications) database.change(rows ?? database.rows);
    return said;
  }

  private async look(tree: Tree): Promise<void> {
    assert.equal(await this.command(tree, ROWS), this.databaseOf(tree).rows.join());
  }

  async write(tree = this.trees[0]!): Promise<void> {
    const rows = [...this.databaseOf(tree).rows, ++this.count];
    await this.command(tree, `insert into item values (${this.count})`, rows);
  }

  /** It looks without a command, which the next undo would take back. */
  async undo(tree = this.trees[0]!): Promise<void> {
    const database = this.databaseOf(tree);
    const url = (await this.run(tree.dir, 'aurora dev undo && aurora dev')).split('\n').at(-1)!;
    database.rows = database.before.pop()!;
    const client = new pg.Client(url);
    await client.connect();
    const { rows } = await client.query({ text: ROWS, rowMode: 'array' }).finally(() => client.end());
    assert.deepEqual(rows, [[database.rows.join()]]);
  }

  /** A temporary copy has the rows and takes a write, which the database itself does not get. */
  async tryOnCopy(tree = this.trees[0]!): Promise<void> {
    const line = sql(`update item set n = -n; ${ROWS}`, '--temporary');
    const negated = this.databaseOf(tree).rows.map((n) => -n);
    assert.equal(await this.run(tree.dir, line), negated.sort((a, b) => a - b).join());
  }

  /** Stops the applications whose databases the model no longer has, or all of them. */
  async stopApplications(isEnd = false): Promise<void> {
    const used = isEnd ? [] : [...this.branches.values(), ...this.trees.map(({ own }) => own)];
    for (const [database, application] of this.applications)
      if (!used.includes(database)) await application.stop();
  }

  private async enter(tree: Tree, branch: string | null, line: string): Promise<void> {
    await this.run(tree.dir, line);
    tree.branch = branch;
    await this.look(tree);
  }

  private idle(): string[] {
    return [...this.branches.keys()].filter((name) => !this.trees.some(({ branch }) => branch === name));
  }

  private rename(from: string, to: string): void {
    this.branches.set(to, this.branches.get(from)!);
    this.branches.delete(from);
    for (const tree of this.trees) if (tree.branch === from) tree.branch = to;
  }

  /** Each move that is possible now. Renames and deletions are not followed by `aurora dev`, so that they add up. */
  moves(): Record<string, (() => Promise<unknown>) | false> {
    const { random, branches, trees } = this;
    const some = <T>(items: readonly T[]): T | undefined => items[random.below(items.length)];
    const tree = random.pick(trees);
    const database = this.databaseOf(tree);
    const free = some(NAMES.filter((name) => !branches.has(name)));
    const any = random.pick([...branches.keys()]);
    const idle = some(this.idle());
    const victim = some(this.idle().filter((name) => branches.get(name) !== this.main));
    const place = some(PLACES.filter((dir) => !trees.some((one) => one.dir === dir)));
    const checkpoint = some([...database.checkpoints.keys()]);
    const copyAs = (name: string, of: string): void =>
      void branches.set(name, new Database(branches.get(of)!.rows));
    const then = async (line: string, change: () => void): Promise<void> => {
      await this.run(tree.dir, line);
      change();
    };
    const write = (): Promise<void> => this.write(tree);
    return {
      write,
      writeAgain: write,
      look: () => this.look(tree),
      create:
        free !== undefined &&
        (() => {
          branches.set(free, tree.branch === null ? database : new Database(database.rows));
          if (tree.branch === null) tree.own = null;
          return this.enter(tree, free, `git switch -qc ${free}`);
        }),
      createFrom:
        free !== undefined &&
        (() => (copyAs(free, any), this.enter(tree, free, `git checkout -qb ${free} ${any}^0`))),
      copy:
        free !== undefined &&
        (() => (
          copyAs(free, any),
          this.enter(tree, free, `git branch -c ${any} ${free} && git switch -q ${free}`)
        )),
      rename:
        free !== undefined && (() => then(`git branch -m ${any} ${free}`, () => this.rename(any, free))),
      overwrite:
        victim !== undefined &&
        victim !== any &&
        (() =>
          then(`aurora dev && git branch -M ${any} ${victim} && aurora dev`, () => this.rename(any, victim))),
      remove: victim !== undefined && (() => then(`git branch -qD ${victim}`, () => branches.delete(victim))),
      switch: idle !== undefined && (() => this.enter(tree, idle, `git switch -q ${idle}`)),
      detach: () => this.enter(tree, null, 'git switch -q --detach'),
      addTree:
        place !== undefined &&
        (async () => {
          const branch = random.chance(0.5) ? (free ?? null) : null;
          if (branch !== null) copyAs(branch, any);
          await this.run(
            'shop',
            `git worktree add -q ${branch === null ? '--detach' : `-b ${branch}`} ../${place} ${any}`,
          );
          trees.push({ dir: place, branch, own: null });
          await this.look(trees.at(-1)!);
        }),
      removeTree:
        tree.dir !== 'shop' &&
        (() => this.run('shop', `git worktree remove ../${trees.splice(trees.indexOf(tree), 1)[0]!.dir}`)),
      rebase:
        tree.branch !== null &&
        (async () => {
          await this.run(
            tree.dir,
            `${COMMIT} more && GIT_SEQUENCE_EDITOR="sed -i 1s/^pick/edit/" git rebase -qi HEAD^`,
          );
          await write();
          await this.enter(tree, tree.branch, 'git rebase --continue');
        }),
      checkpoint: () =>
        then(`aurora dev checkpoint c${++this.count}`, () =>
          database.checkpoints.set(`c${this.count}`, database.rows),
        ),
      rollback:
        checkpoint !== undefined &&
        (() =>
          then(`aurora dev rollback ${checkpoint}`, () =>
            database.change(database.checkpoints.get(checkpoint)!),
          )),
      undo: database.before.length > 0 && (() => this.undo(tree)),
      prune: () =>
        then('aurora dev prune', () => {
          for (const one of trees) if (one.branch !== null) one.own = null;
        }),
    };
  }

  async lookEverywhere(): Promise<void> {
    for (const tree of this.trees) await this.look(tree);
    for (const name of this.idle()) await this.enter(this.trees[0]!, name, `git switch -q ${name}`);
  }
}

describe('aurora dev under random moves', function () {
  this.timeout((MOVES + 20) * 20_000);
  let user: UserCluster;
  beforeEach(async () => (user = await developer()));
  afterEach(() => user?.destroy());

  for (const [i, format] of ['files', 'reftable'].entries())
    it(`shows each checkout the rows of the model, with references in ${format}${i === 0 ? ', beside an application' : ''}`, async () => {
      const random = new Random(2 * SEED + i);
      const searchPath = [...(format === 'reftable' ? await recentGit() : []), '$PATH'].join(':');
      const walk = new Walk(user, random, searchPath, i === 0);
      try {
        await walk.run('.', `GIT_DEFAULT_REF_FORMAT=${format} git init -q -b main shop`);
        await walk.run('shop', `${COMMIT} first && ${sql(SCHEMA)}`);
        assert.equal(await walk.run('shop', 'ls .git | grep -c reftable || true'), String(i));
        for (let move = 0; move < MOVES; move++) {
          await random.pick(Object.values(walk.moves()).filter((one) => one !== false))();
          await walk.stopApplications();
        }
        // Every seed has an undo that must leave the command before.
        await walk.write();
        await walk.write();
        await walk.undo();
        await walk.tryOnCopy();
        await walk.lookEverywhere();
      } catch (cause) {
        throw new Error(`SEED=${SEED}: ${String(cause)}\n${walk.done.join('\n')}`, { cause });
      } finally {
        await walk.stopApplications(true);
      }
    });
});
