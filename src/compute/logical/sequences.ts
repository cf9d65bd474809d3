/** Keeps main's sequences ahead of its rows. Logical replication does not carry them. */
import type { Relation } from './catalog.js';
import { literal, type Session } from './session.js';

/** Each statement holds a lock on so many. */
const PER_STATEMENT = 100;

interface Value {
  readonly last: bigint;
  readonly isCalled: boolean;
}

async function valuesOf(session: Session, sequences: readonly Relation[], before = ''): Promise<Value[]> {
  const values: Value[] = [];
  for (let at = 0; at < sequences.length; at += PER_STATEMENT) {
    const selects = sequences
      .slice(at, at + PER_STATEMENT)
      .map(({ name }) => `select last_value, is_called from ${name}`);
    for (const [last, isCalled] of await session.query(before + selects.join(' union all ')))
      values.push({ last: BigInt(last!), isCalled: isCalled === 't' });
  }
  return values;
}

export class Sequences {
  /** Those of main; nothing else changes them. */
  private values: Value[] | null = null;

  constructor(private readonly sequences: readonly Relation[]) {}

  /**
   * Gives them the values that the source has now. They go back only if `isExact`, because main may still have rows that
   * the source has removed before it restarted one. Returns how many have changed.
   */
  async advance(source: Session, main: Session, isExact = false): Promise<number> {
    // A migration that waits for one of our locks checks for a deadlock after a second.
    const wanted = await valuesOf(source, this.sequences, "set local lock_timeout = '100ms';");
    const values = (this.values ??= await valuesOf(main, this.sequences));
    const calls = this.sequences.flatMap(({ name, isDescending }, i) => {
      const [from, to] = [values[i]!, wanted[i]!];
      const isAhead = to.last === from.last ? to.isCalled : to.last > from.last !== isDescending;
      if ((to.last === from.last && to.isCalled === from.isCalled) || !(isAhead || isExact)) return [];
      values[i] = to;
      return `select setval(${literal(name)}, ${to.last}, ${to.isCalled})`;
    });
    for (let at = 0; at < calls.length; at += PER_STATEMENT)
      await main.query(calls.slice(at, at + PER_STATEMENT).join(';'));
    return calls.length;
  }
}
