/**
 * Main's subscription, and the socket on which its apply worker finds the daemon in place of a publisher. The subscription
 * names that socket relative to the data directory. So it holds nothing about the source, and in a branch it leads nowhere.
 */
import { EventEmitter, once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { LOGICAL_SUBSCRIPTION as NAME } from '../../engine/copies/logical-state.js';
import { DbError, hasErrno } from '../../base/errors.js';
import { INVALID_LSN, parseLsn, type Lsn } from '../../engine/lsn.js';
import { within } from '../../base/time/waiting.js';
import { HEAD_BYTES } from '../../pgwire/frames.js';
import { backend, parseStandbyMessage } from '../../pgwire/replication.js';
import { giveTo, type PgInstall } from '../../postgres/install.js';
import { typeOf, acceptClient, COPY_DATA, type Channel } from '../../pgwire/channel.js';
import { identifier, textArray, type Session } from './sessions/session.js';
import { COMPUTING_SETTINGS } from './sessions/settings.js';

const SOCKET = '.s.PGSQL.1';
const CONNECTION = 'host=/proc/self/cwd/.. port=1 user=aurora dbname=aurora';
const KEEPALIVE_MS = 5000;
const WORKER_MS = 30_000;
/** The worker runs as the superuser, and would otherwise take these from the database. */
const WORKER_SETTINGS = {
  lc_monetary: 'C',
  xmloption: 'content',
  array_nulls: 'on',
  lock_timeout: '0',
  transaction_timeout: '0',
};

const subscriptionOid = `(select oid from pg_subscription where subname = '${NAME}')`;

export const hasSubscription = async (main: Session): Promise<boolean> =>
  (await main.value(`select ${subscriptionOid}`)) !== null;

export async function createSubscription(main: Session): Promise<void> {
  await main.query(`create subscription ${NAME} connection '${CONNECTION}' publication ${NAME}
      with (connect = false, streaming = off, run_as_owner = true);
    ${Object.entries(WORKER_SETTINGS)
      .map(([name, value]) => `alter role session_user set ${name} = '${value}'`)
      .join(';')}`);
}

export async function enableSubscription(main: Session): Promise<void> {
  if ((await main.value(`select subenabled from pg_subscription where subname = '${NAME}'`)) === 'f')
    await main.query(`alter subscription ${NAME} enable`);
}

/** Its worker has ended on return. */
export async function dropSubscription(main: Session): Promise<void> {
  if (!(await hasSubscription(main))) return;
  const resets = [...Object.keys(WORKER_SETTINGS), ...COMPUTING_SETTINGS].map(
    (name) => `alter role session_user reset ${identifier(name)}`,
  );
  await main.query(`alter subscription ${NAME} disable; alter subscription ${NAME} set (slot_name = none);
    drop subscription ${NAME}; ${resets.join(';')}`);
}

/** As REFRESH PUBLICATION does without copy_data. That would ask the publisher, which knows other tables by then. */
export async function subscribeTo(main: Session, tables: readonly string[]): Promise<void> {
  await main.query(`insert into pg_subscription_rel (srsubid, srrelid, srsubstate)
    select ${subscriptionOid}, name::regclass, 'r' from unnest(${textArray(tables)}) name
    except select srsubid, srrelid, srsubstate from pg_subscription_rel`);
}

function lost(why: string): DbError {
  return new DbError('FOLLOW_STALLED', `main's apply worker has ended: ${why}`, {
    hint: '"aurora logs postgresql" has the reason. Tables whose changes cannot be applied are copied again.',
    details: { isOfWorker: true },
  });
}

export const isWorkerLost = (err: unknown): boolean =>
  err instanceof DbError && err.details?.['isOfWorker'] === true;

/** The connection of an apply worker that waits for changes. */
export class Worker {
  /** Is called when the connection ends. */
  onLost: (err: DbError) => void = () => undefined;
  private applied = INVALID_LSN;
  private failure: DbError | null = null;
  private wake: () => void = () => undefined;

  constructor(
    readonly channel: Channel,
    /** The end of the last transaction that main has applied. */
    readonly startLsn: Lsn,
  ) {
    const timer = setInterval(() => channel.post(backend.keepalive(INVALID_LSN, false)), KEEPALIVE_MS);
    this.listen().catch((err: unknown) => {
      clearInterval(timer);
      this.failure = err as DbError;
      channel.close(this.failure);
      this.wake();
      this.onLost(this.failure);
    });
  }

  get isLost(): boolean {
    return this.failure !== null;
  }

  /** Waits until it has committed the transaction that ends here. Throws FOLLOW_STALLED. */
  async untilApplied(end: Lsn): Promise<void> {
    this.channel.post(backend.keepalive(INVALID_LSN, true));
    while (this.applied < end) {
      if (this.failure) throw this.failure;
      await new Promise<void>((resolve) => (this.wake = resolve));
    }
  }

  private async listen(): Promise<never> {
    for (;;) {
      const frame = await this.channel.next();
      if (frame[0] !== COPY_DATA) throw lost('it has closed its connection');
      const reply = parseStandbyMessage(frame.subarray(HEAD_BYTES));
      // It answers only between messages, so it has acted on all that it has received.
      if (reply?.kind === 'status') this.applied = reply.status.written;
      this.wake();
    }
  }
}

export class WorkerSocket {
  private current: Worker | null = null;
  private closing: Promise<void> | undefined;
  private readonly arrivals = new EventEmitter();
  private readonly sockets = new Set<net.Socket>();
  private readonly server = net.createServer((socket) => {
    this.sockets.add(socket.on('close', () => this.sockets.delete(socket)));
    // PostgreSQL logs why its worker has failed, and starts another.
    this.greet(socket).catch(() => socket.destroy());
  });

  private constructor(
    private readonly directory: fs.FileHandle,
    private readonly install: PgInstall,
  ) {}

  static async listen(dataDir: string, install: PgInstall): Promise<WorkerSocket> {
    const socket = new WorkerSocket(await fs.open(path.dirname(dataDir), 'r'), install);
    // The directory's own path may be too long for a socket.
    const address = `/proc/self/fd/${socket.directory.fd}/${SOCKET}`;
    await once(socket.server.listen(address), 'listening');
    await fs.chmod(address, 0o600).catch(async (err: unknown) => {
      // A Mac's shared folder keeps the mode that the umask gave it. Connecting takes the right to write.
      if (!hasErrno(err, 'EINVAL') || ((await fs.stat(address)).mode & 0o022) !== 0) throw err;
    });
    await giveTo(install, address);
    return socket;
  }

  /** PostgreSQL runs one at a time, so any earlier worker has ended. Throws FOLLOW_STALLED. */
  async worker(signal: AbortSignal): Promise<Worker> {
    if (!this.current || this.current.isLost)
      await within(WORKER_MS, [signal], (ended) => once(this.arrivals, 'worker', { signal: ended })).catch(
        () => {
          throw new DbError('FOLLOW_STALLED', "main's apply worker does not start", {
            hint: 'See "aurora logs postgresql". It needs max_logical_replication_workers and max_worker_processes.',
          });
        },
      );
    return this.current!;
  }

  /** Ends the present worker, which rolls back what it has not committed. */
  dismiss(): void {
    this.current?.channel.close();
    this.current = null;
  }

  async close(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    this.closing ??= new Promise((resolve) => this.server.close(resolve)).then(() => this.directory.close());
    await this.closing;
  }

  private async greet(socket: net.Socket): Promise<void> {
    const channel = await acceptClient(socket, { server_version: this.install.version }, lost);
    for (;;) {
      const frame = await channel.next();
      if (typeOf(frame) !== 'Q') return channel.close();
      const start = /^START_REPLICATION SLOT \S+ LOGICAL (\S+)/.exec(frame.toString('utf8', HEAD_BYTES))?.[1];
      if (start !== undefined) {
        channel.post(backend.copyBoth());
        this.dismiss();
        this.current = new Worker(channel, parseLsn(start));
        return void this.arrivals.emit('worker');
      }
      // It sets its search path and sends IDENTIFY_SYSTEM, and uses neither answer.
      const columns = ['0', '1', '0/0', null].map((value) => ({ name: 'unused', value }));
      channel.post(Buffer.concat([backend.row(columns, 'SELECT 1'), backend.ready()]));
    }
  }
}
