/** Commands' questions to computes, which may be on any host: the node relays the question and the answer. */
import { DbError } from '../../base/errors.js';
import type { Connection } from '../../net/connection.js';
import * as m from '../../net/messages.js';

type Answer = m.BodyOf<typeof m.ComputeAnswer>;

interface Waiting {
  readonly via: Connection;
  resolve(answer: Answer): void;
  reject(err: DbError): void;
  readonly timer: NodeJS.Timeout;
}

const TIMEOUT_MS_MAX = 300_000;
/** Upper bound. Commands send one question at a time. */
const WAITING_MAX = 256;

export class Questions {
  /** The newest connection of each compute, by name. */
  private readonly computes = new Map<string, Connection>();
  private readonly waiting = new Map<number, Waiting>();
  private last = 0;

  register(compute: string, connection: Connection): void {
    this.computes.set(compute, connection);
  }

  /** Throws NODE_NO_COMPUTE if the compute is not connected here, NET_TIMEOUT, NODE_BUSY. */
  ask({ compute, method, path, timeoutMs }: m.BodyOf<typeof m.AskCompute>): Promise<Answer> {
    const via = this.computes.get(compute);
    if (!via?.isOpen)
      throw new DbError('NODE_NO_COMPUTE', `compute "${compute}" is not connected to this node`);
    if (this.waiting.size >= WAITING_MAX)
      throw new DbError('NODE_BUSY', `more than ${WAITING_MAX} questions to computes at once`);
    const number = (this.last = (this.last % 0xffff_ffff) + 1);
    return new Promise((resolve, reject) => {
      const late = (): void => {
        this.waiting.delete(number);
        reject(new DbError('NET_TIMEOUT', `compute "${compute}" did not answer within ${timeoutMs} ms`));
      };
      const timer = setTimeout(late, Math.min(timeoutMs, TIMEOUT_MS_MAX));
      this.waiting.set(number, { via, resolve, reject, timer });
      via.send(m.Question, { number, method, path });
    });
  }

  /** Drops answers that are late or come over another connection. */
  answered({ number, status, body }: m.BodyOf<typeof m.AnswerQuestion>, via: unknown): void {
    const entry = this.waiting.get(number);
    if (!entry || entry.via !== via) return;
    clearTimeout(entry.timer);
    this.waiting.delete(number);
    entry.resolve({ status, body });
  }

  /** Fails the questions that wait on a closed connection. */
  disconnected(connection: Connection): void {
    for (const [name, via] of this.computes) if (via === connection) this.computes.delete(name);
    for (const [number, entry] of this.waiting) {
      if (entry.via !== connection) continue;
      clearTimeout(entry.timer);
      this.waiting.delete(number);
      entry.reject(new DbError('NET_CLOSED', 'the compute has disconnected'));
    }
  }
}
