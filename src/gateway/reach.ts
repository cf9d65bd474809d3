/** Connects to a server on behalf of a client, so that the server applies its rules to that client. */
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import { DbError, isDbError } from '../base/errors.js';
import { within } from '../base/time/waiting.js';
import { forwardingRequest, NONCE_BYTES, originMessage, readChallenge } from '../pgwire/forwarding.js';
import { errorFields, frameAt, message, type Frame } from '../pgwire/frames.js';
import { PACKET_BYTES_MAX, type Refusal } from '../pgwire/startup.js';
import { connectForTls } from './encryption.js';
import { addressFor, type Origin } from './origin.js';
import type { Route } from './route.js';
import type { Purpose, Target } from './routing.js';
import { connectTo, type Session } from './session.js';
import { FOREIGN_SERVER, NO_CERTIFICATE } from './unmet-rules.js';

const CONNECT_MS = 3000;
/** Longer than an activator lets a client wait for its server. */
const ANSWER_MS = 130_000;
/** PostgreSQL's answer to a version of the protocol that it does not know. */
const NOT_SUPPORTED = '0A000';

export interface Attempt {
  readonly route: Route;
  readonly server: Target;
  readonly purpose: Purpose;
  readonly origin: Origin;
  /** See forwardingKey(). */
  readonly key: string;
}

/**
 * Returns a connection that is ready for the client's packets. Null: the server has most likely just ended, and the
 * storage nodes will soon report that. Meanwhile the client counts as a session, so that it is included when readers
 * are balanced, and stops waiting for a server that is replaced or lost.
 */
export async function reach(
  attempt: Attempt,
  signals: readonly AbortSignal[],
): Promise<Socket | Refusal | null> {
  const { route, server, purpose, origin } = attempt;
  const ending = new AbortController();
  const session: Session = { purpose, server, end: () => ending.abort() };
  route.sessions.add(session);
  route.silence.asked(session);
  try {
    return await within(ANSWER_MS, [...signals, ending.signal], (over) => {
      const connect = (): Promise<Socket | Refusal> => connectAs(attempt, over);
      return origin.tls ? connectForTls(connect, origin.tls, over) : connect();
    });
  } catch (err) {
    if (!isDbError(err, 'GATEWAY_CONNECT')) throw err;
    return null;
  } finally {
    route.sessions.delete(session);
    route.silence.ended(session);
  }
}

/** Connects in plain text, and names the client to the server. Throws GATEWAY_CONNECT. */
export async function connectAs(
  { server, origin, key }: Pick<Attempt, 'server' | 'origin' | 'key'>,
  over: AbortSignal,
): Promise<Socket | Refusal> {
  const socket = await connectTo(server, CONNECT_MS, over);
  const address = addressFor(socket, origin.address);
  const request = forwardingRequest(randomBytes(NONCE_BYTES), origin.packet);
  socket.write(request);
  const answer = await answerOf(socket, over);
  if (answer?.type === 'F') {
    const challenge = message(answer.type, answer.body);
    const proven = readChallenge(key, request, challenge);
    if (proven) socket.write(originMessage(key, request, challenge, { address, port: origin.port }));
    if (proven && !(proven.offersTls && origin.wasDeclined)) return socket;
    socket.destroySoon();
    return proven ? NO_CERTIFICATE : FOREIGN_SERVER;
  }
  socket.destroy();
  if (answer?.type !== 'E')
    throw new DbError('GATEWAY_CONNECT', `${server.name} did not answer`, { reaction: 'retry' });
  const fields = errorFields(answer.body);
  // Any other error is an activator's, and is meant for the client.
  if (fields.get('C') === NOT_SUPPORTED) return FOREIGN_SERVER;
  return { sqlstate: fields.get('C') ?? '08P01', message: fields.get('M') ?? '' };
}

/** Reads the only message that the server will send for now. Null: none came. */
function answerOf(socket: Socket, over: AbortSignal): Promise<Frame | null> {
  return new Promise((resolve) => {
    let received = Buffer.alloc(0);
    const finish = (frame: Frame | null): void => {
      socket.pause().off('data', onData).off('end', giveUp).off('close', giveUp);
      over.removeEventListener('abort', giveUp);
      resolve(frame);
    };
    const giveUp = (): void => finish(null);
    const onData = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk]);
      const frame = frameAt(received, 0, PACKET_BYTES_MAX);
      if (frame) finish(frame === 'bad' ? null : frame);
    };
    socket.on('data', onData).on('end', giveUp).on('close', giveUp);
    over.addEventListener('abort', giveUp);
    if (over.aborted) giveUp();
  });
}
