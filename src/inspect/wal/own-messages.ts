/** Describes the logical messages that computes write, whose payloads would be screenfuls of hex. */
import { BLOCKS_MESSAGE_PREFIX, entriesOf, type BlockEntry } from '../../engine/pages/effects/blocks.js';
import { FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { forkName } from '../../engine/wal/relation-path.js';
import { Rmgr, type WalRecord } from '../../engine/wal/types.js';

const PREFIX_AT = 24;
/** A message can have blocks of 64 relations. */
const FORKS_SHOWN = 3;

const CONTENTS: ReadonlyMap<string, (payload: Buffer) => string | null> = new Map([
  [FILE_MESSAGE_PREFIX, fileText],
  [BLOCKS_MESSAGE_PREFIX, blocksText],
]);

/** Null for any other record. Any SQL user can write a message with our prefixes, so that includes one of another form. */
export function ownMessageText({ rmid, mainData }: WalRecord): string | null {
  const prefixEnd = rmid === Rmgr.LogicalMessage ? mainData.indexOf(0, PREFIX_AT) : -1;
  if (prefixEnd < 0) return null;
  const prefix = mainData.toString('latin1', PREFIX_AT, prefixEnd);
  const content = CONTENTS.get(prefix)?.(mainData.subarray(prefixEnd + 1));
  if (!content) return null;
  return `${mainData[4] ? 'transactional' : 'non-transactional'}, prefix "${prefix}"; ${content}`;
}

function fileText(payload: Buffer): string | null {
  const headerEnd = payload.subarray(0, 4096).indexOf(0x0a);
  const name = /^\{"name":("[^"\\]+")/.exec(payload.toString('latin1', 0, Math.max(0, headerEnd)))?.[1];
  return name === undefined ? null : `file ${name} (${payload.length - headerEnd - 1} bytes)`;
}

function blocksText(payload: Buffer): string | null {
  const entries = entriesOf(payload);
  if (typeof entries === 'string' || entries.length === 0) return null;
  const forks = [...Map.groupBy(entries, forkText)];
  const shown = forks.slice(0, FORKS_SHOWN).map(([fork, own]) => {
    const pages = own.filter(({ isLength }) => !isLength).length;
    const length = own.find(({ isLength }) => isLength);
    return `${fork}${pages > 0 ? ` pages ${pages}` : ''}${length ? ` length ${length.blkno}` : ''}`;
  });
  if (forks.length > FORKS_SHOWN) shown.push(`and ${forks.length - FORKS_SHOWN} more`);
  return `${shown.join(', ')} (${payload.length} bytes)`;
}

function forkText({ rel, fork }: BlockEntry): string {
  return `rel ${rel.spcOid}/${rel.dbOid}/${rel.relNumber} fork ${forkName(fork)}`;
}
