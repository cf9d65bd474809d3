/** A storage node's part in the document about the volume's members (engine/register). */
import type { Logger } from 'pino';
import { errorMessage } from '../../../base/errors.js';
import type { Acceptor } from '../../../engine/quorum/index.js';
import {
  RegisterAcceptor,
  refillOf,
  type Accept,
  type Prepare,
  type RegisterMemory,
  type RegisterState,
  type Standing,
} from '../../../engine/register/index.js';
import type { Peers } from './peers.js';

/**
 * Answers hosts that read or change the document. A node that lost its memory has no vote until its peers
 * have sent it the state that it must hold. Commits do not depend on the document.
 */
export class DocumentService {
  private readonly register: RegisterAcceptor;
  private refilling = false;

  constructor(
    private readonly acceptor: Acceptor,
    memory: RegisterMemory,
    private readonly peers: () => Peers,
    private readonly nodeId: string,
    private readonly onFatal: (err: unknown) => void,
    private readonly logger: Logger,
  ) {
    this.register = new RegisterAcceptor(memory, () => this.standing);
  }

  read(): RegisterState {
    this.wake(); // the reader may be about to need this node's vote
    return this.register.peek();
  }

  /** The text that this node accepted last; null: none. */
  get text(): string | null {
    return this.register.peek().accepted?.value.text ?? null;
  }

  prepare(request: Prepare): RegisterState {
    return this.register.prepare(request);
  }

  accept(request: Accept): RegisterState {
    const state = this.register.accept(request);
    if (state.granted)
      this.logger.info(
        { ...request.ballot, version: request.value.version },
        'document about the members accepted',
      );
    return state;
  }

  /** Called when the configuration has changed. */
  configured(): void {
    try {
      this.register.reconsider();
    } catch (err) {
      this.onFatal(err); // it would vote again without a record of what it has forgotten
      throw err;
    }
  }

  /** Called whenever there is an update from the peers. */
  wake(): void {
    const { amnesia, configuration } = this.standing;
    if (this.refilling || this.register.votes || amnesia || configuration === null) return;
    this.refilling = true;
    this.refill()
      .catch((err: unknown) => this.logger.error({ err }, `document about the members: ${errorMessage(err)}`))
      .finally(() => {
        this.refilling = false;
      });
  }

  private get standing(): Standing {
    const { amnesia, lives, membership } = this.acceptor.identity;
    const configuration = membership?.configuration ?? null;
    return {
      amnesia,
      life: lives?.own.life ?? 0,
      lives: Object.fromEntries(Object.entries(lives?.others ?? {}).map(([id, { life }]) => [id, life])),
      configuration,
      isVoter: configuration?.members.find(({ id }) => id === this.nodeId)?.voter ?? configuration === null,
    };
  }

  private async refill(): Promise<void> {
    const { nodeId, standing } = this;
    const states = new Map<string, RegisterState>();
    const asked = this.peers().connected.map(async ({ id, client }) => {
      // Register the disk generation before asking; acceptor.ts explains why.
      await client.register({ nodeId, life: standing.life, token: '' });
      states.set(id, await client.document());
    });
    for (const result of await Promise.allSettled(asked))
      if (result.status === 'rejected')
        this.logger.warn(
          { err: result.reason as unknown },
          `document about the members: ${errorMessage(result.reason)}`,
        );
    const record = refillOf(nodeId, this.standing, states);
    if (!record) return;
    this.register.refill(record);
    this.logger.info(
      { life: record.life, version: record.accepted?.value.version ?? 0 },
      'votes on the document about the members',
    );
  }
}
