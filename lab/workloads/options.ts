/** Checks the options of fills and loads, which may come from a user's JavaScript, and adds their defaults. */
import { randomInt } from 'node:crypto';
import { inspect } from 'node:util';
import { DbError } from '../../src/base/errors.js';
import { BOOLEAN, number, oneOf, text, whole, type Rule } from '../../src/base/rules.js';
import type {
  Fault,
  FillOptions,
  LoadOptions,
  Plan,
  TpccTransaction,
  Workload,
} from '../../src/experiment/index.js';

/** A checked load. With a `script`, its `workload` is not used. */
export type Load = Omit<LoadOptions, 'kind'> &
  Required<Pick<LoadOptions, 'workload' | 'seconds' | 'seed' | 'graceSeconds'>>;

export type Fill = Exclude<FillOptions, number>;

/** What runs a load. */
export type Driver = 'pgbench' | 'sysbench' | 'tpcc' | 'function';

const WORKLOADS = [
  'pgbench:tpcb-like',
  'pgbench:simple-update',
  'pgbench:select-only',
  'sysbench:oltp_read_write',
  'sysbench:oltp_read_only',
  'sysbench:oltp_write_only',
  'sysbench:oltp_point_select',
  'sysbench:oltp_insert',
  'sysbench:oltp_delete',
  'sysbench:oltp_update_index',
  'sysbench:oltp_update_non_index',
  'sysbench:select_random_points',
  'sysbench:select_random_ranges',
  'tpcc',
] satisfies Workload[];

/** sysbench gets the seed plus one, as a signed 32-bit number. */
const SEED_MAX = 2 ** 31 - 2;
const DAY_SECONDS = 86_400;
const GRACE_SECONDS = 120;

type Option = Rule & { readonly isRequired?: boolean };
type Rules = Readonly<Record<string, Option>>;

const required = (rule: Rule): Option => ({ ...rule, isRequired: true });
const SEED = whole(0, SEED_MAX);
const RATE_MAX = 10_000_000;

const WORKLOAD: Rule = {
  wanted: `a function, or ${oneOf(WORKLOADS).wanted}`,
  accepts: (value) => typeof value === 'function' || oneOf(WORKLOADS).accepts(value),
};

const FAULTS: Rule = {
  wanted: 'a list of { second, run } in the order of their seconds, where run is a function',
  accepts: (value) =>
    Array.isArray(value) &&
    (value as (Fault | null)[]).every(
      (fault, i, all) =>
        typeof fault?.run === 'function' &&
        typeof fault.second === 'number' &&
        fault.second >= (all[i - 1]?.second ?? 0) &&
        Object.keys(fault).length === 2,
    ),
};

const TPCC_TYPE = oneOf<TpccTransaction>(['newOrder', 'payment', 'orderStatus', 'delivery', 'stockLevel']);
const WEIGHT = whole(0, 1000);
const MIX: Rule = {
  wanted: `weights that are not all 0, each ${WEIGHT.wanted} and named ${TPCC_TYPE.wanted}`,
  accepts: (value) =>
    Object.values(value ?? {}).some(Boolean) &&
    Object.entries(value!).every(([type, weight]) => TPCC_TYPE.accepts(type) && WEIGHT.accepts(weight)),
};

const ANY_LOAD: Rules = {
  workload: WORKLOAD,
  clients: required(whole(1, 10_000)),
  seconds: whole(1, DAY_SECONDS),
  rate: number(`a number above 0 and up to ${RATE_MAX}`, (rate) => rate > 0 && rate <= RATE_MAX),
  seed: SEED,
  graceSeconds: whole(1, DAY_SECONDS),
  warmupSeconds: whole(0, DAY_SECONDS),
  faults: FAULTS,
};

const LOADS: Readonly<Record<Driver, Rules>> = {
  pgbench: {
    ...ANY_LOAD,
    kind: oneOf(['write', 'read']),
    script: text('the text of a pgbench script', (script) => script.trim() !== ''),
    threads: whole(1, 256),
  },
  sysbench: {
    ...ANY_LOAD,
    rate: whole(1, RATE_MAX),
    keys: oneOf(['uniform', 'gaussian', 'pareto', 'special']),
  },
  tpcc: {
    ...ANY_LOAD,
    thinkTimes: BOOLEAN,
    isolation: oneOf(['read committed', 'repeatable read', 'serializable']),
    mix: MIX,
    check: BOOLEAN,
  },
  function: ANY_LOAD,
};

const TABLES = required(oneOf(['pgbench', 'sysbench', 'tpcc']));

const FILLS: Readonly<Record<Fill['workload'], Rules>> = {
  pgbench: { workload: TABLES, everyRound: BOOLEAN, scale: required(whole(1, 1_000_000)) },
  sysbench: {
    workload: TABLES,
    everyRound: BOOLEAN,
    rows: required(whole(1, 2 ** 31 - 1)),
    tables: whole(1, 1000),
    seed: SEED,
  },
  tpcc: {
    workload: TABLES,
    everyRound: BOOLEAN,
    warehouses: required(whole(1, 100_000)),
    reduced: BOOLEAN,
    seed: SEED,
    check: BOOLEAN,
  },
};

export function workloadError(
  message: string,
  hint = 'docs/research/WORKLOADS.md lists the options.',
): DbError {
  return new DbError('LAB_WORKLOAD', message, { reaction: 'usage', hint });
}

const shown = (value: unknown): string => inspect(value, { depth: 0, maxStringLength: 60 });

function checkOption(call: string, name: string, value: unknown, rule: Option): void {
  if (value === undefined ? rule.isRequired : !rule.accepts(value))
    throw workloadError(`${call}: "${name}" must be ${rule.wanted}, not ${shown(value)}`);
}

function checkOptions(call: string, options: object, rules: Rules): void {
  const given = new Map<string, unknown>(Object.entries(options));
  for (const [name, value] of given)
    if (value !== undefined && !Object.hasOwn(rules, name))
      throw workloadError(
        `${call}: there is no option "${name}"`,
        `The options are ${Object.keys(rules).join(', ')}.`,
      );
  for (const [name, rule] of Object.entries(rules)) checkOption(call, name, given.get(name), rule);
}

function checkObject(call: string, options: unknown): void {
  if (typeof options !== 'object' || options === null)
    throw workloadError(`${call}: the options must be an object, not ${shown(options)}`);
}

export function driverOf(workload: Workload): Driver {
  return typeof workload === 'function' ? 'function' : (workload.split(':')[0] as Driver);
}

/** Throws LAB_WORKLOAD, with the name of the option that is wrong. */
export function checkedLoad(options: LoadOptions, plan: Plan): Load {
  checkObject('load', options);
  checkOption('load', 'workload', options.workload, WORKLOAD);
  const refuseBoth = (first: string, second: string): never => {
    throw workloadError(`load: "${first}" and "${second}" contradict each other`, 'Give only one of them.');
  };
  const [first, second] = (['workload', 'kind', 'script'] as const).filter(
    (name) => options[name] !== undefined,
  );
  if (first && second) refuseBoth(first, second);
  const { kind, ...rest } = options;
  const workload = options.workload ?? (kind === 'read' ? 'pgbench:select-only' : 'pgbench:tpcb-like');
  const driver = driverOf(workload);
  const call = `load with ${driver === 'function' ? 'a function' : driver}`;
  const { faults, seconds = plan.seconds } = options;
  checkOptions(call, options, { ...LOADS[driver], ...(faults && { check: BOOLEAN }) });
  if (faults && (driver === 'sysbench' || options.script !== undefined))
    throw workloadError(
      `${call}: that program cannot reconnect after "faults"`,
      "Use tpcc, one of pgbench's built-in workloads, or a function.",
    );
  if (faults && options.threads !== undefined) refuseBoth('threads', 'faults');
  const late = faults?.find((fault) => fault.second >= seconds);
  if (late)
    throw workloadError(`${call}: the fault at second ${late.second} is not within its ${seconds} "seconds"`);
  if (options.thinkTimes && options.rate !== undefined) refuseBoth('thinkTimes', 'rate');
  if ((options.threads ?? 1) > options.clients)
    throw workloadError(`${call}: "threads" must not be more than "clients"`);
  return {
    ...rest,
    workload,
    seconds,
    seed: options.seed ?? randomInt(SEED_MAX + 1),
    graceSeconds: options.graceSeconds ?? GRACE_SECONDS,
  };
}

/** Throws LAB_WORKLOAD, with the name of the option that is wrong. */
export function checkedFill(options: FillOptions): Fill {
  const fill: Fill = typeof options === 'number' ? { workload: 'pgbench', scale: options } : options;
  checkObject('fill', fill);
  checkOption('fill', 'workload', fill.workload, TABLES);
  checkOptions(`fill for ${fill.workload}`, fill, FILLS[fill.workload]);
  return fill;
}
