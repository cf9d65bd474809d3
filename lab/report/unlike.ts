/** How the conditions of two runs differ. A difference in their figures may come from any of these. */
import { createHash } from 'node:crypto';
import type { Machine } from '../results/machine.js';
import type { Measured, MeasuredPoint, Results } from '../results/results.js';
import { leavesOf } from './provenance.js';
import { shortNumber } from './spread.js';

export interface Unlike {
  readonly subject: 'plan' | 'machine' | 'hosts' | 'source' | 'settings';
  /** The field that differs. */
  readonly what: string;
  readonly a: string;
  readonly b: string;
}

/** Probes of the same disk or network differ from run to run, but by less than this factor. */
const NOISE = 3;
const ABSENT = 'not recorded';

function differing(subject: Unlike['subject'], a: object, b: object): Unlike[] {
  const [ofA, ofB] = [leavesOf(a), leavesOf(b)];
  return [...new Set([...ofA.keys(), ...ofB.keys()])]
    .map((what) => ({ subject, what, a: ofA.get(what) ?? ABSENT, b: ofB.get(what) ?? ABSENT }))
    .filter((one) => one.a !== one.b);
}

function probed(subject: Unlike['subject'], what: string, a: number, b: number | undefined): Unlike[] {
  const isFar = b !== undefined && Math.max(a, b) > NOISE * Math.min(a, b);
  return isFar ? [{ subject, what, a: shortNumber(a), b: shortNumber(b) }] : [];
}

function unlikeMachines(subject: Unlike['subject'], prefix: string, a: Machine, b: Machine): Unlike[] {
  // The memory that the kernel reports changes a little from boot to boot.
  const lasting = ({ processors, processor, memoryBytes, system, node, fileSystem }: Machine): object => ({
    ...{ processors, processor, system, node, fileSystem },
    memory: `${Math.round(memoryBytes / 2 ** 30)} GiB`,
  });
  const isBusier = Math.abs(a.load / a.processors - b.load / b.processors) > 0.5;
  return [
    ...differing(subject, lasting(a), lasting(b)),
    ...probed(subject, 'syncMs', a.syncMs, b.syncMs),
    ...(isBusier ? [{ subject, what: 'load', a: shortNumber(a.load), b: shortNumber(b.load) }] : []),
  ].map((one) => ({ ...one, what: prefix + one.what }));
}

function unlikeHosts({ hosts: a = [] }: Results, { hosts: b = [] }: Results): Unlike[] {
  const layout = (hosts: typeof a): object => ({
    'the list': hosts.map(({ name, roles }) => `${name} (${roles.join(', ')})`).join(', ') || 'one machine',
  });
  return [
    ...differing('hosts', layout(a), layout(b)),
    ...a.flatMap(({ name, machine, postgres, roundTripMs }) => {
      const same = b.find((host) => host.name === name);
      if (!same) return [];
      return [
        ...unlikeMachines('hosts', `${name}.`, machine, same.machine),
        ...differing('hosts', { [name]: { postgres } }, { [name]: { postgres: same.postgres } }),
        ...Object.entries(roundTripMs).flatMap(([to, ms]) =>
          probed('hosts', `${name}.roundTripMs.${to}`, ms, same.roundTripMs[to]),
        ),
      ];
    }),
  ];
}

const digest = (text: string): string =>
  `sha256 ${createHash('sha256').update(text).digest('hex').slice(0, 12)}`;

const extent = ({ isPartial }: Measured): string => (isPartial ? 'partial' : 'complete');

/** `experiments` are those that both runs have. */
export function unlikeRuns(
  a: Results,
  b: Results,
  experiments: readonly (readonly [Measured, Measured])[],
): Unlike[] {
  const source = ({ openaurora, uncommitted, postgres, sources = {} }: Results, run: 0 | 1): object => ({
    OpenAurora: openaurora,
    'its uncommitted change': uncommitted && digest(uncommitted),
    PostgreSQL: postgres,
    ...Object.fromEntries(Object.entries(sources).map(([file, text]) => [file, digest(text)])),
    ...Object.fromEntries(
      experiments.map((pair) => [`the method of ${pair[run].name}`, digest(pair[run].method)]),
    ),
  });
  return [
    ...differing('plan', a.plan, b.plan),
    ...experiments.flatMap(([one, other]) =>
      differing('plan', { [one.name]: extent(one) }, { [one.name]: extent(other) }),
    ),
    ...unlikeMachines('machine', '', a.machine, b.machine),
    ...unlikeHosts(a, b),
    ...differing('source', source(a, 0), source(b, 1)),
  ];
}

/** A setting that differs in the same way at several points is named once. */
export function unlikeServers(
  points: readonly { readonly experiment: string; readonly a: MeasuredPoint; readonly b: MeasuredPoint }[],
): Unlike[] {
  const found = new Map<string, { unlike: Unlike; where: string; count: number }>();
  for (const { experiment, a, b } of points) {
    // Results of older releases have no applied settings, which is one difference and not hundreds.
    const hasApplied = [...a.servers, ...b.servers].every(({ applied }) => applied !== undefined);
    const setups = ({ servers }: MeasuredPoint): object => ({
      servers: servers.map(({ applied, ...asked }) => ({
        ...asked,
        applied: hasApplied ? applied : applied && 'recorded',
      })),
    });
    for (const unlike of differing('settings', setups(a), setups(b))) {
      const key = JSON.stringify(unlike);
      const known = found.get(key) ?? { unlike, where: `"${a.series}, ${a.x}" of ${experiment}`, count: 0 };
      found.set(key, { ...known, count: known.count + 1 });
    }
  }
  return [...found.values()].map(({ unlike, where, count }) => ({
    ...unlike,
    what: `${unlike.what}, at ${count === 1 ? where : `${count} points such as ${where}`},`,
  }));
}
