/** The methods of each policy, and the checks of their answers. */
import { AHEAD_BLOCKS } from './read-ahead.js';
import type { NodeView, Policies, Prefetch, Victim } from './types.js';

/** Returns a copy of the answer that the policy cannot change any more, or else describes a valid one. */
export type Check = (answer: unknown, given: readonly unknown[]) => { value: unknown } | { wanted: string };

/** Those of a module of policies, and the gateway's, which has a module of its own. */
export interface GuardedPolicies extends Policies {
  readonly balance?: { choose(readers: readonly Named[], random: () => number): string };
}
type Named = { readonly name: string };

interface Method {
  readonly check: Check;
  readonly isRequired?: true;
  /** The answer of a policy that lacks the method. */
  readonly absent?: unknown;
}

const PREFETCH_RANGES_MAX = 256;
const VICTIMS_MAX = 2 ** 20;
/** A file of a relation or an SLRU, in characters that cannot lead out of the data directory. */
const PAGE_FILE =
  /^(?:global|base\/\d{1,10}|pg_xact|pg_commit_ts|pg_multixact\/(?:offsets|members))\/[\dA-F]{1,10}(?:_(?:fsm|vm|init))?(?:\.\d{1,6})?$/;

const isWhole = (value: unknown): value is number => Number.isSafeInteger(value);
const fieldsOf = (range: unknown): Record<string, unknown> => (typeof range === 'object' ? { ...range } : {});

const prefetch: Check = (answer) => {
  if (!Array.isArray(answer) || answer.length > PREFETCH_RANGES_MAX)
    return { wanted: `an array of at most ${PREFETCH_RANGES_MAX} ranges, or [] for none` };
  const value: Prefetch[number][] = [];
  let blocks = 0;
  for (const range of answer as unknown[]) {
    const { file, first, count } = fieldsOf(range);
    if (!isWhole(first) || !isWhole(count) || count < 0)
      return { wanted: 'ranges { first, count } in whole numbers, of which count is not negative' };
    if (file !== undefined && !(typeof file === 'string' && PAGE_FILE.test(file)))
      return { wanted: 'ranges whose file is a path such as base/5/16384' };
    if ((blocks += count) > AHEAD_BLOCKS) return { wanted: `at most ${AHEAD_BLOCKS} blocks` };
    value.push(file === undefined ? { first, count } : { file, first, count });
  }
  return { value };
};

/** A file that the request does not list may have been dropped a moment ago, so it is no error. */
const victims: Check = (answer) => {
  if (!Array.isArray(answer) || answer.length > VICTIMS_MAX)
    return { wanted: `an array of at most ${VICTIMS_MAX} ranges` };
  const value: Victim[] = [];
  for (const range of answer as unknown[]) {
    const { file, first, count, onlyCold = false } = fieldsOf(range);
    if (typeof file !== 'string' || !PAGE_FILE.test(file))
      return { wanted: 'ranges whose file is a path such as base/5/16384' };
    if (!isWhole(first) || !isWhole(count) || first < 0 || count < 0 || typeof onlyCold !== 'boolean')
      return { wanted: 'ranges { file, first, count } with whole numbers that are not negative' };
    value.push({ file, first, count, onlyCold });
  }
  return { value };
};

const oneOf =
  (allowed: readonly unknown[]): Check =>
  (value) =>
    allowed.includes(value) ? { value } : { wanted: allowed.map((one) => JSON.stringify(one)).join(' or ') };

const node: Check = (answer, [nodes]) => oneOf((nodes as NodeView[]).map(({ id }) => id))(answer, []);
const reader: Check = (answer, [readers]) => oneOf((readers as Named[]).map(({ name }) => name))(answer, []);
const imageTime = oneOf(['now', 'idle', 'later']);
const EVENT: Method = { check: () => ({ value: undefined }) };

export const ANSWERS: Readonly<
  Record<Exclude<keyof GuardedPolicies, 'figures'>, Readonly<Record<string, Method>>>
> = {
  readAhead: {
    onRead: { check: prefetch, isRequired: true },
    onHint: { check: prefetch, absent: [] },
    onNeighbours: {
      check: (answer) => (answer === null ? { value: null } : prefetch(answer, [])),
      absent: null,
    },
    onReset: EVENT,
  },
  cache: {
    keeps: { check: oneOf([true, false]), isRequired: true },
    evict: { check: victims, isRequired: true },
    onEvicted: EVENT,
    onRead: EVENT,
    onWrite: EVENT,
  },
  routing: { choose: { check: node, isRequired: true }, onAnswer: EVENT },
  images: {
    onChange: { check: imageTime, isRequired: true },
    onRead: { check: imageTime, absent: 'later' },
    onHeavy: { check: imageTime, absent: 'later' },
  },
  balance: { choose: { check: reader, isRequired: true } },
};
