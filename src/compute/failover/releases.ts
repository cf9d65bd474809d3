/**
 * The last known release of each member, in a small file beside the sockets. Computes keep it, so that `aurora status`
 * can name the release of a member that does not answer.
 */
import path from 'node:path';
import { readJsonNow } from '../../base/absent-files.js';
import { errorMessage } from '../../base/errors.js';
import { ownRelease } from '../../base/package-root.js';
import { replaceFileNow } from '../../base/replace-file.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { RunContext } from '../run/context.js';

/** Keys are `node:ID` and `compute:NAME`. */
export type KnownReleases = Readonly<Record<string, string>>;

const RELEASE = ownRelease();

const releasesFile = (socketDir: string): string => path.join(socketDir, 'releases.json');

/** Empty when there is no file, or a crash has left it incomplete. */
export function readReleases(socketDir: string): KnownReleases {
  return readJsonNow<KnownReleases>(releasesFile(socketDir)) ?? {};
}

/** Tells a node this compute's release, and stores those that it answers with. Never rejects. */
export async function exchangeReleases(
  { config: { socketDir }, log }: Pick<RunContext, 'config' | 'log'>,
  node: StorageClient,
): Promise<void> {
  try {
    const { release, computes } = await node.exchangeReleases(RELEASE);
    const before = readReleases(socketDir);
    const after = { ...before, [`node:${node.nodeId}`]: release };
    for (const compute of computes) after[`compute:${compute.name}`] = compute.release;
    if (Object.keys(after).every((member) => after[member] === before[member])) return;
    replaceFileNow(releasesFile(socketDir), JSON.stringify(after), { isDurable: false, isShared: true });
  } catch (err) {
    log.debug({ node: node.nodeId, err: errorMessage(err) }, "could not note the members' releases");
  }
}
