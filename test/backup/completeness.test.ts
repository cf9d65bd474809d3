/** A base backup is complete only with every block of every relation. Blocks that were never written are no loss. */
import assert from 'node:assert/strict';
import { BaseWriter, type BaseSource } from '../../src/archive/base/base-writer.js';
import { assertComplete } from '../../src/archive/base/completeness.js';
import type { BaseManifest } from '../../src/archive/base/page-index.js';
import { walName } from '../../src/archive/format/names.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { applyRetention } from '../../src/archive/retention.js';
import { openStore } from '../../src/archive/stores/open.js';
import { surveyBackups } from '../../src/archive/survey.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { basePages, baseRowsInSteps, baseSlruPages } from '../../src/engine/pages/upkeep/base.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { controlAt, rel, START, WrittenLog } from '../engine/pages/written-log.js';
import { writeOldBase } from './old-base.js';
import { partsInSteps } from '../helpers/store-parts.js';

const FORM = { timeline: 1, segmentSize: 1024 * 1024 };
const table = (number: number): typeof rel => ({ ...rel, relNumber: rel.relNumber + number });

describe('the completeness of a base backup', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  let pages: PageStore;
  let log: WrittenLog;
  let place: VolumeStore;

  beforeEach(async () => {
    directory = await StoreDirectory.create();
    pages = await directory.store('pages');
    place = new VolumeStore(openStore({ url: `file://${directory.root}`, access: null }), 'volume', null);
    // An imported table that ends in zeros, and one that has nothing else.
    const importer = pages.beginImport(START);
    importer.relation(table(1), 0, 10);
    importer.page({ ...table(1), fork: 0, blkno: 0 }, Buffer.alloc(BLCKSZ, 1));
    importer.relation(table(2), 0, 3);
    importer.slruPage('xact', 0, Buffer.alloc(BLCKSZ));
    importer.finish(controlAt(START), controlAt(START).lastRecordLsn);
    log = new WrittenLog(new Ingester(pages, { secret: null }));
    log.create(rel);
    log.insert(rel, 0, 1, 'row');
    log.flush();
  });
  afterEach(() => directory.destroy());

  /** The state as of the applied LSN, of which one listing may be as of an earlier LSN. */
  function source(stale: { rows?: Lsn; parts?: Lsn } = {}): BaseSource {
    const at = pages.appliedLsn;
    return {
      lsn: at,
      control: pages.controlSnapshot(at)!.state,
      committedAt: 0,
      fileSecret: null,
      archived: async () => undefined,
      rows: async () => finish(baseRowsInSteps(pages, stale.rows ?? at)),
      parts: async () => finish(partsInSteps(pages, stale.parts ?? at)),
      images: async (step) =>
        step.kind === 'slru'
          ? baseSlruPages(pages, step.slru, step.first, step.count, at)
          : basePages(pages, step.rel, step.rel.fork, step.first, step.count, at),
    };
  }

  /** Puts the records into the archive. They must fit into one page of WAL, after its header. */
  async function archive(): Promise<void> {
    const segment = Buffer.alloc(FORM.segmentSize);
    for (const { raw, startLsn } of log.records) raw.copy(segment, startLsn - START);
    await place.write(walName(START, FORM), segment);
  }

  const check = async (base: Promise<BaseManifest>): Promise<void> => assertComplete(place, FORM, await base);
  const incomplete = (message: RegExp): object => ({ code: 'BACKUP_DAMAGED', message });

  const LOSSES: [name: string, change: () => unknown, problem: RegExp][] = [
    [
      'the end of a table',
      () => log.insert(rel, 1, 1, 'row'),
      /20001 fork 0 has 2 blocks, but those from 1 on/,
    ],
    ['the end of an imported table', () => log.insert(table(1), 10, 1, 'row'), /20002 fork 0 has 11 blocks/],
    [
      'a new table',
      () => [log.create(table(3)), log.insert(table(3), 0, 1, 'row')],
      /20004 fork 0 .* from 0 on/,
    ],
    ['a copied database', () => log.copyDatabase(rel, { ...rel, dbOid: 6 }), /1663\/6\/20001 fork 0/],
    ['a page of transaction status', () => log.clogZero(1), /1 of 2 pages of xact/],
    [
      'the end of a table that was truncated later',
      () => [1, 2, 3].map((blkno) => log.insert(rel, blkno, 1, 'row')).push(log.truncate(rel, 3)),
      /has 3 blocks, but those from 1 on/,
    ],
    [
      'the end of a table whose size is one at which VACUUM may stop',
      () => log.insert(rel, 31, 1, 'row'),
      /has 32 blocks, but those from 1 on/,
    ],
  ];
  for (const [name, change, problem] of LOSSES)
    it(`is lost with ${name}`, async () => {
      const before = pages.appliedLsn;
      change();
      log.flush();
      await archive();
      await check(writeOldBase(place, source()));
      await assert.rejects(check(writeOldBase(place, source({ parts: before }))), incomplete(problem));
      await assert.rejects(check(writeOldBase(place, source({ rows: before }))), incomplete(/account for/));
      const counted = new BaseWriter(place, source({ parts: before }), null).write();
      await assert.rejects(check(counted), incomplete(/of the \d+ blocks of its relations/));
    });

  it('is lost with all databases, as when its volume was given up', async () => {
    log.dropDatabase(rel);
    log.flush();
    await archive();
    await assert.rejects(check(new BaseWriter(place, source(), null).write()), incomplete(/no databases/));
    await writeOldBase(place, source());
    assert.match((await surveyBackups(place, FORM)).broken.at(-1)!.error.message, /no databases/);
  });

  it('needs no block that was never written', async () => {
    log.insert(rel, 500, 1, 'after a hole');
    log.create(table(3));
    for (const blkno of [0, 40]) log.insert(table(3), blkno, 1, 'row');
    log.truncate(table(3), 32);
    log.create(table(4));
    log.insert(table(4), 0, 1, 'row');
    log.drop(table(4));
    log.flush();
    await check(writeOldBase(place, source()));
    log.truncate(rel, 1);
    log.copyDatabase(rel, { ...rel, dbOid: 6 });
    log.flush();
    await archive();
    await check(writeOldBase(place, source()));
    await check(new BaseWriter(place, source(), null).write());
  });

  it('decides which base backups a survey offers and retention keeps', async () => {
    const sound = await writeOldBase(place, source());
    log.insert(rel, 1, 1, 'row');
    log.flush();
    await archive();
    await place.write(walName(lsn(START - 1), FORM), Buffer.alloc(FORM.segmentSize));
    const short = await writeOldBase(place, source({ parts: sound.lsn }));
    await applyRetention(place, FORM, { retentionMs: 1, now: new Date(Date.now() + 3 * 86_400_000) });
    const { whole, broken } = await surveyBackups(place, FORM);
    assert.deepEqual(
      [whole.map(({ base }) => base.id), broken.map(({ id }) => id)],
      [[sound.id], [short.id]],
    );
  });
});
