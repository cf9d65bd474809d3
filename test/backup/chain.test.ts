/** A destination is one chain with one owner: who may continue it, what a volume inherits, and what a stop reports. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { writeManifest, type BaseManifest } from '../../src/archive/base/page-index.js';
import { chooseBase } from '../../src/archive/catalog.js';
import { baseId, baseTimeMs } from '../../src/archive/format/names.js';
import {
  ancestorsOf,
  readVolumeFacts,
  VolumeStore,
  writeVolumeFacts,
  type Owner,
  type VolumeFacts,
} from '../../src/archive/format/volume.js';
import { withAncestors } from '../../src/archive/inherited.js';
import { ArchivedLog, LogArchive, type CommittedSource } from '../../src/archive/log/log-archive.js';
import { claimVolume, ownerOf, type Claim } from '../../src/archive/ownership.js';
import { applyRetention } from '../../src/archive/retention.js';
import { answers, nextStamp } from '../../src/archive/settings.js';
import { DirectoryStore } from '../../src/archive/stores/directory.js';
import { surveyBackups } from '../../src/archive/survey.js';
import { ancestorsAmong } from '../../src/cluster/branches/backups/lineage.js';
import { lackAfterStop } from '../../src/cluster/daemons/backup-warning.js';
import { lsn } from '../../src/engine/lsn.js';
import { decodeBaseManifest } from '../../src/migrations/backups.js';
import type { MainPeriod } from '../../src/engine/main-periods.js';
import { newSecret } from '../../src/net/security/secret.js';
import type { LastUpload } from '../../src/storage/volume/archive/last-upload.js';
import { useDirectory } from '../helpers/fixture.js';

const SEGMENT = 4096;
const DAY_MS = 86_400_000;
const WAL = randomBytes(6 * SEGMENT);

/** WAL that is the first volume's up to `shared`, and its own from there to `end`. */
function logOf(
  shared: number,
  end: number,
  begin = 0,
  from: Buffer = WAL,
): CommittedSource & { bytes: Buffer } {
  const bytes = Buffer.concat([from.subarray(0, shared), randomBytes(end - shared)]);
  return { bytes, begin: () => lsn(begin), end: () => lsn(end), read: async (a, b) => bytes.subarray(a, b) };
}

function periods(...ids: string[]): MainPeriod[] {
  return ids.map((volumeId, i) => ({
    volumeId,
    since: new Date(i).toISOString(),
    reason: null,
    postgresMajor: 18,
  }));
}

describe('the chain of backups in a destination', () => {
  const temp = useDirectory();
  let place: DirectoryStore;
  beforeEach(() => (place = new DirectoryStore(mkdtempSync(temp.path('backups-')))));

  const storeOf = (id: string): VolumeStore => new VolumeStore(place, id, null);
  async function volume(
    volumeId: string,
    log: CommittedSource,
    more: Partial<VolumeFacts> = {},
  ): Promise<VolumeFacts> {
    const form = { timeline: 1, segmentSize: SEGMENT };
    const fixed = {
      format: 1,
      systemIdentifier: '1',
      superuser: 'postgres',
      postgresMajor: 18,
      encryption: null,
    };
    const facts = await writeVolumeFacts(place, { ...fixed, ...form, volumeId, ...more });
    const archive = await LogArchive.open(storeOf(volumeId), facts, log);
    while (await archive.step(0, 0));
    return facts;
  }

  describe('has one owner', () => {
    const END = 2 * SEGMENT + 100;
    function cluster(): Owner {
      const file = path.join(mkdtempSync(temp.path('cluster-')), 'secret');
      writeFileSync(file, newSecret(), { mode: 0o600 });
      return ownerOf(file);
    }
    function gone(): Owner {
      const owner = cluster();
      rmSync(owner.secretFile);
      return owner;
    }
    const claim = (facts: VolumeFacts, log: Claim['log'], more: Partial<Claim> = {}): Promise<VolumeFacts> =>
      claimVolume(place, facts, { owner: cluster(), key: null, log, periods: 1, isRequested: true, ...more });

    it('which a copy cannot replace while the original is there, unless the user says so', async () => {
      const owner = cluster();
      const facts = await volume('a', logOf(END, END), { owner });
      await assert.rejects(claim(facts, logOf(END, END + 50)), { code: 'BACKUP_OTHER_OWNER' });
      assert.deepEqual(await readVolumeFacts(place, 'a'), facts);
      const taken = await claim(facts, logOf(END, END + 50), { isForced: true });
      await assert.rejects(claim(taken, logOf(END, END + 70), { owner }), { code: 'BACKUP_OTHER_OWNER' });
    });

    it("which a moved cluster becomes on request, also of main's earlier volumes", async () => {
      const [former, owner] = [gone(), cluster()];
      await volume('a', logOf(END, END), { owner: former });
      const facts = await volume('b', logOf(END, END), { owner: former, mainHistory: periods('a', 'b') });
      const unasked = claim(facts, logOf(END, END + 50), { owner, periods: 2, isRequested: false });
      await assert.rejects(unasked, { code: 'BACKUP_OTHER_OWNER' });
      await claim(facts, logOf(END, END + 50), { owner, periods: 2 });
      for (const id of ['a', 'b']) assert.deepEqual((await readVolumeFacts(place, id))!.owner, owner);
    });

    it('which no cluster becomes whose WAL or history the backups have passed', async () => {
      const facts = await volume('a', logOf(END, END), { owner: gone() });
      const refused = { code: 'BACKUP_OTHER_HISTORY' };
      for (const log of [logOf(END - 50, END + 50), logOf(END - 50, END - 50), logOf(100, SEGMENT - 1)])
        await assert.rejects(claim(facts, log, { isForced: true }), refused);
      const changed = { ...facts, mainHistory: periods('a', 'b') };
      await assert.rejects(claim(changed, logOf(END, END + 50), { isForced: true }), refused);
      for (const log of [logOf(END, 5 * SEGMENT, 4 * SEGMENT), null])
        await assert.rejects(claim(facts, log), { code: 'BACKUP_OTHER_OWNER' });
      assert.deepEqual(await readVolumeFacts(place, 'a'), facts);
    });

    it('which backups of an earlier release get from a node that continues them', async () => {
      const facts = await volume('a', logOf(END, END));
      await assert.rejects(claim(facts, logOf(END - 50, END + 50)), { code: 'BACKUP_OTHER_HISTORY' });
      assert.equal((await claim(facts, logOf(END - 50, END - 50))).owner, undefined);
      assert.ok((await claim(facts, logOf(END, END))).owner);
    });
  });

  describe("begins a new main with its ancestors' base backups", () => {
    const [FIRST_FORK, SECOND_FORK, END] = [2 * SEGMENT + 100, 3 * SEGMENT + 200, 4 * SEGMENT + 300];
    const second = logOf(FIRST_FORK, 5 * SEGMENT, 2 * SEGMENT);
    const third = logOf(SECOND_FORK, END, 3 * SEGMENT, second.bytes);
    const mainHistory = periods('a', 'b', 'c');
    let main: VolumeFacts;
    let early: string;

    async function base(volumeId: string, at: number, days = 0): Promise<string> {
      const store = storeOf(volumeId);
      const time = new Date(Date.now() + days * DAY_MS);
      const id = baseId(time, lsn(at));
      const [rows, packs] = await Promise.all(
        ['rows', 'packs'].map((name) => store.write(`base/${id}/${name}`, Buffer.from('[]'))),
      );
      const times = { committedAt: 0, startedAt: time.toISOString(), finishedAt: time.toISOString() };
      const counts = { pages: 0, blocks: 0, newPages: 0, newBytes: 0 };
      const control = { lastRecordLsn: lsn(at - 10) } as BaseManifest['control'];
      const objects = { rows: rows!, packs: packs!, index: [] };
      await writeManifest(store, {
        request: 0,
        id,
        lsn: lsn(at),
        ...times,
        ...counts,
        ...objects,
        control,
        fileSecret: null,
      });
      return id;
    }
    const restorable = async (): Promise<[string, number][]> => {
      const { whole } = await surveyBackups(await withAncestors(place, main, null), main);
      return whole.map((one) => [one.base.id, one.end]);
    };

    beforeEach(async () => {
      const closed = { closedAt: new Date().toISOString(), mainHistory };
      const first = { volumeId: 'a', lsn: lsn(FIRST_FORK) };
      await volume('a', logOf(WAL.length, WAL.length), closed);
      await volume('b', second, { ...closed, timeline: 2, lineage: { volumeId: 'b', ancestors: [first] } });
      const ancestors = [{ volumeId: 'b', lsn: lsn(SECOND_FORK) }, first];
      main = await volume('c', third, { mainHistory, timeline: 3, lineage: { volumeId: 'c', ancestors } });
      early = await base('a', 500);
      // These are of states that the restores have discarded.
      await base('a', FIRST_FORK + 50);
      await base('b', SECOND_FORK + 50);
    });

    it('and the WAL of each up to its branch point', async () => {
      assert.deepEqual(await restorable(), [[early, END]]);
      const log = await ArchivedLog.open(await withAncestors(place, main, null), main, lsn(0));
      let bytes = Buffer.alloc(0);
      while (bytes.length < log.end) bytes = Buffer.concat([bytes, await log.read(lsn(bytes.length))]);
      assert.ok(bytes.equals(third.bytes));
    });

    it('but not across missing WAL', async () => {
      await storeOf('b').delete((await storeOf('b').names('wals/'))[0]!);
      assert.deepEqual(await restorable(), []);
    });

    it('which are kept until its own first one has left the window', async () => {
      const own = await base('c', END - 10, 5);
      const after = async (days: number): Promise<string[]> => {
        const now = new Date(Date.now() + days * DAY_MS);
        await applyRetention(storeOf('c'), main, { retentionMs: 30 * DAY_MS, now });
        return (await restorable()).map(([id]) => id);
      };
      assert.deepEqual(await after(33), [early, own]);
      assert.deepEqual(await after(36), [own]);
      const expired = (await readVolumeFacts(place, 'a'))!;
      assert.throws(() => chooseBase([], { kind: 'latest' }, expired), /have expired/);
    });

    it('unless an upgrade lies between, or an earlier release has copied the lineage', () => {
      const volumes = [
        { volumeId: 'a', parentId: '', lsn: '0/0', postgresMajor: 17 },
        { volumeId: 'b', parentId: 'a', lsn: '0/10', postgresMajor: 18 },
        { volumeId: 'c', parentId: 'b', lsn: '0/30', postgresMajor: 18 },
        { volumeId: 'd', parentId: 'c', lsn: '0/20', postgresMajor: 18 },
      ];
      assert.deepEqual(ancestorsAmong(volumes, 'b'), []);
      assert.deepEqual(ancestorsAmong(volumes, 'd'), [
        { volumeId: 'c', lsn: 0x20 },
        { volumeId: 'b', lsn: 0x20 },
      ]);
      assert.deepEqual(ancestorsOf({ ...main, volumeId: 'next' }), []);
    });
  });

  it('answers a request for a base backup whatever the clocks say', () => {
    const fast = Date.now() + DAY_MS;
    const taken = { request: fast, startedAt: new Date().toISOString() };
    assert.equal(answers(taken, { baseAfterMs: fast }), true);
    assert.equal(answers(taken, { baseAfterMs: nextStamp(fast) }), false);
    const { request } = decodeBaseManifest({ format: 1, startedAt: new Date(5000).toISOString() }, 'early');
    assert.deepEqual(
      [5000, 5001].map((baseAfterMs) => answers({ request }, { baseAfterMs })),
      [true, false],
    );
    assert.equal(decodeBaseManifest({ format: 1, ...taken }, 'present').request, fast);
    assert.throws(() => decodeBaseManifest({ format: 3, ...taken }, 'later'), { code: 'BACKUP_FORMAT' });
    assert.equal(baseTimeMs(baseId(new Date(86_401_000), lsn(1))), 86_401_000);
  });

  it('is reported as incomplete after a stop, unless some node has archived every commit', () => {
    const upload = (
      archived: number,
      committed: number,
      end: number,
      problem: string | null = null,
    ): LastUpload => ({
      archivedLsn: lsn(archived),
      committedLsn: lsn(committed),
      endLsn: lsn(end),
      problem,
      peers: [],
    });
    assert.equal(lackAfterStop([upload(1, 9, 9, 'away'), upload(9, 9, 9), 'none'], false), null);
    assert.match(lackAfterStop([upload(1, 9, 9, 'away'), upload(5, 5, 5)], true)!, /from 0\/5 to 0\/9/);
    assert.match(lackAfterStop(['none'], false)!, /no storage node here has stopped cleanly/);
    for (const [uploads, lack] of [
      [[upload(5, 5, 9)], /not known to be committed/],
      [[upload(9, 9, 9, 'no base')], /no base/],
    ] as const) {
      assert.match(lackAfterStop(uploads, false)!, lack);
      assert.equal(lackAfterStop(uploads, true), null);
    }
  });
});
