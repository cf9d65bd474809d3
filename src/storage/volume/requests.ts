/**
 * The requests that a volume answers: for each message the roles that may send it, and the service that
 * handles it.
 */
import { checkSharedStore } from '../../archive/stores/check.js';
import type { ComputeRegistry } from '../../engine/computes/registry.js';
import { DbError } from '../../base/errors.js';
import type { LogStore } from '../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import type { Moment } from '../../engine/moment.js';
import type { PageStore } from '../../engine/pages/store.js';
import type { ScrubRun } from '../../engine/pages/upkeep/scrub.js';
import type { Configuration } from '../../engine/quorum/index.js';
import { encodeBaseRows, encodeManifest, slruName } from '../../net/codecs.js';
import { ownRelease } from '../../base/package-root.js';
import * as m from '../../net/messages.js';
import type { Pace } from '../../base/time/pace.js';
import type { BackupService } from './archive/backup-service.js';
import type { History } from './history/history.js';
import type { CommittedLog, CommittedLogReader } from './log/log-reader.js';
import type { LogService } from './log/log-service.js';
import type { DocumentService } from './members/document-service.js';
import type { GossipService } from './members/gossip-service.js';
import type { MembershipService } from './members/membership-service.js';
import type { IngestLoop } from './pages/ingest-loop.js';
import type { BaseService, PageService } from './pages/page-service.js';
import { micros, ReadCost } from './pages/read-cost.js';
import type { Questions } from './questions.js';
import type { ScrubService } from './repair/scrub-service.js';
import {
  ALL_ROLES,
  COMPUTES,
  COMPUTES_AND_TOOLS,
  PEERS,
  PEERS_AND_TOOLS,
  route,
  TOOLS,
  type Reply,
  type Route,
} from './sessions.js';

const RELEASE = ownRelease();

export interface RequestParts {
  readonly log: LogStore;
  readonly pages: Pick<PageStore, 'appliedLsn'>;
  readonly logService: LogService;
  readonly saveCommitLsn: () => void;
  readonly logReader: CommittedLogReader;
  readonly committed: CommittedLog;
  readonly ingest: IngestLoop;
  readonly pageService: PageService;
  readonly base: BaseService;
  readonly history: History;
  readonly scrub: ScrubService;
  readonly membership: MembershipService;
  readonly gossip: GossipService;
  readonly document: DocumentService;
  readonly computes: ComputeRegistry;
  readonly questions: Questions;
  readonly backup: BackupService;
  readonly pace: Pace;
}

/** Short, because a peer that compares pages asks for an LSN that this node has reported as applied. */
const DIGEST_WAIT_MS = 2000;

/** Microseconds since 1970; may be negative. */
const MICROS = /^-?\d{1,20}$/;

/** Append and gossip are not among them: they have no reply, and Sessions passes them on directly. */
export function volumeRoutes(parts: RequestParts): Route[] {
  const groups = [
    logRoutes,
    pageRoutes,
    historyRoutes,
    repairRoutes,
    memberRoutes,
    computeRoutes,
    archiveRoutes,
  ];
  return groups.flatMap((routesOf) => routesOf(parts));
}

function logRoutes({ log, logService, logReader, committed }: RequestParts): Route[] {
  return [
    route(m.Promise_, COMPUTES, (body, reply) => {
      const answer = logService.promise({ ...body, configuration: body.configuration ?? undefined });
      const { learner, life = 0, lives = {}, generation = 0, configuration = null } = answer;
      reply.send(m.PromiseReply, {
        ...answer,
        learner: learner ?? '',
        life,
        lives,
        generation,
        configuration,
      });
    }),
    route(m.StartEpoch, COMPUTES, async (body, reply) => {
      const answer = await logService.startEpoch({ ...body, configuration: body.configuration ?? undefined });
      const { learner, life = 0, generation = 0, configuration = null } = answer;
      reply.send(m.StartEpochReply, { ...answer, learner: learner ?? '', life, generation, configuration });
    }),
    route(m.ReadLog, ALL_ROLES, async ({ begin, end, maxBytes, epoch }, reply) => {
      if (begin < log.startLsn)
        throw new DbError(
          'LOG_GONE',
          `this node's WAL begins at ${formatLsn(log.startLsn)}, after ${formatLsn(begin)}`,
          { reaction: 'retry' },
        );
      for (;;) {
        const { history, durableEnd } = log;
        const upTo = Math.min(end, durableEnd, begin + Math.min(maxBytes, m.APPEND_BYTES_MAX));
        const bytes = upTo > begin ? await log.readAsync(begin, lsn(upTo)) : Buffer.alloc(0);
        // After a truncation during the read the bytes may belong to the old history.
        if (log.history !== history) continue;
        logService.assertServesTail(epoch);
        reply.send(m.LogBytes, { begin, scl: durableEnd, history: [...history], bytes });
        return;
      }
    }),
    route(m.GetSyncTimes, ALL_ROLES, ({ syncs }, reply) => {
      const times = logService.syncTimes.of(syncs.map(({ end }) => end));
      reply.send(m.SyncTimesOf, {
        syncs: times.map((ms) => ({ isKnown: ms !== null, us: micros(ms ?? 0) })),
      });
    }),
    route(m.GetLogTail, ALL_ROLES, async ({ epoch }, reply) => {
      const tail = await logReader.tail();
      logService.assertServesTail(epoch); // as of now: a newer epoch may have begun while the WAL was read
      reply.send(m.LogTail, tail);
    }),
    route(m.GetControlState, ALL_ROLES, async (body, reply) =>
      reply.send(m.ControlStateAt, { state: await logReader.controlState(body.lsn) }),
    ),
    route(m.ReadCommitted, ALL_ROLES, async ({ begin, maxBytes, waitMs }, reply) => {
      const piece = await committed.read(begin, maxBytes, waitMs);
      reply.send(m.CommittedLog, { ...piece, history: [...piece.history] });
    }),
  ];
}

function pageRoutes({ pages, pageService, ingest }: RequestParts): Route[] {
  return [
    route(m.GetPages, ALL_ROLES, (body, reply) =>
      pageService.getPages(body, reply.role === 'compute', (bytes) => reply.sendPages(bytes)),
    ),
    route(m.GetSlruPages, ALL_ROLES, async (body, reply) =>
      reply.sendPages(await pageService.getSlruPages({ ...body, slru: slruName(body.slru) })),
    ),
    route(m.GetTimedPages, ALL_ROLES, (body, reply) => {
      const cost = new ReadCost();
      const send = (bytes: Buffer): void => reply.send(m.TimedPages, { ...cost.times(), bytes });
      return pageService.getPages(body, reply.role === 'compute', send, cost);
    }),
    route(m.GetTimedSlruPages, ALL_ROLES, async (body, reply) => {
      const cost = new ReadCost();
      const bytes = await pageService.getSlruPages({ ...body, slru: slruName(body.slru) }, cost);
      reply.send(m.TimedPages, { ...cost.times(), bytes });
    }),
    route(m.GetRelationSize, ALL_ROLES, async (body, reply) => {
      const nblocks = await pageService.relationSize(body);
      reply.send(m.RelationSize, { exists: nblocks !== null, nblocks: nblocks ?? 0 });
    }),
    route(m.GetManifest, ALL_ROLES, async (body, reply) =>
      reply.sendParts(encodeManifest(await pageService.manifest(body.lsn))),
    ),
    route(m.GetDataDirFrame, ALL_ROLES, async (body, reply) =>
      reply.sendParts(encodeManifest(await pageService.manifest(body.lsn, false))),
    ),
    route(m.GetRelations, ALL_ROLES, async (body, reply) =>
      reply.sendParts(await pageService.relations(body)),
    ),
    route(m.WaitApplied, ALL_ROLES, async (body, reply) => {
      await ingest.waitApplied(body.lsn, body.timeoutMs);
      reply.send(m.Applied, { appliedLsn: pages.appliedLsn });
    }),
    route(m.CountVersions, ALL_ROLES, async (body, reply) =>
      reply.send(m.VersionCountsOf, await pageService.countVersions(body)),
    ),
    route(m.GetPageVersions, ALL_ROLES, async (body, reply) =>
      reply.send(m.PageVersions, { versions: await pageService.versions(body) }),
    ),
  ];
}

function historyRoutes({ history: { gc, window, moments }, saveCommitLsn }: RequestParts): Route[] {
  return [
    route(m.RenewLease, ALL_ROLES, ({ release, ...lease }, reply) => {
      // A primary that stops waits for this answer: see LeaseKeeper.confirmEnd().
      if (release && reply.role === 'compute') saveCommitLsn();
      reply.send(m.LeaseHeld, gc.lease(lease, release));
    }),
    route(m.HoldPointInTime, ALL_ROLES, ({ name, lsn: at, purpose, leftMs }, reply) =>
      reply.send(m.LeaseHeld, gc.lease({ name, lsn: at, past: { purpose, leftMs } }, false)),
    ),
    route(m.ConfigureHistory, TOOLS, (body, reply) =>
      reply.send(m.HistoryConfigured, window.configure(body)),
    ),
    route(m.FindMoment, ALL_ROLES, async ({ kind, lsn: at, micros, lease }, reply) => {
      if (!MICROS.test(micros)) throw new DbError('WIRE_BAD_VALUE', 'invalid time: not a number');
      const moment: Moment = kind === 'lsn' ? { kind, lsn: at } : { kind: 'time', micros: BigInt(micros) };
      reply.send(m.MomentFound, await moments.find(moment, lease));
    }),
    route(m.GetClockWarning, ALL_ROLES, ({ micros, doubtsOnly }, reply) =>
      reply.send(m.ClockWarning, { text: moments.clockWarning(micros, doubtsOnly) ?? '' }),
    ),
  ];
}

function repairRoutes({ base, ingest, scrub }: RequestParts): Route[] {
  const digests = async (run: ScrubRun, at: Lsn, reply: Reply): Promise<void> => {
    if (run.count < 1 || run.count > m.PAGES_MAX)
      throw new DbError('USAGE_PAGE_COUNT', `digests of ${run.count} pages asked for at once`);
    await ingest.waitApplied(at, DIGEST_WAIT_MS);
    const { crcs, unreadable } = await scrub.digest(run, at);
    const bytes = Buffer.alloc(4 * crcs.length);
    crcs.forEach((crc, i) => bytes.writeUInt32LE(crc, 4 * i));
    reply.send(m.PageDigests, { unreadable: [...unreadable].map((blkno) => ({ blkno })), crcs: bytes });
  };
  return [
    route(m.GetBaseRows, PEERS, async (body, reply) =>
      reply.sendParts(await encodeBaseRows(await base.rows(body.lsn))),
    ),
    route(m.GetBasePages, PEERS, async (body, reply) =>
      reply.send(m.BasePages, { images: await base.relation(body) }),
    ),
    route(m.GetBaseSlruPages, PEERS, async (body, reply) =>
      reply.send(m.BasePages, { images: await base.slru({ ...body, slru: slruName(body.slru) }) }),
    ),
    route(m.GetChangedPages, PEERS, async ({ known, ...run }, reply) =>
      reply.send(m.BasePages, { images: await base.relation(run, versionsOf(known)) }),
    ),
    route(m.GetChangedSlruPages, PEERS, async ({ known, ...run }, reply) => {
      const images = await base.slru({ ...run, slru: slruName(run.slru) }, versionsOf(known));
      reply.send(m.BasePages, { images });
    }),
    route(m.GetPageDigests, PEERS, ({ fork, blkno: first, count, lsn: at, ...rel }, reply) =>
      digests({ kind: 'pages', rel, fork, first, count }, at, reply),
    ),
    route(m.GetSlruDigests, PEERS, ({ slru, blkno: first, count, lsn: at }, reply) =>
      digests({ kind: 'slru', slru: slruName(slru), first, count }, at, reply),
    ),
    route(m.GetRowsDigest, PEERS, async (body, reply) => {
      await ingest.waitApplied(body.lsn, DIGEST_WAIT_MS);
      reply.send(m.RowsDigest, await scrub.rows(body.lsn));
    }),
  ];
}

function memberRoutes({ logService, membership, gossip, document }: RequestParts): Route[] {
  const known = (): { configuration: Configuration | null; settled: number } => {
    const { configuration, settled } = membership.status;
    return { configuration, settled };
  };
  return [
    route(m.GetGossip, ALL_ROLES, (_, reply) => reply.send(m.GossipViewOf, { view: gossip.view() })),
    route(m.Register, PEERS, (body, reply) => {
      const answer = logService.register(body);
      const { others, configuration = null, settled = 0 } = answer;
      reply.send(m.Registered, { ...answer, others: { ...others }, configuration, settled });
    }),
    route(m.Configure, COMPUTES_AND_TOOLS, ({ configuration, settled }, reply) => {
      logService.configure(configuration, settled);
      const now = known();
      reply.send(m.Configured, { generation: now.configuration?.generation ?? 0, settled: now.settled });
    }),
    route(m.GetConfiguration, ALL_ROLES, (_, reply) => reply.send(m.ConfigurationOf, known())),
    route(m.GetDocument, ALL_ROLES, (_, reply) => reply.send(m.DocumentState, document.read())),
    route(m.PrepareDocument, ALL_ROLES, (body, reply) => reply.send(m.DocumentState, document.prepare(body))),
    route(m.AcceptDocument, ALL_ROLES, (body, reply) => reply.send(m.DocumentState, document.accept(body))),
  ];
}

function computeRoutes({ computes, questions, logService, pace }: RequestParts): Route[] {
  const releases = new Map<string, string>();
  const known = (reply: Reply): void => {
    reply.send(m.ComputesKnown, {
      ...logService.standing,
      computes: computes.list(performance.now()),
    });
  };
  return [
    route(m.Heartbeat, COMPUTES, (beat, reply) => {
      if (computes.heartbeat(beat, reply.via, performance.now())) pace.markActive();
      known(reply);
    }),
    route(m.GetComputes, ALL_ROLES, (_, reply) => known(reply)),
    route(m.ExchangeReleases, COMPUTES, ({ release }, reply) => {
      releases.set(reply.clientId, release);
      const names = new Set(computes.list(performance.now()).map(({ name }) => name));
      for (const name of releases.keys()) if (!names.has(name)) releases.delete(name);
      const listed = [...releases].map(([name, theirs]) => ({ name, release: theirs }));
      reply.send(m.Releases, { release: RELEASE, computes: listed });
    }),
    route(m.AwaitActivity, COMPUTES, async (_, reply) => {
      await pace.awake();
      reply.send(m.Done, {});
    }),
    route(m.AskCompute, TOOLS, async (body, reply) => reply.send(m.ComputeAnswer, await questions.ask(body))),
    route(m.TakeQuestions, COMPUTES, (_, reply) => {
      questions.register(reply.clientId, reply.via);
      reply.send(m.Done, {});
    }),
    route(m.AnswerQuestion, COMPUTES, (body, reply) => {
      questions.answered(body, reply.via);
      reply.send(m.Done, {});
    }),
  ];
}

function archiveRoutes({ backup }: RequestParts): Route[] {
  const answer = (reply: Reply): void =>
    reply.send(m.BackupSettingsOf, { settings: backup.settings && { ...backup.settings } });
  return [
    route(m.ConfigureBackup, TOOLS, ({ settings }, reply) => {
      backup.configure(settings);
      answer(reply);
    }),
    route(m.GetBackupSettings, PEERS_AND_TOOLS, (_, reply) => answer(reply)),
    route(m.CheckBackupStore, TOOLS, async ({ place, marker }, reply) => {
      await checkSharedStore(place, marker);
      reply.send(m.Done, {});
    }),
  ];
}

function versionsOf(known: readonly { version: Lsn }[]): Lsn[] {
  return known.map(({ version }) => version);
}
