/**
 * The requests that concern the node as a whole: status, branches and invitations. Every volume's sessions
 * accept them.
 */
import { DbError } from '../../engine/errors.js';
import * as m from '../../net/messages.js';
import { announced } from '../branch-row.js';
import { ALL_ROLES, PEERS, PEERS_AND_TOOLS, route, TOOLS, type Route } from '../volume/sessions.js';
import type { Volume } from '../volume/volume.js';
import type { Invitations } from './invitations.js';
import type { Branches } from './volumes/branches.js';
import type { Volumes } from './volumes/volumes.js';

export interface NodeParts {
  readonly volumes: Volumes;
  readonly branches: Branches;
  readonly invitations: Invitations;
}

/** `volume`: the volume of the connection. */
export function nodeRoutes(volume: Volume, { volumes, branches, invitations }: NodeParts): Route[] {
  return [
    route(m.GetStatus, ALL_ROLES, (_, reply) => reply.send(m.Status, { status: volume.status() })),
    route(m.OfferInvitation, TOOLS, ({ id, ttlMs, sealed }, reply) => {
      invitations.offer(id, ttlMs, sealed);
      reply.send(m.Done, {});
    }),
    route(m.MakeBranch, TOOLS, async ({ volumeId, lsn: at, configuration, timeoutMs }, reply) => {
      if (configuration?.generation !== 1)
        throw new DbError('USAGE_BRANCH', 'a branch begins with a configuration of generation 1');
      await branches.make(volume.id, { volumeId, at, configuration }, timeoutMs);
      reply.send(m.Done, {});
    }),
    route(m.DropBranch, TOOLS, async ({ volumeId }, reply) => {
      await branches.drop(volumeId);
      reply.send(m.Done, {});
    }),
    route(m.GetBranches, PEERS_AND_TOOLS, async (_, reply) =>
      reply.send(m.BranchesOf, { branches: await branches.list() }),
    ),
    route(m.GetBranchUpdate, PEERS, (_, reply) =>
      reply.send(m.BranchUpdate, { branches: announced(branches.rows, Date.now()) }),
    ),
    route(m.OpenBranch, PEERS_AND_TOOLS, async ({ volumeId }, reply) => {
      await volumes.open(volumeId);
      reply.send(m.Done, {});
    }),
  ];
}
