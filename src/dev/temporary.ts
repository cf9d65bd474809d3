/** The copy of a database that `aurora dev --temporary` gives to one command. */
import { randomBytes } from 'node:crypto';
import { identityOf } from '../cluster/branches/registry/registry.js';
import { clusterLayout } from '../cluster/directory/layout.js';
import { lockSetUp } from '../cluster/directory/lock.js';
import { errorMessage } from '../base/errors.js';
import { lookUp, type Ready } from './database.js';
import { helperPrefix } from './names.js';
import { createCopy, deleteOwn } from './prepare.js';
import { clusterOf, prefixOf, type Say } from './project.js';

/**
 * An expired branch is deleted only while nobody holds its set-up lock. This process holds that for as long as it lives,
 * so the storage node deletes the copy after a kill, even if nobody runs `aurora dev` again.
 */
const EXPIRES_MS = 20_000;

export interface TemporaryCopy {
  readonly copy: Ready;
  /** Never rejects, so that the command's exit status stays. */
  readonly remove: () => Promise<void>;
}

/** The caller holds the project's lock. */
export async function temporaryCopy(original: Ready, say: Say): Promise<TemporaryCopy> {
  const { project, key, entry } = original;
  const name = helperPrefix(prefixOf(project), 'temporary', key) + randomBytes(4).toString('hex');
  let unlock: (() => void) | undefined;
  const options = {
    parent: entry.name,
    expiresAt: new Date(Date.now() + EXPIRES_MS),
    settings: { synchronous_commit: 'off' },
    allowedDestinations: entry.allowedDestinations,
    onDirectory: async (root: string) => void (unlock ??= await lockSetUp(clusterLayout(root))),
  };
  const { branch } = await createCopy(project, name, options, say);
  const remove = async (): Promise<void> => {
    await deleteOwn(project, name, say).catch((err: unknown) =>
      say(`warning: the temporary database is left to the next "aurora dev": ${errorMessage(err)}`),
    );
    unlock?.();
  };
  return { copy: { ...original, ...lookUp(clusterOf(project), identityOf(branch))! }, remove };
}
