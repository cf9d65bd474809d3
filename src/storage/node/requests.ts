/**
 * The requests that concern the node as a whole: status, branches, invitations and the placement. Every volume's sessions
 * accept them.
 */
import { DbError } from '../../base/errors.js';
import { groupBlocksInSteps } from '../../engine/pages/upkeep/group-sizes.js';
import * as m from '../../net/messages.js';
import { announced } from '../branch-row.js';
import { ALL_ROLES, COMPUTES, PEERS, PEERS_AND_TOOLS, route, TOOLS, type Route } from '../volume/sessions.js';
import { takeSteps } from '../volume/take-steps.js';
import type { Volume } from '../volume/volume.js';
import type { HostPool } from './host-pool.js';
import type { Invitations } from './invitations.js';
import type { Inventory } from './placement/inventory.js';
import type { KnownPlacement } from './placement/known-placement.js';
import type { Branches } from './volumes/branches.js';
import { ancestorsOf } from './volumes/ancestors.js';
import type { Volumes } from './volumes/volumes.js';

export interface NodeParts {
  readonly volumes: Volumes;
  readonly branches: Branches;
  readonly invitations: Invitations;
  readonly placement: KnownPlacement;
  readonly inventory: Inventory;
}

/** `volume`: the volume of the connection. */
export function nodeRoutes(
  volume: Volume,
  { volumes, branches, invitations, placement, inventory }: NodeParts,
): Route[] {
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
      reply.send(m.BranchesOf, { branches: inventory.describe(await branches.list()) }),
    ),
    route(m.GetBranchUpdate, PEERS, (_, reply) =>
      reply.send(m.BranchUpdate, { branches: announced(branches.rows, Date.now()) }),
    ),
    route(m.OpenBranch, PEERS_AND_TOOLS, async ({ volumeId }, reply) => {
      await volumes.open(volumeId);
      reply.send(m.Done, {});
    }),
    route(m.GetAncestors, COMPUTES, async ({ lsn, farthestId }, reply) => {
      await volume.pageService.waitApplied(lsn);
      reply.send(m.Ancestors, { ancestors: await ancestorsOf(volume, farthestId, branches.rows, volumes) });
    }),
    route(m.GetPlacement, ALL_ROLES, (_, reply) =>
      reply.send(m.PlacementOf, { placement: placement.current }),
    ),
    route(m.AnnouncePlacement, PEERS_AND_TOOLS, (body, reply) =>
      reply.send(m.PlacementOf, { placement: placement.adopt(body.placement) }),
    ),
    route(m.GetHoldings, ALL_ROLES, async ({ volumeId, groups }, reply) => {
      const answer = await inventory.answer(reply.clientId, volumeId, groups);
      reply.send(m.Holdings, { ...answer, held: [...answer.held] });
    }),
    route(m.GetGroupSizes, PEERS_AND_TOOLS, async (_, reply) => {
      if (volume.pages.appliedLsn === 0) throw new DbError('NODE_NO_PAGES', 'this node has no pages yet');
      const striping = placement.current?.striping;
      const sizes = striping ? await takeSteps(groupBlocksInSteps(volume.pages, striping)) : [];
      reply.send(m.GroupSizes, { groups: sizes.map((blocks) => ({ blocks })) });
    }),
  ];
}

/** The names of pages in the host's pool, and where that is. */
export function poolRoute(pool: HostPool, isServed: boolean, volume: Volume): Route {
  return route(m.NamePages, COMPUTES, (body, reply) => {
    pool.doubt();
    const region = volume.pageService.namePages(body);
    reply.send(m.PageNames, region ? { ...region, path: pool.path, isServed } : NO_POOL);
  });
}

const NO_POOL: m.BodyOf<typeof m.PageNames> = {
  path: '',
  poolId: Buffer.alloc(0),
  sets: 0,
  isPooled: false,
  blocks: 0,
  pooled: 0,
  inherited: 0,
  names: Buffer.alloc(0),
  isServed: false,
};
