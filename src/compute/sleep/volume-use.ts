/** The use of a volume outside of its primary's PostgreSQL: by replicas, exports and backups. */
import { isHeard } from '../../engine/computes/policy.js';
import type { KnownCompute } from '../../engine/computes/types.js';
import { errorMessage } from '../../base/errors.js';
import { loadSecret } from '../../net/security/secret.js';
import { StorageClient } from '../../net/storage-client.js';
import { TlsCredentials } from '../../net/security/tls.js';
import { askVoters, votersFirst } from '../nodes/voters.js';
import type { Activity } from '../control/status.js';
import type { RunContext } from '../run/context.js';

const ANSWER_MS = 5000;

/** Asks the replicas that are awake. A replica that cannot tell keeps its primary awake. */
export function replicasActivity(context: RunContext, known: readonly KnownCompute[]): Promise<Activity[]> {
  const { name: own, failover } = context.config;
  const awake = known.filter((c) => c.name !== own && c.state !== 'asleep' && isHeard(c, failover));
  const asked = awake.map(async ({ name }): Promise<Activity> => {
    const { holder, mark } = await ask(context, name).catch((err: unknown) => ({
      holder: errorMessage(err),
      mark: '',
    }));
    return { holder: holder && `replica "${name}": ${holder}`, mark: `${name} ${mark}` };
  });
  return Promise.all(asked);
}

/** Storage nodes relay requests for tools only, so this one goes over a connection of its own. */
async function ask({ config, links }: RunContext, compute: string): Promise<Activity> {
  const { volumeId, secretFile, name } = config;
  const tls = config.tls && TlsCredentials.load(config.tls);
  const access = { secret: loadSecret(secretFile), tls, volumeId, role: 'tool', clientId: name } as const;
  let holder = 'no storage node is connected';
  for (const { endpoint } of votersFirst(links)) {
    let client: StorageClient | undefined;
    try {
      client = await StorageClient.connect(endpoint, { ...access, connectTimeoutMs: ANSWER_MS });
      const question = { compute, method: 'GET', path: '/activity', timeoutMs: ANSWER_MS };
      const { status, body } = await client.askCompute(question);
      const answer = JSON.parse(body) as Activity & { error: { message: string } };
      return status === 200 ? answer : { holder: answer.error.message, mark: '' };
    } catch (err) {
      holder = errorMessage(err); // it may be connected to the next node
    } finally {
      client?.close();
    }
  }
  return { holder, mark: '' };
}

/**
 * Describes an export or base backup in progress, which shows in its lease on history; null if there is none.
 */
export async function copyUnderWay({ links }: Pick<RunContext, 'links'>): Promise<string | null> {
  const statuses = await askVoters(links, (client) => client.status(ANSWER_MS));
  const names = statuses.flatMap(({ vacuum }) => vacuum.leases.map(({ name }) => name));
  if (names.some((name) => name.startsWith('export '))) return 'an export is under way';
  // The second is on the other nodes of a spread cluster, whose backups a page node may write.
  const isOfBackup = (name: string): boolean => name === 'backup' || name.startsWith('base backup by node ');
  return names.some(isOfBackup) ? 'a base backup is under way' : null;
}
