/**
 * GET /invitation/ID, the only request of a host without a certificate. The answer is sealed.
 *
 * Several nodes hold an invitation, so that a token outlives one of them, and each hands over its copy once. A node that
 * is asked first collects the others' copies, and answers only if it has got a majority, which no second request can.
 */
import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import https from 'node:https';
import { INVITATION_BYTES_MAX } from '../../net/messages.js';
import type { Holder, Invitations } from './invitations.js';

const INVITATION = /^\/invitation\/([0-9a-f]{1,64})$/;
/** Marks a node's request. Its answer is only a digest, so a host gains nothing by sending it. */
const COLLECTS = 'aurora-collects';
/** Less than a joining host waits. */
const COLLECT_MS = 3000;

export async function serveGuest(
  request: IncomingMessage,
  response: ServerResponse,
  invitations: Pick<Invitations, 'take' | 'holdersOf'>,
  nodeId: string,
): Promise<void> {
  const id = (request.method === 'GET' && INVITATION.exec(request.url ?? '')?.[1]) || '';
  const holders = invitations.holdersOf(id);
  let body = invitations.take(id);
  if (body && request.headers[COLLECTS]) body = digestOf(body);
  else if (body && !(await collectMajority(id, body, holders, nodeId))) body = null;
  if (body === null) response.writeHead(404, { 'content-type': 'text/plain' }).end('no such invitation\n');
  else response.writeHead(200, { 'content-type': 'application/octet-stream' }).end(body);
}

/** The first holder breaks a tie. */
function collectMajority(
  id: string,
  sealed: Buffer,
  holders: readonly Holder[],
  nodeId: string,
): Promise<boolean> {
  return new Promise((resolve) => {
    let votes = 0;
    const asked = holders.map(async (holder, i) => {
      const agrees = holder.id === nodeId || (await collect(holder, id))?.equals(digestOf(sealed));
      if (agrees) votes += i === 0 ? 1.25 : 1;
      if (2 * votes > holders.length) resolve(true);
    });
    void Promise.all(asked).then(() => resolve(false));
  });
}

/** Null: the node does not answer. It need not be verified, because only a holder knows the digest. */
function collect({ host, port }: Holder, id: string): Promise<Buffer | null> {
  return new Promise((resolve) => {
    const options = { host, port, path: `/invitation/${id}`, headers: { [COLLECTS]: '1' }, agent: false };
    const request = https.get({ ...options, rejectUnauthorized: false }, (response) => {
      let answer = Buffer.alloc(0);
      response.on('data', (chunk: Buffer) => {
        answer = Buffer.concat([answer, chunk]);
        if (answer.length > INVITATION_BYTES_MAX) request.destroy();
      });
      response.on('error', () => resolve(null)).on('end', () => resolve(answer));
    });
    const timer = setTimeout(() => request.destroy(), COLLECT_MS);
    request.on('error', () => resolve(null));
    request.on('close', () => {
      clearTimeout(timer);
      setImmediate(() => resolve(null));
    });
  });
}

function digestOf(sealed: Buffer): Buffer {
  return createHash('sha256').update(sealed).digest();
}
