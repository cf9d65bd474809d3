/** Calls of methods on other hosts. They all travel through the command, which has a connection to each host. */
import { DbError, errorMessage, isDbError, type ErrorCode } from '../../src/base/errors.js';

/** The name by which hosts call the command. No host has it. */
export const COMMAND = '';

export function hostError(message: string, hint?: string): DbError {
  return new DbError('LAB_HOST', message, { reaction: 'usage', ...(hint !== undefined && { hint }) });
}

type Failure = Pick<DbError, 'message'> & Partial<Pick<DbError, 'code' | 'hint' | 'reaction'>>;
type Envelope = { readonly from: string; readonly to: string; readonly id: number };
export type Call = Envelope & { kind: 'call'; object: number; method: string; args: unknown[] };
export type Answer = Envelope & { kind: 'answer'; value?: unknown; failure?: Failure };

/** The methods of an object on another host. Their arguments and results must be plain data. */
export type Remote<T> = {
  readonly [K in keyof T as T[K] extends (...args: never[]) => unknown ? K : never]: T[K] extends (
    ...args: infer Args
  ) => infer Result
    ? (...args: Args) => Promise<Awaited<Result>>
    : never;
};

/** Names an object of a host. `type` is never set. */
export interface Handle<T> {
  readonly host: string;
  readonly object: number;
  readonly type?: T;
}

/** Something that runs until a later call ends it. */
export interface Begun<Result> {
  end(): Promise<Result>;
}

const MAIN = 0;

export class Calls {
  private readonly objects = new Map<number, object>();
  private readonly pending = new Map<number, (answer: Pick<Answer, 'value' | 'failure'>) => void>();
  private count = MAIN;

  constructor(
    readonly self: string,
    private readonly send: (message: Call | Answer) => void,
  ) {}

  /** Sets the object that others reach with `main()`. */
  serve(main: object): void {
    this.objects.set(MAIN, main);
  }

  offer<T extends object>(object: T): Handle<T> {
    this.objects.set(++this.count, object);
    return { host: this.self, object: this.count };
  }

  /** Offers an object whose only method may be called once, and whose result is not kept afterwards. */
  offerEnd<Result>(end: () => Promise<Result>): Handle<Begun<Result>> {
    const handle: Handle<Begun<Result>> = this.offer({
      end: () => {
        this.objects.delete(handle.object);
        return end();
      },
    });
    return handle;
  }

  /** Forgets all objects that were offered. */
  withdraw(): void {
    for (const object of this.objects.keys()) if (object !== MAIN) this.objects.delete(object);
  }

  main<T>(host: string): Remote<T> {
    return this.remote<T>({ host, object: MAIN });
  }

  remote<T>({ host, object }: Handle<T>): Remote<T> {
    return new Proxy({} as Remote<T>, {
      // With a method `then`, it would be taken for a promise.
      get: (_, method) =>
        method === 'then' || typeof method !== 'string'
          ? undefined
          : (...args: unknown[]) => this.call(host, object, method, args),
    });
  }

  receive(message: Call | Answer): void {
    if (message.kind === 'call') return void this.answer(message);
    this.pending.get(message.id)?.(message);
    this.pending.delete(message.id);
  }

  private call(to: string, object: number, method: string, args: unknown[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const id = ++this.count;
      this.pending.set(id, ({ value, failure }) => (failure ? reject(errorOf(failure)) : resolve(value)));
      this.post({ kind: 'call', from: this.self, to, id, object, method, args });
    });
  }

  private async answer({ from, id, object, method, args }: Call): Promise<void> {
    const answer = { kind: 'answer', from: this.self, to: from, id } as const;
    try {
      const target = this.objects.get(object) as Record<string, unknown> | undefined;
      const run = method in Object.prototype ? undefined : target?.[method];
      if (typeof run !== 'function') throw hostError(`${method}() was called on a server that was removed`);
      this.post({ ...answer, value: await run.apply(target, args) });
    } catch (err) {
      const coded = isDbError(err) && { code: err.code, hint: err.hint, reaction: err.reaction };
      this.post({ ...answer, failure: { message: errorMessage(err), ...coded } });
    }
  }

  private post(message: Call | Answer): void {
    if (message.to === this.self) this.receive(message);
    else this.send(message);
  }
}

function errorOf({ message, code, hint, reaction }: Failure): Error {
  if (code === undefined) return new Error(message);
  return new DbError(code as ErrorCode, message, { ...(hint && { hint }), ...(reaction && { reaction }) });
}
