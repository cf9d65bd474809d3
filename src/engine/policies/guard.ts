/**
 * Stands between a daemon and a user's policies. It checks each answer, and passes on a copy. A policy that fails is
 * reported, and the default takes its place for good.
 */
import { inspect } from 'node:util';
import { DbError, errorMessage } from '../../base/errors.js';
import { isObject } from '../../base/rules.js';
import { ANSWERS, type Check, type GuardedPolicies as Policies } from './answers.js';
import { MemoryLimit } from './memory-limit.js';

type Kind = Exclude<keyof Policies, 'figures'>;
type Methods = Readonly<Record<string, ((...given: unknown[]) => unknown) | undefined>>;

export interface GuardOptions {
  /** Names the policies in errors: the path of their module. */
  readonly source: string;
  /** See MemoryLimit. Default: no limit. */
  readonly memoryBytes?: number;
  /** Called once for each policy that fails, with USAGE_POLICY. */
  readonly onError: (err: DbError) => void;
}

const FIGURES_MAX = 100;

export class PolicyGuard {
  /** Says why each policy that has failed did. */
  readonly errors: string[] = [];
  /** The policies in use that have not failed. Nothing else here refers to them, so their memory can be freed. */
  private readonly own = new Map<Kind, Methods>();
  private readonly memory: MemoryLimit;
  private report: (() => unknown) | undefined;

  /** `kinds`: those that this process uses. Throws USAGE_POLICY if `policies` has the wrong shape. */
  constructor(
    policies: unknown,
    kinds: readonly Kind[],
    private readonly options: GuardOptions,
  ) {
    const flaw = flawOf(
      policies,
      Object.keys(ANSWERS).filter((kind) => kind !== 'balance' || kinds.includes(kind)),
    );
    if (flaw !== null)
      throw new DbError('USAGE_POLICY', `cannot use the policies of ${options.source}: ${flaw}`, {
        hint: 'docs/research/POLICIES.md lists the policies and their methods.',
      });
    for (const kind of kinds) {
      const policy = (policies as Record<Kind, Methods | undefined>)[kind];
      if (policy) this.own.set(kind, policy);
    }
    this.report = (policies as Policies).figures?.bind(policies);
    this.memory = new MemoryLimit(options.memoryBytes ?? Infinity);
  }

  /** Returns the user's policy of this kind, or `fallback` itself if there is none. */
  policy<K extends Kind>(kind: K, fallback: NonNullable<Policies[K]>): NonNullable<Policies[K]> {
    if (!this.own.has(kind)) return fallback;
    const defaults = fallback as unknown as Methods;
    const guarded = Object.entries(ANSWERS[kind]).flatMap(([name, { check, absent }]) => {
      const isOwn = this.own.get(kind)![name] !== undefined;
      if (!isOwn && defaults[name] === undefined) return [];
      const method = (...given: unknown[]): unknown => {
        const answer = isOwn ? this.ask(kind, name, check, given) : absent;
        return this.own.has(kind) ? answer : defaults[name]?.(...given);
      };
      return [[name, method] as const];
    });
    return Object.fromEntries(guarded) as unknown as NonNullable<Policies[K]>;
  }

  /** The names of the user's policies that are in use. */
  get kinds(): Kind[] {
    return [...this.own.keys()];
  }

  /** Returns the module's own figures. There are none once it has failed in any way. */
  figures(): Record<string, number> {
    if (!this.report) return {};
    let why: string;
    try {
      const answer = this.report();
      if (answer instanceof Promise) answer.catch(() => undefined); // the promise itself is the error that is reported
      const entries = isObject(answer) && !(Symbol.toStringTag in answer) && Object.entries(answer);
      if (entries && entries.length <= FIGURES_MAX && entries.every(([, value]) => Number.isFinite(value)))
        return Object.fromEntries(entries) as Record<string, number>;
      why = `answered ${shown(answer)}; it must answer an object of at most ${FIGURES_MAX} finite numbers`;
    } catch (err) {
      why = `threw: ${thrown(err)}`;
    }
    this.complain(`figures() of ${this.options.source} ${why}`);
    return {};
  }

  /** The module has thrown outside a call, so none of its policies can be trusted. */
  strayError(err: Error): void {
    for (const kind of this.kinds) this.fail(kind, `its module threw: ${thrown(err)}`);
  }

  private ask(kind: Kind, name: string, check: Check, given: readonly unknown[]): unknown {
    const policy = this.own.get(kind);
    if (!policy) return undefined;
    let checked: unknown;
    try {
      const answer = policy[name]!(...given.map(copyOf));
      if (answer instanceof Promise) {
        answer.catch(() => undefined); // the promise itself is the error that is reported
        return this.fail(kind, `${name}() returned a promise; a policy must not be async`);
      }
      const result = check(answer, given);
      if ('wanted' in result)
        return this.fail(kind, `${name}() answered ${shown(answer)}; it must answer ${result.wanted}`);
      checked = result.value;
    } catch (err) {
      return this.fail(kind, `${name}() threw: ${thrown(err)}`);
    }
    const excess = this.memory.excess();
    // The heap does not tell whose memory it is.
    if (excess !== null) for (const one of this.kinds) this.fail(one, excess);
    return checked;
  }

  private fail(kind: Kind, why: string): undefined {
    if (!this.own.delete(kind)) return;
    this.complain(`policy ${kind} of ${this.options.source} was replaced by the default: ${why}`);
  }

  private complain(message: string): void {
    this.report = undefined;
    this.errors.push(message);
    this.options.onError(new DbError('USAGE_POLICY', message, { hint: 'Fix the policy, and start again.' }));
  }
}

/** A policy may keep or change its arguments, while the caller reuses its own. They are at most three levels deep. */
function copyOf(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(copyOf);
  const copy: Record<string, unknown> = { ...value };
  for (const name in copy) if (typeof copy[name] === 'object') copy[name] = copyOf(copy[name]);
  return copy;
}

const TEXT_MAX = 300;

function shown(value: unknown): string {
  const options = { depth: 1, maxArrayLength: 3, breakLength: Infinity, customInspect: false };
  return inspect(value, options)
    .replaceAll(/\s*\n\s*/g, ' ')
    .slice(0, TEXT_MAX);
}

/** The message of an error, and the line that threw it. */
function thrown(err: unknown): string {
  if (!(err instanceof Error)) return shown(err);
  const place = /^\s+(at .*)$/m.exec(String(err.stack))?.[1];
  return `${errorMessage(err).slice(0, TEXT_MAX)}${place ? `, ${place}` : ''}`;
}

/** Says what is wrong with the shape of a user's policies; null: nothing is. */
function flawOf(policies: unknown, allowed: readonly string[]): string | null {
  const kinds = allowed.join(', ');
  if (policies instanceof Promise) return 'its function must not be async';
  if (typeof policies !== 'object' || policies === null)
    return `its function must return an object with any of ${kinds}, not ${shown(policies)}`;
  for (const [kind, policy] of Object.entries(policies) as [string, unknown][]) {
    if (kind === 'figures' && typeof policy === 'function') continue;
    if (kind === 'figures') return 'figures must be a function';
    if (!allowed.includes(kind)) return `there is no policy "${kind}"; there are ${kinds}`;
    if (policy === undefined) continue;
    if (typeof policy !== 'object' || policy === null) return `${kind} must be an object with methods`;
    const known = ANSWERS[kind as Kind];
    for (const [name, { isRequired }] of Object.entries(known)) {
      const method = (policy as Methods)[name];
      if (typeof method !== 'function' && (isRequired || method !== undefined))
        return `${kind} needs a method ${name}()`;
    }
    // Any other member is the policy's own, but a misspelt event would never arrive.
    const misspelt = memberNames(policy).find(
      (name) =>
        /^on[A-Za-z]/.test(name) &&
        !Object.hasOwn(known, name) &&
        typeof (policy as Methods)[name] === 'function',
    );
    if (misspelt !== undefined)
      return `${kind} has no event ${misspelt}(); its methods are ${Object.keys(known).join(', ')}`;
  }
  return null;
}

function memberNames(object: object | null): string[] {
  if (object === null || object === Object.prototype) return [];
  return [
    ...Object.getOwnPropertyNames(object),
    ...memberNames(Object.getPrototypeOf(object) as object | null),
  ];
}
