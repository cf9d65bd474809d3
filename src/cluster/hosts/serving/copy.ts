/** Remembers that the directory is a copy, which may be an older one, until the host has been allowed to start. */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { removeFile } from '../../../base/absent-files.js';
import { Cluster } from '../../records/cluster.js';
import { ASK_TIMEOUT_MS, withNodes } from '../../connections/node-clients.js';
import { storagePid } from '../../directory/running.js';
import { DEFAULT_FAILOVER_TIMES, isHeard, primaryOf } from '../../../engine/computes/policy.js';
import { replaceFileNow } from '../../../base/replace-file.js';
import { ownDirectory } from './progress.js';

const markOf = (root: string): string => path.join(ownDirectory(root), 'copied');

/** Call this before the directory is adapted to its place, which removes the evidence. */
export function markIfCopied(root: string): void {
  if (Cluster.use(root, ({ manifest }) => manifest.standing) !== 'here') replaceFileNow(markOf(root), '');
}

export function isMarkedCopy(root: string): boolean {
  return existsSync(markOf(root));
}

export function forgetCopy(root: string): void {
  removeFile(markOf(root));
}

/** Returns the voters of other hosts that do not answer; null if a primary runs, or a person has started this host. */
export function absentVoters(root: string): Promise<string[] | null> {
  return Cluster.use(root, async ({ layout, manifest }) => {
    const { storageNodes, membership } = manifest.stored;
    if (storageNodes.some(({ id, dir }) => dir !== '' && storagePid(layout, id) !== null)) return null;
    const answers = await withNodes(root, 'serve', (nodes) =>
      nodes.askAllSettled(
        (client) => client.computes(ASK_TIMEOUT_MS),
        ({ id, dir }) => dir === '' && membership.members.some((member) => member.id === id && member.voter),
      ),
    );
    const primary = primaryOf(answers.flatMap(({ value }) => value?.computes ?? []));
    if (answers.length === 0 || (primary?.state === 'running' && isHeard(primary, DEFAULT_FAILOVER_TIMES)))
      return null;
    return answers.filter(({ value }) => value === null).map(({ address }) => address);
  });
}
