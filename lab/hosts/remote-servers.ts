/** Servers on other hosts, as an experiment on the clients' host sees them. */
import { Trace } from '../../src/engine/trace/trace.js';
import type { TraceOptions } from '../../src/engine/trace/types.js';
import type {
  AuroraServer,
  Counters,
  Metrics,
  Reader,
  RestartOptions,
  Server,
  Session,
  Settings,
  Stalls,
} from '../../src/experiment/index.js';
import type { ClusterContext, ReaderOptions } from '../servers/aurora-cluster.js';
import type { Applied, Inspected } from '../servers/inspector.js';
import { checkNames } from '../servers/options.js';
import { Sessions, type AddedReader } from '../servers/sessions.js';
import { hostError, type Begun, type Calls, type Handle, type Remote } from './calls.js';
import type { ClusterOnHosts, PostgresOnHosts } from './primaries.js';

/** A server that has started, as plain data. */
export interface Started<T> extends Required<Pick<Server, 'host' | 'port' | 'user' | 'password'>> {
  readonly handle: Handle<T>;
}

type Shared = 'settle' | 'counters' | 'restart' | 'removeReader' | 'inspect' | 'close';

abstract class RemoteServer implements Server, Inspected {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly password: string;
  protected abstract readonly server: Pick<Remote<PostgresOnHosts>, Shared>;
  private readonly sessions = new Sessions();

  constructor(started: Started<unknown>) {
    ({ host: this.host, port: this.port, user: this.user, password: this.password } = started);
  }

  abstract addReader(query: string): Promise<Reader>;

  client(database?: string): Promise<Session> {
    return this.sessions.connect(this, database);
  }

  settle(): Promise<void> {
    return this.server.settle();
  }

  counters(): Promise<Counters> {
    return this.server.counters();
  }

  async restart(settings?: Settings, options?: RestartOptions): Promise<void> {
    await this.sessions.end();
    await this.server.restart(settings, options);
  }

  inspect(): Promise<readonly Applied[]> {
    return this.server.inspect();
  }

  async close(): Promise<void> {
    await this.sessions.end();
    await this.server.close();
  }

  protected readerOf({ name, host, port, createdMs, createdBytes }: AddedReader): Reader {
    const { user, password } = this;
    return {
      createdMs,
      createdBytes,
      client: (database) => this.sessions.connect({ host, port, user, password }, database),
      remove: () => this.server.removeReader(name),
    };
  }
}

export class RemotePostgres extends RemoteServer {
  protected readonly server: Remote<PostgresOnHosts>;

  constructor(calls: Calls, started: Started<PostgresOnHosts>) {
    super(started);
    this.server = calls.remote(started.handle);
  }

  async addReader(query: string, options = {}): Promise<Reader> {
    checkNames("plain PostgreSQL's addReader()", options, []);
    return this.readerOf(await this.server.startReader(query));
  }
}

export class RemoteCluster extends RemoteServer implements AuroraServer {
  protected readonly server: Remote<ClusterOnHosts>;

  constructor(
    private readonly calls: Calls,
    started: Started<ClusterOnHosts>,
    private readonly context: ClusterContext,
  ) {
    super(started);
    this.server = calls.remote(started.handle);
  }

  get root(): string {
    throw hostError('"server.root" cannot be used with --hosts: the cluster has a directory on each host');
  }

  metrics(): Promise<Metrics> {
    return this.server.metrics();
  }

  async addReader(query: string, options: ReaderOptions = {}): Promise<Reader> {
    const own = options.compute && { compute: await this.context.readerPlan(options.compute) };
    return this.readerOf(await this.server.startReader(query, { ...options, ...own }));
  }

  killNode(id: string): Promise<void> {
    return this.server.killNode(id);
  }

  startNode(id: string): Promise<void> {
    return this.server.startNode(id);
  }

  async whileStalling<T>(stalls: Stalls, work: () => Promise<T>): Promise<T> {
    return (await this.during(await this.server.startStalls(stalls), work)).worked;
  }

  async trace(work: () => Promise<unknown>, options: TraceOptions = {}): Promise<Trace> {
    return new Trace((await this.during(await this.server.startTrace(options), work)).ended);
  }

  /** Runs `work`, and then ends what has begun, even if `work` fails. */
  private async during<T, U>(
    begun: Handle<Begun<U>>,
    work: () => Promise<T>,
  ): Promise<{ worked: T; ended: U }> {
    const [worked] = await Promise.allSettled([(async (): Promise<T> => work())()]);
    const [ended] = await Promise.allSettled([this.calls.remote(begun).end()]);
    if (worked.status === 'rejected') throw worked.reason;
    if (ended.status === 'rejected') throw ended.reason;
    return { worked: worked.value, ended: ended.value };
  }
}
