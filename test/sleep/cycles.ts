/**
 * Random cycles of a compute that sleeps: clients wake it, and then come while it is told to sleep, falls
 * asleep on its own, or is killed. Nobody may be refused, and only a kill may cut a session. The seed chooses
 * events and pauses.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { startComputeNamed } from '../../src/cluster/computes/computes.js';
import { computeStatus, controlRequest } from '../../src/cluster/daemons/control-client.js';
import { controlSocketPath, type ComputeStatus } from '../../src/compute/control/status.js';
import { isDbError } from '../../src/base/errors.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { processOf, signalTo } from '../../src/base/daemon/signals.js';
import { eventually, PATIENCE_MS, type TestCluster } from '../helpers/cluster.js';
import type { Random } from '../chaos/random.js';

export const EVENTS = [
  'suspend',
  'idle',
  'kill the daemon',
  'kill the daemon while it stops',
  'kill the daemon while it starts',
  'kill PostgreSQL',
  'kill the activator',
] as const;
export type Event = (typeof EVENTS)[number];

const NAME = 'primary';
const IDLE_MS = 100;
/** Clients come within this time of an event: about as long as a stop takes. */
const AROUND_MS = 150;
/** Errors of a connection that was not taken, or was turned away. */
const REFUSALS = ['ECONNREFUSED', 'ENOENT', 'EAGAIN', '57P03', '53300'];

export const TABLE = 'create table visit (id int not null)';

/** The cycles of one compute, whose primary has the table and an activator. */
export class Cycles {
  readonly answered = new Set<number>();
  /** Clients whose session a kill has cut: their row may be there or not. */
  readonly cut = new Set<number>();
  private clients = 0;

  constructor(
    private readonly cluster: TestCluster,
    private readonly random: Random,
  ) {}

  async run(event: Event): Promise<void> {
    await Promise.all([this.visit(false), this.crowd(false)]);
    const { pid, postgresPid } = await this.running();
    const pause = sleep(this.random.below(AROUND_MS));
    const during = (isKill: boolean, act: () => Promise<unknown>): Promise<unknown> =>
      Promise.all([this.crowd(isKill), pause.then(act)]);
    switch (event) {
      case 'suspend':
        await during(false, () => this.suspend());
        break;
      case 'idle':
        await this.order(`/suspend-after?ms=${IDLE_MS}`);
        await sleep(IDLE_MS);
        await this.crowd(false);
        break;
      case 'kill the daemon':
        await during(true, () => kill(pid));
        // A client that comes now waits for the next daemon.
        await this.visit(false);
        break;
      case 'kill the daemon while it stops':
        await this.suspend();
        await Promise.all([this.crowd(false), sleep(this.random.below(AROUND_MS)).then(() => kill(pid))]);
        break;
      case 'kill the daemon while it starts':
        await this.suspend();
        await ended(pid);
        await Promise.all([
          this.visit(true),
          this.crowd(true),
          this.killNext(this.random.below(2 * AROUND_MS)),
        ]);
        break;
      case 'kill PostgreSQL':
        await during(true, () => kill(postgresPid!));
        await this.visit(false);
        await this.suspend();
        break;
      case 'kill the activator':
        await this.killActivator(pid);
        break;
    }
    await ended(pid);
  }

  /** Checks that each client with an answer has its row, and that no client has two. */
  async check(): Promise<void> {
    const ids = (await this.cluster.sql('select id from visit')).map(({ id }) => id as number);
    const stored = new Set(ids);
    assert.equal(ids.length, stored.size, 'a statement ran twice');
    assert.deepEqual(
      [...this.answered].filter((id) => !stored.has(id)),
      [],
      'rows are missing',
    );
    assert.deepEqual(
      ids.filter((id) => !this.answered.has(id) && !this.cut.has(id)),
      [],
      'rows of nobody',
    );
  }

  /**
   * The activator is the compute: its port is closed from its death to the next start, so no client comes
   * then.
   */
  private async killActivator(daemon: number): Promise<void> {
    if (this.random.below(2) === 0) {
      await this.suspend();
      await ended(daemon);
    }
    await kill(this.cluster.computePid()!);
    await ended(daemon);
    await startComputeNamed({ root: this.cluster.layout.root, name: NAME, timeoutMs: PATIENCE_MS });
  }

  private async killNext(afterMs: number): Promise<void> {
    const activator = this.cluster.computePid();
    const { pid } = await this.statusWhen('the next daemon answers', (status) => status.pid !== activator);
    await sleep(afterMs);
    await kill(pid);
  }

  private async crowd(mayBeCut: boolean): Promise<void> {
    const pauses = Array.from({ length: this.random.below(4) }, () => this.random.below(AROUND_MS));
    await Promise.all(pauses.map((ms) => sleep(ms).then(() => this.visit(mayBeCut))));
  }

  private async visit(mayBeCut: boolean): Promise<void> {
    const id = ++this.clients;
    const { socketDir, port, superuser: user } = this.cluster;
    const host = id % 2 === 0 ? socketDir : '127.0.0.1';
    const client = new pg.Client({
      host,
      port,
      user,
      database: 'postgres',
      connectionTimeoutMillis: PATIENCE_MS,
    });
    client.on('error', () => undefined); // a call that it breaks fails, too
    let rows: unknown[];
    try {
      await client.connect();
      ({ rows } = await client.query(`insert into visit values (${id}) returning id`));
    } catch (cause) {
      const { code = '', message } = cause as NodeJS.ErrnoException;
      if (!mayBeCut || REFUSALS.includes(code) || /timeout/.test(message))
        throw new Error(`client ${id} at ${host} was not served: ${code} ${message}`, { cause });
      this.cut.add(id);
      return;
    } finally {
      client.connection.stream.destroy();
    }
    assert.deepEqual(rows, [{ id }]);
    this.answered.add(id);
  }

  private running(): Promise<ComputeStatus> {
    return this.statusWhen('the compute runs', ({ state }) => state === 'running');
  }

  private statusWhen(what: string, is: (status: ComputeStatus) => boolean): Promise<ComputeStatus> {
    return eventually(what, async () => {
      const status = await computeStatus(this.cluster, NAME, PATIENCE_MS);
      return is(status) && status;
    });
  }

  private async suspend(): Promise<void> {
    await eventually('a moment without a client', () =>
      this.order('/suspend').then(
        () => true,
        (err: unknown) => {
          if (isDbError(err, 'COMPUTE_BUSY')) return false;
          throw err;
        },
      ),
    );
  }

  private async order(path: string): Promise<void> {
    await controlRequest(controlSocketPath(this.cluster.socketDir, NAME), 'POST', path, PATIENCE_MS);
  }
}

async function kill(pid: number): Promise<void> {
  signalTo(processOf(pid), 'SIGKILL');
  await ended(pid);
}

async function ended(pid: number): Promise<void> {
  assert.ok(await gone(pid, PATIENCE_MS), `process ${pid} does not end`);
}
