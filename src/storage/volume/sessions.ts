/**
 * The sessions of a volume: receives their frames, checks the sender's role, and calls the handler of each
 * request.
 */
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { ComputeRegistry } from '../../engine/computes/registry.js';
import { DbError, isDbError } from '../../base/errors.js';
import { newRing } from '../../engine/log/permit.js';
import type { PageStore } from '../../engine/pages/store.js';
import type { AppendAnswer } from '../../engine/quorum/index.js';
import { gossipIn } from '../../net/codecs.js';
import type { Connection } from '../../net/connection.js';
import * as m from '../../net/messages.js';
import type { Role } from '../../net/node-status.js';
import type { Pace } from '../../base/time/pace.js';
import { RefusalLog } from '../../net/security/refusal-log.js';
import type { Session } from '../../net/server.js';
import type { Of, Shape } from '../../net/wire.js';
import type { Appender } from './log/granted-permit.js';
import type { AppendSink, LogService } from './log/log-service.js';
import type { LogThread } from './log/thread/log-thread.js';
import type { GossipService } from './members/gossip-service.js';
import type { MembershipService } from './members/membership-service.js';
import type { Questions } from './questions.js';

export interface SessionParts {
  readonly pages: Pick<PageStore, 'appliedLsn'>;
  readonly logService: LogService;
  readonly logThread: Pick<LogThread, 'invite'>;
  readonly membership: MembershipService;
  readonly gossip: GossipService;
  readonly computes: ComputeRegistry;
  readonly questions: Questions;
  readonly pace: Pace;
  /** Called when the session of a compute has ended. */
  onComputeLeft(): void;
  onFatal(err: unknown): void;
}

/** The way back to the sender of one request. */
export class Reply {
  /** The connection of the request, and the name that its client reported. */
  readonly via: Connection;
  readonly clientId: string;
  readonly role: Role;

  constructor(
    session: Session,
    private readonly requestId: number,
  ) {
    this.via = session.connection;
    this.clientId = session.clientId;
    this.role = session.role;
  }

  send<S extends Shape>(message: m.Message<S>, body: Of<S>): void {
    this.via.send(message, body, this.requestId);
  }

  /** The caller may modify `bytes` afterwards. */
  sendPages(bytes: Buffer): void {
    this.via.sendPages(bytes, this.requestId);
  }

  /** Sends a long answer in parts, at the reader's pace. */
  async sendParts(bytes: Buffer): Promise<void> {
    for (let at = 0, last = false; !last; at += SENT_PART_BYTES) {
      if (at > 0) await turn();
      last = at + SENT_PART_BYTES >= bytes.length;
      this.send(m.Part, { last, bytes: bytes.subarray(at, at + SENT_PART_BYTES) });
      await this.via.drained(UNSENT_BYTES_MAX);
    }
  }
}

/** A request: its message code, the roles that may send it, and its handler. */
export interface Route {
  readonly code: number;
  readonly roles: readonly Role[];
  handle(body: unknown, reply: Reply): Promise<void> | void;
}

export const ALL_ROLES: readonly Role[] = ['compute', 'peer', 'tool'];
export const COMPUTES: readonly Role[] = ['compute'];
export const PEERS: readonly Role[] = ['peer'];
export const TOOLS: readonly Role[] = ['tool'];
export const COMPUTES_AND_TOOLS: readonly Role[] = ['compute', 'tool'];
export const PEERS_AND_TOOLS: readonly Role[] = ['peer', 'tool'];

export function route<S extends Shape>(
  message: m.Message<S>,
  roles: readonly Role[],
  handle: (body: Of<S>, reply: Reply) => Promise<void> | void,
): Route {
  return { code: message.code, roles, handle: (body, reply) => handle(body as Of<S>, reply) };
}

/** Limit of the requests in progress on one connection; more are refused with NODE_BUSY. */
const REQUESTS_MAX = 256;
/** Copying and encrypting this much takes a millisecond or two. */
const SENT_PART_BYTES = m.PART_BYTES / 4;
/** Limit of the answers that a slow reader has not taken yet; its requests wait until it has. */
const UNSENT_BYTES_MAX = 32 * 1024 * 1024;

/**
 * The requests that a node still answers when it is not a member of the volume. A writer with an old
 * configuration learns the newer one from its refusals, and a host from its copy of the members' document.
 */
const OUTSIDERS: readonly number[] = [
  m.GetStatus,
  m.GetGossip,
  m.Configure,
  m.GetConfiguration,
  m.Promise_,
  m.StartEpoch,
  m.GetDocument,
  m.PrepareDocument,
  m.AcceptDocument,
].map((question) => question.code);

/** The requests that an idle cluster repeats forever. All others end idle mode. */
const ROUTINE: readonly number[] = [
  m.AwaitActivity,
  m.Heartbeat,
  m.GetComputes,
  m.GetConfiguration,
  m.HoldPointInTime,
  m.ReadCommitted,
  m.RenewLease,
].map((question) => question.code);

/** Daemons poll the status as a routine; a command that asks for it wants it to be fresh. */
function isRoutine({ role, clientId }: Session, { code }: Route): boolean {
  return code === m.GetStatus.code ? role !== 'tool' || clientId === 'gateway' : ROUTINE.includes(code);
}

export class Sessions {
  requests = 0;
  failures = 0;
  private readonly open = new Set<Session>();
  private readonly routes: ReadonlyMap<number, Route>;
  private readonly refusals: RefusalLog;
  private closing = false;

  constructor(
    private readonly parts: SessionParts,
    routes: readonly Route[],
    private readonly logger: Logger,
  ) {
    this.routes = new Map(routes.map((one) => [one.code, one]));
    this.refusals = new RefusalLog(logger, 'request');
  }

  get count(): number {
    return this.open.size;
  }

  /**
   * Whether a compute or a command is connected: other storage nodes alone are no reason to serve a volume.
   */
  get haveClients(): boolean {
    return [...this.open].some(({ role }) => role !== 'peer');
  }

  /** Serves a session until its connection ends. Throws NODE_STOPPING, NET_CLOSED. */
  admit(session: Session): void {
    const { connection } = session;
    if (this.closing) throw new DbError('NODE_STOPPING', 'this node is stopping');
    if (!connection.isOpen) throw new DbError('NET_CLOSED', `${session.remote} did not wait`);
    this.open.add(session);
    connection.on('close', () => this.open.delete(session));
    this.attach(session);
  }

  /** Closes all sessions, and refuses new ones. */
  closeAll(): void {
    this.closing = true;
    for (const { connection } of this.open)
      connection.destroy(new DbError('NODE_STOPPING', 'this node is stopping'));
  }

  private attach(session: Session): void {
    const { connection, role, clientId, remote } = session;
    const logger = this.logger.child({ client: clientId, role, remote });
    logger.info('connected');
    const sink: AppendSink = { answer: (answer) => this.sendAppendAnswer(session, answer) };
    const { pace } = this.parts;
    pace.markActive();
    if (role === 'peer') {
      this.parts.gossip.attach(clientId, connection);
      connection.slowDownWith(pace);
    }
    let inFlight = 0;
    let closeChannel: (() => void) | undefined;
    connection.on('frame', (frame) => {
      if (frame.reserved !== 0) {
        connection.fail(
          new DbError('NET_NO_BRANCH', `branch ${frame.reserved} does not exist`, { reaction: 'usage' }),
          frame.requestId,
        );
        return;
      }
      if (this.parts.membership.isOutside && !OUTSIDERS.includes(frame.message.code)) {
        this.refuseOutside(session, frame);
        return;
      }
      if (m.isFrameOf(frame, m.Append)) {
        if (role !== 'compute') this.refuse(session, frame);
        else this.receiveLog(session, sink, frame.body);
        return;
      }
      if (m.isFrameOf(frame, m.OpenChannel) && role === 'compute' && frame.requestId !== 0) {
        closeChannel?.();
        closeChannel = this.openChannel(session, sink, frame.requestId);
        return;
      }
      const gossip = role === 'peer' ? gossipIn(frame) : null;
      if (gossip) {
        this.parts.gossip.receive(clientId, gossip);
        return;
      }
      const found = this.routes.get(frame.message.code);
      if (!found?.roles.includes(role) || frame.requestId === 0) {
        this.refuse(session, frame);
        return;
      }
      if (inFlight >= REQUESTS_MAX) {
        connection.fail(
          new DbError('NODE_BUSY', `more than ${REQUESTS_MAX} requests at once`),
          frame.requestId,
        );
        return;
      }
      if (!isRoutine(session, found)) pace.markActive();
      this.requests += 1;
      const serving =
        connection.bufferedAmount > UNSENT_BYTES_MAX
          ? connection.drained(UNSENT_BYTES_MAX).then(() => this.serve(session, frame, found, logger))
          : this.serve(session, frame, found, logger);
      if (!serving) return;
      inFlight += 1;
      void serving.finally(() => {
        inFlight -= 1;
      });
    });
    connection.on('close', (err) => {
      pace.markActive();
      closeChannel?.();
      this.parts.logService.forget(sink);
      this.parts.computes.disconnected(connection);
      this.parts.questions.disconnected(connection);
      if (role === 'compute' && !this.closing) this.parts.onComputeLeft();
      logger.info({ reason: err?.message }, 'disconnected');
    });
  }

  /** Answers with the ticket for an append channel. Returns the function that ends the channel. */
  private openChannel(session: Session, sink: AppendSink, requestId: number): () => void {
    const { logService, logThread, membership } = this.parts;
    const channel = logThread.invite({
      onAppend: (append) => {
        // The session's next heartbeat gets the refusal.
        if (!membership.isOutside) this.receiveLog(session, sink, append, appender);
      },
      onWritten: () => logService.collect(),
      onClosed: () => logService.forgetChannel(appender),
    });
    const appender: Appender = {
      ring: newRing(),
      grant: (terms, standing) => channel.grant(terms, standing),
    };
    session.connection.send(m.ChannelTicket, channel.ticket, requestId);
    return () => {
      channel.close();
      logService.forgetChannel(appender);
    };
  }

  private receiveLog(
    session: Session,
    sink: AppendSink,
    body: m.BodyOf<typeof m.Append>,
    channel: Appender | null = null,
  ): void {
    if (body.bytes.length > m.APPEND_BYTES_MAX) {
      session.connection.close(new DbError('NET_FRAME_TOO_LONG', `append of ${body.bytes.length} bytes`));
      return;
    }
    try {
      this.parts.logService.acceptLog(sink, body, channel);
    } catch (err) {
      this.parts.onFatal(err); // a writer's mistakes get an answer, so this is a bug here
    }
  }

  private sendAppendAnswer({ connection }: Session, answer: AppendAnswer): void {
    if (answer.kind === 'accepted')
      connection.send(m.Ack, {
        ...answer,
        learner: answer.learner ?? '',
        life: answer.life ?? 0,
        generation: answer.generation ?? 0,
        appliedLsn: this.parts.pages.appliedLsn,
      });
    else if (answer.kind === 'refused') connection.send(m.Refused, answer);
    else if (answer.kind === 'gap') connection.send(m.Gap, answer);
    else connection.send(m.NotStarted, answer);
  }

  private refuse(session: Session, frame: m.Frame): void {
    const err = new DbError('NET_PROTOCOL', `a ${session.role} may not send ${frame.message.name}`, {
      reaction: 'usage',
    });
    session.connection.fail(err, frame.requestId);
    if (frame.requestId === 0) session.connection.close(err);
  }

  /** Gossip is dropped: it may come from a peer that does not know of the removal yet. */
  private refuseOutside(session: Session, frame: m.Frame): void {
    if (gossipIn(frame)) return;
    const { generation } = this.parts.membership.configuration!;
    const err = new DbError(
      'NODE_REMOVED',
      `this node is not a member of the volume as of generation ${generation}`,
      {
        hint: 'Stop it; its directory can be deleted. Members: aurora storage list',
      },
    );
    session.connection.fail(err, frame.requestId);
    if (frame.requestId === 0) session.connection.close(err);
  }

  /** Never fails. Returns a promise only if the handler does: most reads of a page are answered at once. */
  private serve(session: Session, frame: m.Frame, { handle }: Route, logger: Logger): Promise<void> | void {
    try {
      // Collect before, so that the request sees all acknowledged WAL. Collect after, so that the next write
      // wakes it if it waits for more.
      this.parts.logService.collect();
      const handled = handle(frame.body, new Reply(session, frame.requestId));
      const serving = handled?.catch((err: unknown) => this.failed(session, frame, err, logger));
      this.parts.logService.collect();
      return serving;
    } catch (err) {
      this.failed(session, frame, err, logger);
    }
  }

  private failed({ connection, remote }: Session, frame: m.Frame, err: unknown, logger: Logger): void {
    this.failures += 1;
    // Malformed fields are the client's fault, and it can send them at any rate.
    if (isDbError(err) && err.code.startsWith('WIRE_')) this.refusals.refused(remote, err);
    else if (!isDbError(err) || err.reaction === 'corrupt' || err.reaction === 'bug')
      logger.error({ err, request: frame.message.name, body: frame.body }, `${frame.message.name} failed`);
    connection.fail(err, frame.requestId);
  }
}
