/** The copy of a database that `aurora dev --temporary` gives to one command. */
import type { CreatedBranch } from '../cluster/branches/create/create.js';
import { inheritUnlogged } from '../cluster/branches/create/inherit-unlogged.js';
import { renameBranch, setExpiration } from '../cluster/branches/delete/delete.js';
import { defaultServer } from '../cluster/default-server.js';
import { clusterLayout } from '../cluster/directory/layout.js';
import { lockSetUp } from '../cluster/directory/lock.js';
import { localTime } from '../cluster/point-in-time/start.js';
import { errorMessage } from '../base/errors.js';
import { shellWord } from '../base/shell-word.js';
import { applyChoices } from './apply.js';
import { describe, lastApplied, lookUp, type Ready } from './database.js';
import { makeEmpty } from './empty.js';
import { KEPT_SUFFIX } from './names.js';
import { createCopy, deleteOwn } from './prepare.js';
import { clusterOf } from './project.js';
import { States } from './states.js';
import { namedState, temporaryOf, type Work } from './undo.js';
import { TIMEOUT_MS, tryToCarry } from './unlogged.js';

/**
 * An expired branch is deleted only while nobody holds its set-up lock. This process holds that for as long as it lives,
 * so the storage node deletes the copy after a kill, even if nobody runs `aurora dev` again.
 */
const EXPIRES_MS = 20_000;
const KEPT_MS = 24 * 3_600_000;

export interface TemporaryOptions {
  readonly isEmpty?: boolean | undefined;
  /** The name of the state that it is a copy of. Default: the present. */
  readonly state?: string | undefined;
  readonly keepsFailed?: boolean | undefined;
}

export interface TemporaryCopy {
  readonly copy: Ready;
  /** Never rejects, so that the command's exit status stays. */
  readonly remove: (hasFailed: boolean) => Promise<void>;
}

/** The caller has the database's turn. Throws DEV_UNKNOWN. */
export async function temporaryCopy(
  work: Omit<Work, 'states'>,
  wanted: TemporaryOptions,
): Promise<TemporaryCopy> {
  const { ready, checkout, choices, say } = work;
  const { project, key, entry, directory } = ready;
  const root = clusterOf(project);
  const state =
    wanted.state === undefined
      ? { branch: entry, lsn: null }
      : await States.use(project, ready, (states) => namedState({ ...work, states }, wanted.state!));
  const [name, parent] = temporaryOf(ready, state);
  let unlock: (() => void) | undefined;
  let hasOwnRows = false;
  const options = {
    parent,
    expiresAt: new Date(Date.now() + EXPIRES_MS),
    settings: { synchronous_commit: 'off' },
    allowedDestinations: choices.allow ?? entry.allowedDestinations,
    onDirectory: async (root: string) => void (unlock ??= await lockSetUp(clusterLayout(root))),
    onCreated: async (made: CreatedBranch) => {
      hasOwnRows =
        wanted.state !== undefined && state.lsn === null && (await inheritUnlogged(made, TIMEOUT_MS));
    },
  };
  const made = await createCopy(project, name, options, say);
  const copy = { ...ready, ...lookUp(root, made.branch.identity ?? made.branch.volumeId)! };
  const { url, connection, isAttached } = await describe(copy, checkout);
  if (wanted.isEmpty) await makeEmpty(defaultServer(copy.directory)!, connection, isAttached);
  else if (!hasOwnRows) await tryToCarry(directory, made, say);
  if ((wanted.isEmpty || wanted.state !== undefined) && (choices.databases || lastApplied(project, key)))
    await applyChoices(project, copy, choices, say);
  const keep = async (): Promise<void> => {
    const expiresAt = new Date(Date.now() + KEPT_MS);
    await setExpiration(root, name, expiresAt);
    await renameBranch(root, name, name + KEPT_SUFFIX);
    const until = localTime(expiresAt.toISOString().replace(/\.\d+/, ''));
    say(`the command has failed, so its database is kept until ${until}, or until "aurora dev prune"`);
    say(
      `after a stop or a reboot, start it with: aurora dev -- aurora start -D ${shellWord(copy.directory)}`,
    );
    say(`connect to it with: aurora psql ${shellWord(url)}`);
  };
  const remove = async (hasFailed: boolean): Promise<void> => {
    await (hasFailed && wanted.keepsFailed ? keep() : deleteOwn(project, name, say)).catch((err: unknown) =>
      say(`warning: the next "aurora dev" deletes the temporary database: ${errorMessage(err)}`),
    );
    unlock?.();
  };
  return { copy, remove };
}
