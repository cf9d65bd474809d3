/**
 * The messages between a storage node's main thread and its log thread. Each identifies its append channel by
 * a number. See storage/volume/log/README.md.
 */
import type { PermitTerms } from '../../../../engine/log/permit.js';
import type { AppendHead, Standing } from '../../../../net/append-channel.js';

export type Order = { readonly channel: number } & (
  | {
      /** The thread takes over the socket `fd`, and closes it. `key`: see ChannelTicket. */
      readonly kind: 'serve';
      readonly fd: number;
      readonly key: Uint8Array;
      /** The duration of a sync on a simulated disk (engine/lab/switches.ts); null for the real disk. */
      readonly syncUs: number | null;
    }
  | { readonly kind: 'grant'; readonly terms: PermitTerms; readonly standing: Standing }
  | { readonly kind: 'close' }
);

export type Report = { readonly channel: number } & (
  | ({
      /** An append that the log thread could not write. `failure`: the disk error, if that was the reason. */
      readonly kind: 'append';
      readonly bytes: Uint8Array;
      readonly failure: string | null;
    } & AppendHead)
  | { readonly kind: 'written' }
  | { readonly kind: 'closed'; readonly failure: string | null }
);
