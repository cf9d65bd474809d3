/**
 * `aurora token create`: leaves an invitation with the storage nodes, and returns the token that opens it.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError } from '../../../base/errors.js';
import { readRoster } from '../../../compute/failover/roster.js';
import { HOLDERS_SUFFIX, holdersText } from '../../../storage/node/invitations.js';
import { announceBranches } from '../../branches/registry/hosts.js';
import { Cluster } from '../../records/cluster.js';
import { shellWord } from '../../../base/shell-word.js';
import { syncMembers } from '../../status/sync-members.js';
import { ASK_TIMEOUT_MS, withNodes } from '../../connections/node-clients.js';
import { pendingRestore } from './restore-share.js';
import { HOST_PARTS, newToken, seal, tokenText, type HostPart, type Invitation } from './token.js';

const AUTHORITY_FILES = ['ca.crt', 'ca.key'];

const DEFAULT_TTL_MS = 3_600_000;

export interface TokenOptions {
  /** What the new host will run. Default: a storage node and a compute. */
  readonly parts?: readonly HostPart[];
  /** The name of its compute. Default: derived from its address. */
  readonly name?: string | null;
  /** How long the token is valid. Default: one hour. */
  readonly ttlMs?: number;
}

interface InviteOptions extends TokenOptions {
  readonly root: string;
  /** HOST:PORT. The new compute gets the name of the one that the cluster had there, if any. */
  readonly formerAt?: string;
}

/** Throws CLUSTER_NO_NETWORK, CLUSTER_NO_CA, INSPECT_NO_NODE. */
export async function createToken(options: InviteOptions): Promise<string> {
  const { root, ttlMs = DEFAULT_TTL_MS } = options;
  const invitation = await makeInvitation(options);
  const { volumeId } = invitation.volume;
  const token = newToken();
  const sealed = seal(token, invitation);
  return withNodes(root, { clientId: 'token', volumeId }, async (nodes) => {
    const answers = await nodes.ask(async (client) => {
      await client.status(ASK_TIMEOUT_MS);
      return client.endpoint;
    });
    const holders = answers.flatMap(({ id, value }) =>
      value ? { id, host: value.host, port: value.port } : [],
    );
    const offers = [
      { id: token.id + HOLDERS_SUFFIX, ttlMs, sealed: holdersText(holders) },
      { id: token.id, ttlMs, sealed },
    ];
    const offered = await nodes.askAllSettled(
      async (client) => {
        for (const offer of offers) await client.offerInvitation(offer, ASK_TIMEOUT_MS);
        return true;
      },
      (node) => holders.some(({ id }) => id === node.id),
    );
    // The token will need a majority of its holders.
    const failed = offered.filter(({ value }) => value === null);
    if (2 * failed.length >= holders.length) throw failed[0]!.cause;
    return tokenText({ ...token, nodes: holders });
  });
}

/** Collects what a new host needs, with the members as the nodes know them. Throws CLUSTER_NO_NETWORK, CLUSTER_NO_CA, RESTORE_TOO_FEW. */
export function makeInvitation({
  root,
  parts = HOST_PARTS,
  name = null,
  formerAt,
}: InviteOptions): Promise<Invitation> {
  return Cluster.use(root, async ({ layout, manifest }) => {
    const record = manifest.stored;
    const volume = manifest.describe(record);
    if (!volume.network)
      throw new DbError('CLUSTER_NO_NETWORK', `cluster "${layout.root}" listens on this host alone`, {
        hint: `Give it an address that other hosts reach: aurora stop -D ${shellWord(layout.root)}, then: aurora start -D ${shellWord(layout.root)} --listen ADDRESS`,
      });
    if (volume.tls?.kind !== 'own')
      throw new DbError('CLUSTER_NO_CA', 'the cluster has no certificate authority of its own', {
        hint: 'Start a storage node on the other host with its certificate: aurora storage start --join',
      });
    const { volumeId, systemId, superuser, createdAt, redoVerify, leaveOut, postgresMajor } = volume;
    const former = readRoster(volume.socketDir).find(({ host, port }) => `${host}:${port}` === formerAt);
    const authority: Record<string, string> = {};
    for (const file of AUTHORITY_FILES)
      authority[file] = await fs.readFile(path.join(layout.tls, file), 'utf8').catch((cause: unknown) => {
        throw new DbError('CLUSTER_NO_CA', `the authority's ${file} is not in ${layout.tls}`, {
          hint: 'Make the token where ca.key is kept.',
          cause,
        });
      });
    await announceBranches(layout.root);
    return withNodes(root, { clientId: 'token', volumeId }, async (nodes) => {
      await syncMembers({ layout, manifest }, nodes);
      const { configuration, membership, isSpread } = record;
      return {
        parts,
        name: name ?? former?.name ?? null,
        mainMajor: manifest.volume.postgresMajor,
        volume: {
          volumeId,
          systemId,
          superuser,
          createdAt,
          postgresMajor,
          historyMs: manifest.cluster.historyMs,
          ...(redoVerify && { redoVerify }),
          ...(leaveOut && { leaveOut }),
          ...(isSpread && { isSpread }),
        },
        configuration,
        settled: membership.settled,
        retired: membership.retired,
        secret: await fs.readFile(layout.secret, 'utf8'),
        authority,
        restore: isSpread ? await pendingRestore(nodes) : undefined,
      };
    });
  });
}
