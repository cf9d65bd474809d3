/** Copies the pages of a base backup into the stores of new nodes. */
import { BaseReader } from '../../archive/base/base-reader.js';
import { assertComplete } from '../../archive/base/completeness.js';
import type { BaseManifest } from '../../archive/base/page-index.js';
import type { Catalog } from '../../archive/catalog.js';
import { finish } from '../../engine/pages/rows/scan.js';
import { contentsInSteps } from '../../engine/pages/upkeep/base-contents.js';
import { PageRebuild, type RebuildStep } from '../../engine/pages/upkeep/rebuild.js';
import { shareOf, type Placement } from '../../engine/placement/placement.js';
import { isStriped, stripesOf, type Striping } from '../../engine/placement/striping.js';
import type { ImportProgress } from './import.js';
import type { OpenNode } from './new-nodes.js';

const PAGES_AT_ONCE = 128;

/** Returns the number of pages in the volume. Stripes that none of the nodes holds are not read. */
export async function copyPages(
  nodes: readonly OpenNode[],
  placement: Placement | undefined,
  { catalog, base }: { readonly catalog: Catalog; readonly base: BaseManifest },
  onProgress: (progress: ImportProgress) => void,
): Promise<number> {
  const opening = BaseReader.open(catalog.store, base);
  const [reader, rows] = await Promise.all([
    opening,
    opening.then((opened) => opened.rows()),
    assertComplete(catalog.store, catalog.volume, base),
  ]);
  const rebuilds = nodes.map(({ nodeId, store }) =>
    PageRebuild.begin(store, base.lsn, rows, base.control, null, placement && shareOf(placement, nodeId)),
  );
  const { parts } = finish(contentsInSteps(rows));
  const pagesTotal = parts.reduce((pages, { count }) => pages + count, 0);
  const holdersOf = (step: RebuildStep): PageRebuild[] =>
    rebuilds.filter(
      ({ store }) =>
        step.kind === 'slru' || store.holdings.holds(step.rel.relNumber, step.rel.fork, step.first),
    );
  let pagesDone = 0;
  function* heldSteps(): Generator<RebuildStep, void> {
    for (const step of stepsOf(parts, placement?.striping))
      if (holdersOf(step).length > 0) yield step;
      else pagesDone += step.count;
  }
  for await (const { step, images } of reader.allPages(heldSteps())) {
    for (const rebuild of holdersOf(step)) rebuild.put(step, images);
    pagesDone += step.count;
    onProgress({ pagesDone, pagesTotal });
  }
  for (const rebuild of rebuilds) rebuild.finish();
  return pagesTotal;
}

/** The steps of all stores, in the order that each expects its own. None crosses the border of a stripe. */
function* stepsOf(
  parts: readonly RebuildStep[],
  striping: Striping | undefined,
): Generator<RebuildStep, void> {
  for (const part of parts) {
    const isSplit = striping && part.kind === 'pages' && isStriped(part.rel.fork);
    const ranges = isSplit ? stripesOf(striping, part.rel.relNumber, part.first, part.count) : [part];
    for (const { first, count } of ranges)
      for (let done = 0; done < count; done += PAGES_AT_ONCE)
        yield { ...part, first: first + done, count: Math.min(PAGES_AT_ONCE, count - done) };
  }
}
