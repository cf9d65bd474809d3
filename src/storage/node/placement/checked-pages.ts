/**
 * Fetches the pages of one step of a fill, and checks them. A wrong page that was copied would be on two nodes, and
 * the scrub would then "repair" the right one. So one holder sends the pages and another their checksums. If the two
 * differ, all holders are asked and the majority decides; without a majority nothing is stored. A holder that is the
 * only one is believed.
 */
import { DbError } from '../../../base/errors.js';
import { INVALID_LSN, type Lsn } from '../../../engine/lsn.js';
import type { BaseImage } from '../../../engine/pages/upkeep/base.js';
import type { FillStep } from '../../../engine/pages/upkeep/fill.js';
import { imageCrc, runText, type RunDigest, type ScrubRun } from '../../../engine/pages/upkeep/scrub.js';
import { isOutage, type FillSources, type Source } from './fill-sources.js';

export type Sources = Pick<FillSources, 'holdersOf' | 'isLost' | 'ask'>;

/** Is told of each page that a majority has contradicted. */
export type OnWrongPage = (page: string, nodeId: string) => void;

/** A holder's checksums, or why it gave none. */
type Opinion = { readonly holder: Source } & ({ readonly digest: RunDigest } | { readonly err: unknown });

const FETCH_MS = 20_000;
const ZEROS_CRC = imageCrc(Buffer.alloc(0));

/**
 * `known`: see GroupFill.known(). Throws FILL_NO_SOURCE, FILL_DISPUTED, and the holders' errors.
 */
export async function fetchChecked(
  sources: Sources,
  step: FillStep,
  known: readonly Lsn[],
  onWrong: OnWrongPage,
): Promise<BaseImage[]> {
  const holders = sources.holdersOf(step.group, step.lsn);
  const failures: unknown[] = [];
  for (const source of holders) {
    const others = holders.filter((other) => other !== source && !sources.isLost(other));
    // Most pages of a branch are shared, and need no check.
    const early = others[0] && !isShared(known) ? opinionOf(sources, others[0], step) : null;
    let images: BaseImage[];
    try {
      images = await fetchFrom(sources, source, step, known);
    } catch (err) {
      failures.push(err);
      continue;
    }
    const crcs = crcsOf(step, known, images);
    if (others.length === 0 || crcs.every((crc) => crc === null)) return images;
    const second = await (early ?? opinionOf(sources, others[0]!, step));
    if (crcs.every((crc, i) => crc === null || crc === crcIn(second, step, i))) return images;
    const rest = await Promise.all(others.slice(1).map((other) => opinionOf(sources, other, step)));
    const opinions = [second, ...rest];
    const outage = opinions.find((opinion) => 'err' in opinion && isOutage(opinion.err));
    if (outage && 'err' in outage && opinions.every((opinion) => 'err' in opinion)) throw outage.err;
    for (const [i, crc] of crcs.entries()) {
      const right = crc === null ? null : contradiction(step, i, crc, source, opinions);
      if (!right) continue;
      const blkno = step.first + i;
      onWrong(runText(runOf(step), blkno), source.id);
      const page = { ...step, first: blkno, count: 1 };
      const better = await fetchFrom(sources, right.holder, page, known.slice(i, i + 1));
      if ((crcsOf(page, known.slice(i, i + 1), better)[0] ?? right.crc) !== right.crc)
        throw disputed(step, blkno, [source, right.holder]);
      images = [...images.filter((image) => image.blkno !== blkno), ...better];
    }
    return images.sort((a, b) => a.blkno - b.blkno);
  }
  if (failures.length === 0)
    throw new DbError('FILL_NO_SOURCE', `no connected storage node holds group ${step.group}`);
  if (step.count === 1 || failures.length === 1 || failures.some(isOutage)) throw failures[0];
  // Each holder may have another page that it cannot read.
  const half = Math.floor(step.count / 2);
  const rest = { ...step, first: step.first + half, count: step.count - half };
  return [
    ...(await fetchChecked(sources, { ...step, count: half }, known.slice(0, half), onWrong)),
    ...(await fetchChecked(sources, rest, known.slice(half), onWrong)),
  ];
}

/** A holder of the majority's page if that is not the source's; null if it is. Throws FILL_DISPUTED. */
function contradiction(
  step: FillStep,
  i: number,
  crc: number,
  source: Source,
  opinions: readonly Opinion[],
): { holder: Source; crc: number } | null {
  const votes = [{ holder: source, crc }];
  for (const opinion of opinions) {
    const theirs = crcIn(opinion, step, i);
    if (theirs !== null) votes.push({ holder: opinion.holder, crc: theirs });
  }
  const winner = votes.find(
    (vote) => 2 * votes.filter((other) => other.crc === vote.crc).length > votes.length,
  );
  if (winner) return winner.crc === crc ? null : winner;
  throw disputed(
    step,
    step.first + i,
    votes.map(({ holder }) => holder),
  );
}

function disputed(step: FillStep, blkno: number, holders: readonly Source[]): DbError {
  const names = holders.map(({ id }) => id).join(', ');
  return new DbError(
    'FILL_DISPUTED',
    `group ${step.group} is not copied: ${runText(runOf(step), blkno)} differs on the nodes ${names}, and no version has a majority`,
    {
      hint: 'Start the other nodes that hold the group. If there are none, stop the node whose page is wrong until the group is copied.',
    },
  );
}

/** The checksum of each page as it would be stored; null for a page that is shared with the parent. */
function crcsOf(
  { first, count }: FillStep,
  known: readonly Lsn[],
  images: readonly BaseImage[],
): (number | null)[] {
  const sent = new Map(images.map(({ blkno, image }) => [blkno, image]));
  return Array.from({ length: count }, (_, i) => {
    const image = sent.get(first + i);
    if (image) return imageCrc(image);
    return (known[i] ?? INVALID_LSN) === INVALID_LSN ? ZEROS_CRC : null;
  });
}

function crcIn(opinion: Opinion, { first }: FillStep, i: number): number | null {
  if ('err' in opinion || opinion.digest.unreadable.has(first + i)) return null;
  return opinion.digest.crcs[i] ?? null;
}

function opinionOf(sources: Sources, holder: Source, step: FillStep): Promise<Opinion> {
  return sources
    .ask(holder, (client) => client.pageDigests(runOf(step), step.lsn, FETCH_MS))
    .then(
      (digest) => ({ holder, digest }),
      (err: unknown) => ({ holder, err }),
    );
}

function fetchFrom(
  sources: Sources,
  holder: Source,
  step: FillStep,
  known: readonly Lsn[],
): Promise<BaseImage[]> {
  const { spcOid, dbOid, relNumber, fork } = step.rel;
  const run = { spcOid, dbOid, relNumber, fork, blkno: step.first, count: step.count, lsn: step.lsn };
  return sources.ask(holder, (client) =>
    isShared(known) ? client.changedPages(run, known, FETCH_MS) : client.basePages(run, FETCH_MS),
  );
}

function isShared(known: readonly Lsn[]): boolean {
  return known.some((version) => version !== INVALID_LSN);
}

function runOf({ rel: { spcOid, dbOid, relNumber, fork }, first, count }: FillStep): ScrubRun {
  return { kind: 'pages', rel: { spcOid, dbOid, relNumber }, fork, first, count };
}
