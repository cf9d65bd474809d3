/** The messages between a storage node's main thread and its log thread. Each names its lane by a number. */
import type { LoanTerms } from '../../../../engine/log/loan.js';
import type { AppendHead, Standing } from '../../../../net/append-channel.js';

export type Order = { readonly lane: number } & (
  | {
      /** The thread takes over the socket `fd`, and closes it. `key`: see ChannelTicket. */
      readonly kind: 'serve';
      readonly fd: number;
      readonly key: Uint8Array;
      /** The time of a sync on a pretended disk (engine/lab/switches.ts); null: the real one. */
      readonly syncUs: number | null;
    }
  | { readonly kind: 'lend'; readonly terms: LoanTerms; readonly standing: Standing }
  | { readonly kind: 'close' }
);

export type Report = { readonly lane: number } & (
  | ({
      /** An append that the thread could not make. `failure`: the disk's error, if that is why. */
      readonly kind: 'append';
      readonly bytes: Uint8Array;
      readonly failure: string | null;
    } & AppendHead)
  | { readonly kind: 'written' }
  | { readonly kind: 'closed'; readonly failure: string | null }
);
