/**
 * A volume's mode: whether a primary writes its WAL, or a follower copies another server's. One record of our own
 * would make the two WALs differ for good, so each mode admits only its own kind of writer.
 *
 * The mode is part of the epoch history. The entry of a promotion's or demotion's epoch says which mode begins, and
 * later epochs inherit it. A change is therefore committed with the start of its epoch, and is stored, relayed, rebuilt
 * and truncated by the same rules as the WAL (rule 10 of README.md in this directory).
 */
import { DbError } from '../../base/errors.js';
import { INVALID_LSN, type Lsn } from '../lsn.js';
import { historyUpTo, lastLogEpoch } from './history.js';
import type { EpochEntry, EpochHistory, VolumeMode, WriterKind } from './types.js';

/** The mode in which each kind of writer may begin an epoch, or which it begins. */
const MODE_OF_KIND: Readonly<Record<WriterKind, VolumeMode | null>> = {
  primary: 'primary',
  follower: 'following',
  promotion: 'primary',
  demotion: 'following',
  'stand-in': null,
};

function isChange(kind: WriterKind): boolean {
  return kind === 'promotion' || kind === 'demotion';
}

export function modeOf(history: EpochHistory): VolumeMode {
  return history.findLast(({ begins }) => begins)?.begins ?? 'primary';
}

/** The LSN at which the present mode began. */
export function modeSince(history: EpochHistory): Lsn {
  return (history.findLast(({ begins }) => begins) ?? history[0])?.startLsn ?? INVALID_LSN;
}

/** Whether the volume follows a server or ever has. */
export function hasModes(history: EpochHistory): boolean {
  return history.some(({ begins }) => begins);
}

/** The mode that an election among these nodes would find. A read quorum has every committed change. */
export function newestMode(nodes: readonly { history: EpochHistory; scl: Lsn }[]): VolumeMode {
  let newest: EpochHistory = [];
  for (const { history, scl } of nodes)
    if (lastLogEpoch(history, scl) > (newest.at(-1)?.epoch ?? -1)) newest = historyUpTo(history, scl);
  return modeOf(newest);
}

/** The field with which a writer's entry changes the mode of the history `before` it; otherwise empty. */
export function beginsField(kind: WriterKind, before: EpochHistory): Pick<EpochEntry, 'begins'> {
  const mode = MODE_OF_KIND[kind]!;
  return isChange(kind) && mode !== modeOf(before) ? { begins: mode } : {};
}

/** Throws VOLUME_FOLLOWING or VOLUME_NOT_FOLLOWING unless a volume in `mode` admits this kind of writer. */
export function assertAdmits(mode: VolumeMode, kind: WriterKind): void {
  if (isChange(kind) || (MODE_OF_KIND[kind] ?? mode) === mode) return;
  if (mode === 'following')
    throw new DbError(
      'VOLUME_FOLLOWING',
      "the volume follows another server, and holds only that server's WAL",
      {
        reaction: 'usage',
        hint: 'Write in a branch ("aurora branch create"), or end following with "aurora follow promote".',
      },
    );
  throw new DbError(
    'VOLUME_NOT_FOLLOWING',
    'the volume does not follow another server: it has a primary of its own',
    {
      reaction: 'usage',
      hint: 'It may have been promoted meanwhile. Check with: aurora follow status',
    },
  );
}

/**
 * A node's check of the history that a writer sends. `own` is the node's. Throws as assertAdmits(), and
 * QUORUM_BAD_HISTORY if the writer has changed a mode that it may not change. `kind` is null for a history that a peer
 * has already checked.
 */
export function checkModes(own: EpochHistory, history: EpochHistory, kind: WriterKind | null): void {
  const altered = history.find(({ epoch, begins }, i) => own[i]?.epoch === epoch && own[i].begins !== begins);
  const last = history.at(-1)!;
  const wrong =
    altered ?? (kind && last.begins !== beginsField(kind, history.slice(0, -1)).begins ? last : null);
  if (wrong)
    throw new DbError(
      'QUORUM_BAD_HISTORY',
      `epoch ${last.epoch} sent a wrong mode for epoch ${wrong.epoch}`,
      {
        reaction: 'bug',
      },
    );
  if (kind) assertAdmits(modeOf(history), kind);
}
