/** Checks whether a server accepts connections (PQping of libpq), by its answer to one start-up packet. */
import net from 'node:net';
import { errorFields, frameAt, startupMessage } from './frames.js';

/** Exit statuses of pg_isready. */
export const PING = { accepting: 0, rejecting: 1, noResponse: 2, noAttempt: 3 } as const;
export type PingResult = (typeof PING)[keyof typeof PING];

export const PING_WORDS: Readonly<Record<PingResult, string>> = {
  0: 'accepting connections',
  1: 'rejecting connections',
  2: 'no response',
  3: 'no attempt',
};

/** The answer of a sleeping compute's activator, which a ping does not wake. It counts as accepting. */
export const ASLEEP = 'asleep, ready to wake';
type Answer = PingResult | typeof ASLEEP;

/** The activator's SQLSTATE (preload/activator/clients.c). */
export const ASLEEP_STATE = '57S01';
/** ERRCODE_CANNOT_CONNECT_NOW: starting up, shutting down. */
const CANNOT_CONNECT_NOW = '57P03';
const ANSWER_BYTES_MAX = 64 * 1024;

/**
 * Pings a server; `timeoutMs` 0: without a limit. Any answer means that a server is there; only 57P03 is a rejection.
 */
export async function ping(
  target: { host: string; port: number; user: string; database: string },
  timeoutMs: number,
): Promise<Answer> {
  const { host, port, user, database } = target;
  const socket = net.connect(host.startsWith('/') ? { path: `${host}/.s.PGSQL.${port}` } : { host, port });
  return new Promise<Answer>((resolve) => {
    let answer = Buffer.alloc(0);
    socket.on('error', () => resolve(PING.noResponse));
    socket.on('close', () => resolve(PING.noResponse));
    if (timeoutMs > 0) socket.setTimeout(timeoutMs, () => resolve(PING.noResponse));
    socket.on('connect', () =>
      socket.write(startupMessage({ user, database, application_name: 'aurora isready' })),
    );
    socket.on('data', (chunk: Buffer) => {
      answer = Buffer.concat([answer, chunk]);
      const result = judge(answer);
      if (result !== null) resolve(result);
    });
  }).finally(() => socket.destroy());
}

/** Null: more bytes are needed. */
function judge(answer: Buffer): Answer | null {
  const frame = frameAt(answer, 0, ANSWER_BYTES_MAX);
  if (frame === null) return null;
  if (frame === 'bad') return PING.noResponse;
  if (frame.type === 'R') return PING.accepting;
  const state = frame.type === 'E' ? errorFields(frame.body).get('C') : undefined;
  if (state === ASLEEP_STATE) return ASLEEP;
  if (state === CANNOT_CONNECT_NOW) return PING.rejecting;
  return state?.length === 5 ? PING.accepting : PING.noResponse;
}
