/** Brings parts of a base backup into one page store: each once, and a bounded number at a time. */
import { setImmediate as turn } from 'node:timers/promises';
import type { BaseParts } from '../../archive/base/base-parts.js';
import { DbError } from '../../base/errors.js';
import type { BackupPart, Fetcher } from '../../engine/pages/rows/unfetched.js';
import type { PageStore } from '../../engine/pages/store.js';
import type { PageKey } from '../../engine/pages/types.js';
import {
  isReadable,
  putLatePages,
  wantedBlocks,
  type AskBranch,
} from '../../engine/pages/upkeep/late-pages.js';

/** Each takes up to 12 MB while it is unpacked. */
const PARTS_AT_ONCE = 12;
/** Parts that no reader waits for begin only while fewer than this are in progress. */
const GUESSES_BELOW = 6;
/** Misses in one fork that move forward by at most so many blocks, this often in a row, are taken for a scan. */
const SCAN_GAP_BLOCKS = 4096;
const SCAN_MISSES = 3;
/** About four packs. */
const SCAN_AHEAD_BLOCKS = 2048;
/** About two milliseconds. */
const PAGES_PER_WRITE = 64;
const FORKS_PER_TURN = 32;

/** Its methods throw the errors of VolumeStore and of the page store. */
export class PageFetcher implements Fetcher {
  private readonly running = new Map<string, Promise<void>>();
  private readonly queue: (() => void)[] = [];
  private active = 0;
  private progressAtMs = 0;
  /** The last page that was missed, and the number of misses that have led up to it. */
  private scan: { readonly page: PageKey; readonly misses: number } | null = null;

  constructor(
    private readonly pages: PageStore,
    readonly parts: BaseParts,
  ) {}

  /** For how long parts have been in progress without one arriving. */
  get silentMs(): number {
    return this.active > 0 ? performance.now() - this.progressAtMs : 0;
  }

  omits(page: PageKey): boolean {
    return this.parts.omits(page);
  }

  async fetch(page: PageKey, ahead: number): Promise<void> {
    const object = this.parts.objectOf(page);
    if (object < 0) return;
    const index = await this.parts.object(object);
    const entries = index.entries(page, 1 + ahead + this.aheadOfScan(page));
    if (entries[0]?.blkno !== page.blkno) return;
    const { pack } = entries[0];
    const stored = this.store({ object, pack });
    // The other pages may need no image, so their failure is not this reader's.
    for (const other of new Set(entries.map((entry) => entry.pack)))
      if (this.running.size < GUESSES_BELOW) this.store({ object, pack: other }).catch(() => undefined);
    await stored;
  }

  /** Resolves when the store has the part, or has no use for it. */
  async store(part: BackupPart): Promise<void> {
    const { unfetched } = this.pages.parts;
    const name = `${part.object}/${part.pack}`;
    if (!this.running.has(name) && unfetched.lsn !== null && !unfetched.has(part))
      this.running.set(
        name,
        this.inTurn(() => this.copy(part)).finally(() => this.running.delete(name)),
      );
    await this.running.get(name);
  }

  /** Does without a part that is lost, if no branch can read its pages any more. Returns whether it has. */
  async doWithout(part: BackupPart, askBranch: AskBranch): Promise<boolean> {
    const { pages, parts } = this;
    const { unfetched } = pages.parts;
    const { forks, all } = await (await parts.object(part.object)).ofPack(part.pack);
    if (unfetched.lsn === null || (await isReadable(pages, forks, unfetched.lsn, askBranch))) return false;
    if (unfetched.lsn !== null && !unfetched.has(part)) unfetched.add(part, all);
    return true;
  }

  /** Resolves when no part is in progress. */
  async settled(): Promise<void> {
    while (this.running.size > 0) await Promise.allSettled(this.running.values());
  }

  private aheadOfScan(page: PageKey): number {
    const last = this.scan?.page;
    const isSameFork =
      last?.dbOid === page.dbOid && last.relNumber === page.relNumber && last.fork === page.fork;
    const gap = isSameFork ? page.blkno - last.blkno : -1;
    const misses = gap >= 0 && gap <= SCAN_GAP_BLOCKS ? this.scan!.misses + Math.sign(gap) : 1;
    this.scan = { page, misses };
    return misses >= SCAN_MISSES ? SCAN_AHEAD_BLOCKS : 0;
  }

  private async inTurn(work: () => Promise<void>): Promise<void> {
    if (this.active === 0) this.progressAtMs = performance.now();
    if (this.active < PARTS_AT_ONCE) this.active++;
    else await new Promise<void>((resolve) => this.queue.push(resolve));
    try {
      await work();
      this.progressAtMs = performance.now();
    } finally {
      const next = this.queue.shift();
      if (next) next();
      else this.active--;
    }
  }

  private async copy(part: BackupPart): Promise<void> {
    const { pages, parts } = this;
    const { unfetched } = pages.parts;
    const assertSame = pages.watchReopening();
    // A store that was reopened may have lost the first pages, and one that was rebuilt needs none.
    const assertAwaited = (): void => {
      assertSame();
      if (unfetched.lsn === null)
        throw new DbError('NODE_STORE_BUSY', `the page store in ${pages.dir} no longer needs its backups`);
    };
    const { forks, all } = await (await parts.object(part.object)).ofPack(part.pack);
    let isWanted = false;
    for (let i = 0; i < forks.length && !isWanted; i++) {
      if (i % FORKS_PER_TURN === 0) await turn();
      assertAwaited();
      const isBlockWanted = wantedBlocks(pages, forks[i]!.rel);
      isWanted = forks[i]!.pages.some(({ blkno }) => isBlockWanted(blkno));
    }
    let work = 0;
    for (const { rel, pages: images } of isWanted ? await parts.images(part, forks) : [])
      for (let done = 0; done < images.length; done += PAGES_PER_WRITE) {
        assertAwaited();
        const some = images.slice(done, done + PAGES_PER_WRITE);
        putLatePages(pages, rel, some);
        work += Math.max(some.length / PAGES_PER_WRITE, 1 / FORKS_PER_TURN);
        if (work < 1) continue;
        work = 0;
        await turn();
      }
    assertAwaited();
    unfetched.add(part, all);
  }
}
