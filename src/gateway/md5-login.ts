/**
 * The login of a client whose user name had a branch's label. An MD5 password is salted with the user name, so the
 * client's answer would not match the server's hash. The gateway asks for the password itself, and answers the server.
 * SCRAM and all other methods pass unchanged.
 */
import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { isLoopback } from '../net/security/tls.js';
import { cstring, errorResponse, frameAt, int32, message, type Frame } from '../pgwire/frames.js';
import { PACKET_BYTES_MAX } from '../pgwire/startup.js';

/** The codes of requests for authentication. */
const CLEARTEXT = 3;
const MD5 = 5;
/** NegotiateProtocolVersion, which may come before the request. */
const NEGOTIATION = 'v';

const NOT_PRIVATE = errorResponse(
  'FATAL',
  '28000',
  'a role with an MD5 password needs TLS if the user name names a branch',
  "Set the role's password again, so that it is stored for SCRAM. Or leave the label out of the user name, and keep the URL's options.",
);

/** Reads the messages of a socket, which is paused between calls. */
class Messages {
  constructor(
    private readonly socket: Socket,
    /** The bytes that next() has not returned. */
    public rest: Buffer = Buffer.alloc(0),
  ) {}

  /** Null: no message will come, or `other` has closed. */
  async next(other: Socket): Promise<Frame | null> {
    const { socket } = this;
    for (;;) {
      const frame = frameAt(this.rest, 0, PACKET_BYTES_MAX);
      if (frame === 'bad') return null;
      if (frame) {
        this.rest = this.rest.subarray(frame.end);
        return frame;
      }
      if (socket.readableEnded || socket.destroyed || other.readableEnded || other.destroyed) return null;
      await new Promise<void>((resolve) => {
        const onEvent = (chunk?: unknown): void => {
          if (Buffer.isBuffer(chunk)) this.rest = Buffer.concat([this.rest, chunk]);
          socket.pause().off('data', onEvent);
          for (const one of [socket, other]) one.off('end', onEvent).off('close', onEvent);
          resolve();
        };
        for (const one of [socket, other]) one.on('end', onEvent).on('close', onEvent);
        socket.on('data', onEvent).resume();
      });
    }
  }
}

/**
 * Call it when the server has been sent the startup packet. `early`: the client's bytes after that. Returns the bytes
 * that each side has yet to get, or null if the session is over. `isPrivate`: whether the client may be asked for its
 * password; it defaults to TLS or loopback.
 */
export async function beginLogin(
  client: Socket,
  server: Socket,
  role: Buffer,
  early: Buffer,
  isPrivate = (client as Partial<TLSSocket>).encrypted === true || isLoopback(client.remoteAddress ?? ''),
): Promise<{ toClient: Buffer; toServer: Buffer } | null> {
  const fromServer = new Messages(server);
  let request = await fromServer.next(client);
  if (request?.type === NEGOTIATION) {
    client.write(message(request.type, request.body));
    request = await fromServer.next(client);
  }
  if (request?.type !== 'R' || request.body.length !== 8 || request.body.readInt32BE(0) !== MD5) {
    const taken = request ? [message(request.type, request.body)] : [];
    return { toClient: Buffer.concat([...taken, fromServer.rest]), toServer: early };
  }
  client.write(isPrivate ? message('R', int32(CLEARTEXT)) : NOT_PRIVATE);
  const fromClient = new Messages(client, early);
  const answer = isPrivate ? await fromClient.next(server) : null;
  if (answer?.type !== 'p' || answer.body.indexOf(0) !== answer.body.length - 1) return null;
  const stored = md5(answer.body.subarray(0, -1), role);
  const proof = message('p', cstring(`md5${md5(Buffer.from(stored), request.body.subarray(4))}`));
  return { toClient: fromServer.rest, toServer: Buffer.concat([proof, fromClient.rest]) };
}

function md5(text: Buffer, salt: Buffer): string {
  return createHash('md5').update(text).update(salt).digest('hex');
}
