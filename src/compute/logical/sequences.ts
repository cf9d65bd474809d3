/** Keeps main's sequences ahead of its rows. Logical replication does not carry them. */
import type { Trouble } from '../../engine/copies/table-positions.js';
import type { Relation } from './source/catalog.js';
import { isLockTimeout, isRefusal, literal, sqlstate, type Session } from './sessions/session.js';

/** Each statement holds a lock on so many. */
const PER_STATEMENT = 100;
const UNDEFINED_TABLE = '42P01';
const MAY_BE_BEHIND = 'so it may be behind its table';

interface Value {
  readonly oid: number;
  readonly last: bigint;
  readonly isCalled: boolean;
}

export const isOfUnreadSequence = ({ reason }: Trouble): boolean => reason.endsWith(MAY_BE_BEHIND);

async function valuesOf(session: Session, sequences: readonly Relation[], before = ''): Promise<Value[]> {
  if (sequences.length === 0) return [];
  const selects = sequences.map(({ name }) => `select tableoid, last_value, is_called from ${name}`);
  return (await session.query(before + selects.join(' union all '))).map(([oid, last, isCalled]) => ({
    oid: Number(oid),
    last: BigInt(last!),
    isCalled: isCalled === 't',
  }));
}

export class Sequences {
  /** Those that the last advance() could not read. */
  troubles: Trouble[] = [];
  /** Main's values, by the source's oids; nothing else changes them. */
  private readonly values = new Map<number, Value>();

  constructor(private readonly sequences: readonly Relation[]) {}

  /**
   * Gives them the values that the source has now. They go back only if `isExact`, because main may still have rows that
   * the source has removed before it restarted one. Returns how many have changed.
   */
  async advance(source: Session, main: Session, isExact = false): Promise<number> {
    const available = await this.available(source);
    let changed = 0;
    for (let at = 0; at < available.length; at += PER_STATEMENT) {
      const some = available.slice(at, at + PER_STATEMENT);
      const unknown = some.filter(({ oid }) => !this.values.has(oid));
      for (const [i, value] of (await valuesOf(main, unknown)).entries())
        this.values.set(unknown[i]!.oid, value);
      const moved = (await this.read(source, some)).filter(([{ oid, isDescending }, to]) => {
        const from = this.values.get(oid)!;
        if (to.last === from.last) return to.isCalled !== from.isCalled && (to.isCalled || isExact);
        return isExact || to.last > from.last !== isDescending;
      });
      changed += await this.set(main, moved);
    }
    return changed;
  }

  /** Once one has been locked, the locks are looked at first. Each statement that fails is in the source's log. */
  private async available(source: Session): Promise<Relation[]> {
    const locks = `select relation from pg_locks where mode = 'AccessExclusiveLock'
      and database = (select oid from pg_database where datname = current_database())`;
    const wasLocked = this.troubles.some(({ kind }) => kind === 'busy');
    const locked = new Set(wasLocked ? (await source.query(locks)).flat().map(Number) : []);
    this.troubles = [];
    return this.sequences.filter((sequence) => {
      if (!sequence.isReadable) this.note(sequence, 'lasting', 'the role cannot read it');
      else if (locked.has(sequence.oid)) this.note(sequence, 'busy', 'it is locked at the source');
      else return true;
      return false;
    });
  }

  private async read(source: Session, sequences: readonly Relation[]): Promise<[Relation, Value][]> {
    const gone = (sequence: Relation): [] =>
      this.note(sequence, 'dropped', 'the source has dropped or renamed it');
    try {
      // A migration that waits for one of our locks checks for a deadlock after a second.
      const values = await valuesOf(source, sequences, "set local lock_timeout = '100ms';");
      return sequences.flatMap((one, i) => (values[i]?.oid === one.oid ? [[one, values[i]]] : gone(one)));
    } catch (err) {
      if (!isLockTimeout(err) && !isRefusal(err)) throw err;
      const half = sequences.length >> 1;
      if (half > 0)
        return [
          ...(await this.read(source, sequences.slice(0, half))),
          ...(await this.read(source, sequences.slice(half))),
        ];
      if (sqlstate(err) === UNDEFINED_TABLE) return gone(sequences[0]!);
      return this.note(sequences[0]!, 'busy', 'it is locked at the source');
    }
  }

  /** The source may have widened a sequence's limits since its definition was read. */
  private async set(main: Session, moved: readonly [Relation, Value][]): Promise<number> {
    if (moved.length === 0) return 0;
    const calls = moved.map(
      ([
        { name },
        to,
      ]) => `select setval(seqrelid, least(greatest(${to.last}, seqmin), seqmax), ${to.isCalled})
        from pg_sequence where seqrelid = ${literal(name)}::regclass`,
    );
    await main.query(calls.join(';'));
    for (const [{ oid }, to] of moved) this.values.set(oid, to);
    return moved.length;
  }

  private note({ name }: Relation, kind: Trouble['kind'], why: string): [] {
    this.troubles.push({ object: `sequence ${name}`, kind, reason: `${why}, ${MAY_BE_BEHIND}` });
    return [];
  }
}
