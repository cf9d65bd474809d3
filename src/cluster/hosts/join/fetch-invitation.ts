/**
 * The first request of a new host. It has no certificate yet; instead, only the token's key can decrypt the
 * answer.
 */
import https from 'node:https';
import type { TLSSocket } from 'node:tls';
import { DbError, errorMessage } from '../../../base/errors.js';
import { INVITATION_BYTES_MAX } from '../../../net/messages.js';
import { addressText } from '../../../net/routes.js';
import type { Endpoint } from '../../../net/storage-client.js';
import { clockDifference, CLOCKS_AGREE_MS } from '../../status/clocks.js';
import type { Token } from './token.js';

const ASK_MS = 5000;

export interface Fetched {
  readonly sealed: Buffer;
  /** The local address of the connection, which is probably where other hosts can reach this one. */
  readonly localAddress: string;
  /** The time by which this host's clock is ahead of the node's; negative when it is behind. */
  readonly aheadMs: number;
  /** The node's certificate is within its dates by this host's clock. */
  readonly isInDate: boolean;
}

/**
 * Tries the nodes in turn. Throws USAGE_TOKEN if none of those that answer has the invitation, and
 * NET_CONNECT.
 */
export async function fetchInvitation({ id, nodes }: Token): Promise<Fetched> {
  const problems: string[] = [];
  let isKnown = true;
  for (const node of nodes) {
    try {
      const found = await ask(node, id);
      if (found) return found;
      isKnown = false;
    } catch (err) {
      problems.push(`${addressText(node)}: ${errorMessage(err)}`);
    }
  }
  if (isKnown)
    throw new DbError('NET_CONNECT', `no storage node of the token can be reached (${problems.join('; ')})`, {
      reaction: 'usage',
      hint: 'Their ports must be open to this host.',
    });
  throw new DbError('USAGE_TOKEN', 'the token has expired, or was used already', {
    hint: 'Make another one on a host of the cluster: aurora token create',
  });
}

/**
 * Returns a warning if the clocks differ, else null. Throws CLUSTER_CLOCK if they differ so much that
 * certificates would be rejected.
 */
export function clockWarning({ aheadMs, isInDate }: Pick<Fetched, 'aheadMs' | 'isInDate'>): string | null {
  if (Math.abs(aheadMs) <= CLOCKS_AGREE_MS) return null;
  const difference = clockDifference(aheadMs);
  if (isInDate)
    return `this host's clock is ${difference} the cluster's; set the clocks, because commits carry their time`;
  throw new DbError(
    'CLUSTER_CLOCK',
    `this host's clock is ${difference} the cluster's, whose certificates are not valid at that time`,
    { hint: 'Set the clocks, then join with a new token: aurora token create' },
  );
}

/** Null: the node has no such invitation. */
function ask({ host, port }: Endpoint, id: string): Promise<Fetched | null> {
  return new Promise((resolve, reject) => {
    // The server cannot be verified yet, and need not be: its answer is sealed with the token's key.
    const options = {
      host,
      port,
      path: `/invitation/${id}`,
      rejectUnauthorized: false,
      timeout: ASK_MS,
      agent: false,
    };
    const request = https.get(options, (response) => {
      const socket = response.socket as TLSSocket;
      const localAddress = socket.localAddress ?? '';
      const now = Date.now();
      const aheadMs = response.headers.date ? now - Date.parse(response.headers.date) : 0;
      const { valid_from: from, valid_to: to } = socket.getPeerCertificate();
      const isInDate = Date.parse(from) <= now && now <= Date.parse(to);
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on('data', (chunk: Buffer) => {
        bytes += chunk.length;
        if (bytes > INVITATION_BYTES_MAX) request.destroy(new Error('its answer is too long'));
        else chunks.push(chunk);
      });
      response.on('error', reject);
      response.on('end', () => {
        const { statusCode } = response;
        // 403: a node without any invitation refuses clients that have no certificate.
        if (statusCode === 404 || statusCode === 403) resolve(null);
        else if (statusCode === 200)
          resolve({ sealed: Buffer.concat(chunks), localAddress, aheadMs, isInDate });
        else reject(new Error(`HTTP status ${statusCode}`));
      });
    });
    request.on('timeout', () => request.destroy(new Error(`no answer within ${ASK_MS} ms`)));
    request.on('error', reject);
  });
}
