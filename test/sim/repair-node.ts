/**
 * A storage node in the simulation of repair. Its WAL store, acceptor, log service, catch-up and repairer
 * are those of production. Its pages are only their applied LSN, so ingest and the steps of a rebuild are modelled.
 */
import assert from 'node:assert/strict';
import type { Logger } from 'pino';
import { lastSegmentAt } from '../../src/engine/control/state.js';
import { isDbError } from '../../src/base/errors.js';
import { LogStore } from '../../src/engine/log/index.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { Acceptor, type EpochHistory, type IdentityRecord } from '../../src/engine/quorum/index.js';
import type { Copy } from '../../src/engine/repair/condition.js';
import type { Identity } from '../../src/storage/identity.js';
import { LogService } from '../../src/storage/volume/log/log-service.js';
import type { Peers } from '../../src/storage/volume/members/peers.js';
import { CatchUp } from '../../src/storage/volume/repair/catch-up.js';
import { Repairer, type RepairerParts } from '../../src/storage/volume/repair/repairer.js';
import type { MemoryDirectory } from './repair-disk.js';

export const SEGMENT = 2000;
export const IDS = ['1', '2', '3'];
export const REJOIN_QUORUM = 2;

/** Each byte depends on its LSN and its epoch. */
export function walBytes(history: EpochHistory, begin: number, end: number): Buffer {
  const bytes = Buffer.alloc(end - begin);
  for (const [i, { epoch, startLsn }] of history.entries()) {
    const until = Math.min(end, history[i + 1]?.startLsn ?? end);
    for (let at = Math.max(begin, startLsn); at < until; at++)
      bytes[at - begin] = 1 + ((at + 7 * epoch) % 251);
  }
  return bytes;
}

export const segmentAt = (at: Lsn): Lsn =>
  lastSegmentAt(at, { segmentSize: SEGMENT, lastRecordLsn: lsn(at - 1) });

/** What survives a crash. */
export interface Disk {
  wal: MemoryDirectory;
  identity: IdentityRecord | null;
  /** 0: there are no pages. */
  flushedLsn: Lsn;
  /** Garbage collection has given up the WAL before it. */
  neededFrom: Lsn;
  hasLostPageFile: boolean;
  arePagesDiscarded: boolean;
}

export type Status = Copy & { voter: boolean; commitLsn: Lsn; promisedEpoch: number; promisedWriter: string };

/** Changes production code, to show that the simulation finds that. */
export type Bug = (node: SimNode, parts: RepairerParts) => void;

const NOTHING = (): void => undefined;
const LOGGER = {
  info: NOTHING,
  warn: NOTHING,
  error: (about: { err?: unknown }) => assert.ifError(about.err),
} as unknown as Logger;

export class SimNode {
  readonly acceptor: Acceptor;
  readonly logService: LogService;
  readonly catchUp: CatchUp;
  readonly repairer: Repairer;
  appliedLsn: Lsn;
  arePagesDamaged: boolean;
  /** The peers as gossip has last shown them. */
  private known: { node: SimNode; status: Status }[] = [];

  private constructor(
    readonly id: string,
    readonly disk: Disk,
    readonly log: LogStore,
    private readonly running: () => SimNode[],
    bug?: Bug,
  ) {
    this.appliedLsn = disk.flushedLsn;
    this.arePagesDamaged = disk.hasLostPageFile;
    const hasNoPages = disk.flushedLsn === 0 && !disk.arePagesDiscarded;
    const record = disk.identity && {
      ...disk.identity,
      amnesia: disk.identity.amnesia || hasNoPages || log.hasLostEnd,
    };
    this.acceptor = Acceptor.recover(record, log.logState, disk.flushedLsn);
    disk.identity = this.acceptor.identity;
    const identity = {
      save: (saved: IdentityRecord) => this.write({ identity: saved }),
    } as unknown as Identity;
    const events = {
      onReadable: NOTHING,
      onCut: NOTHING,
      onGap: NOTHING,
      onWrite: NOTHING,
      onConfiguration: NOTHING,
    };
    const faults = { onWriteFailed: assert.ifError, onFatal: assert.ifError, isFull: () => false };
    const hooks = { ...events, ...faults, isAwaited: () => false, appliedLsn: () => this.appliedLsn };
    this.logService = new LogService(this.acceptor, log, identity, hooks, LOGGER);
    const live = <T extends object>(target: T, getters: Record<string, () => unknown>): never =>
      Object.defineProperties(
        target,
        Object.fromEntries(Object.entries(getters).map(([key, get]) => [key, { get }])),
      ) as never;
    const peers: Peers = live({ refresh: async () => this.gossip() }, { connected: () => this.connected });
    const parts: RepairerParts = {
      ...{ nodeId: id, acceptor: this.acceptor, log, logService: this.logService, peers },
      pages: live(
        {
          isWritable: true,
          controlSnapshot: () => ({ state: { segmentSize: SEGMENT } }),
          flush: async () => this.flush(),
        },
        { appliedLsn: () => this.appliedLsn, lastRecordLsn: () => Math.max(0, this.appliedLsn - 1) },
      ),
      ingest: { error: null },
      rebuild: live(
        { pagesDamaged: () => (this.arePagesDamaged = true) },
        {
          pagesReady: () => this.appliedLsn > 0,
          pagesSound: () => this.appliedLsn > 0 && !this.arePagesDamaged,
        },
      ),
      voters: () => IDS,
      rejoinQuorum: () => REJOIN_QUORUM,
      isShort: () => false,
      announcedLsn: () => lsn(0),
      neededFrom: () => disk.neededFrom,
      onStep: NOTHING,
    };
    bug?.(this, parts);
    this.repairer = new Repairer(parts, LOGGER);
    const options = {
      nextRepair: () => this.repairer.next,
      segmentSize: () => null,
      ...faults,
      onHealed: NOTHING,
    };
    this.catchUp = new CatchUp(this.acceptor, log, this.logService, () => peers, options, LOGGER);
  }

  /** `first`: the history of a new volume. */
  static async start(
    id: string,
    disk: Disk,
    running: () => SimNode[],
    bug?: Bug,
    first?: EpochHistory,
  ): Promise<SimNode> {
    let node: SimNode | undefined;
    const onDamage = (): void => node?.logService.damaged();
    const options = {
      volumeId: 'v',
      nodeId: id,
      fs: disk.wal,
      fileBytes: 2000,
      cacheBytes: 0,
      indexFile: 'index',
      syncedLsn: lsn(Math.max(disk.identity?.floor.scl ?? 0, disk.flushedLsn)),
      onDamage,
    };
    const log = await LogStore.open('log', options).catch((err: unknown) => {
      if (!isDbError(err, 'LOG_MISSING')) throw err;
      return LogStore.create('log', options, first?.[0]!.startLsn ?? lsn(0), first ?? []);
    });
    return (node = new SimNode(id, disk, log, running, bug));
  }

  get status(): Status {
    const { log, appliedLsn } = this;
    const { learner, commitLsn, promisedEpoch, promisedTo: promisedWriter } = this.acceptor.state;
    const wal = {
      history: log.durableHistory,
      logStart: log.startLsn,
      scl: log.durableEnd,
      damaged: [...log.damages],
    };
    return {
      ...wal,
      appliedLsn,
      ingestError: null,
      voter: learner === null,
      commitLsn,
      promisedEpoch,
      promisedWriter,
    };
  }

  /** `unheard`: a peer that has yet to connect. */
  gossip(unheard?: string): void {
    this.known = this.others
      .filter(({ id }) => id !== unheard)
      .map((node) => ({ node, status: node.status }));
  }

  /** Throws LOG_DAMAGED and LOG_OUT_OF_RANGE. */
  async read(begin: Lsn, end: Lsn): Promise<Buffer> {
    const bytes = await this.log.readAsync(begin, end);
    assert.ok(bytes.equals(walBytes(this.log.history, begin, end)), `node ${this.id} serves wrong WAL`);
    return bytes;
  }

  async ingest(): Promise<void> {
    const { readableLsn } = this.acceptor;
    if (this.appliedLsn === 0 || readableLsn <= this.appliedLsn) return;
    await this.read(this.appliedLsn, readableLsn);
    this.appliedLsn = readableLsn;
  }

  flush(): void {
    this.write({ flushedLsn: this.appliedLsn });
  }

  /** Keeps nothing for peers or history. */
  async collectGarbage(): Promise<void> {
    const { flushedLsn } = this.disk;
    if (flushedLsn === 0) return;
    this.write({ neededFrom: lsn(Math.min(segmentAt(flushedLsn), this.log.durableEnd)) });
    await this.log.dropBefore(this.disk.neededFrom);
  }

  /** Takes the next step of volume/repair/rebuild.ts. */
  async rebuild(): Promise<void> {
    this.gossip();
    const { action } = this.repairer.next;
    const isAmnesic = this.acceptor.learner === 'amnesia';
    const sources = this.others.filter(
      (node) => node.status.voter && node.appliedLsn > 0 && !node.arePagesDamaged,
    );
    const source = sources.sort((a, b) => b.appliedLsn - a.appliedLsn)[0];
    const hasWork = action === 'rebuild' ? isAmnesic : action === 'copy pages';
    if (hasWork && source) await this.copyFrom(source, action === 'rebuild');
    const { log, appliedLsn } = this;
    const isWhole = appliedLsn > 0 && log.startLsn <= appliedLsn && appliedLsn <= log.durableEnd && !hasWork;
    if (isWhole && log.damages.every(({ begin, end }) => begin === end)) this.logService.rejoin();
  }

  /** Saves the end of the WAL, which production does every 10 s. */
  saveFloor(): void {
    this.write({ identity: this.acceptor.identity });
  }

  private async copyFrom({ appliedLsn, log }: SimNode, needsLog: boolean): Promise<void> {
    const at = this.appliedLsn || appliedLsn;
    if (this.arePagesDamaged && this.appliedLsn > 0) return this.discardPages();
    if (needsLog && log.startLsn > at) return this.discardPages();
    if (at > appliedLsn) return;
    if (needsLog) {
      this.flush();
      return this.logService.rebase(lsn(Math.max(segmentAt(at), log.startLsn)), log.durableHistory);
    }
    if (this.appliedLsn > 0 || this.log.startLsn > at) return;
    this.write({ flushedLsn: at, arePagesDiscarded: false });
    [this.appliedLsn, this.arePagesDamaged] = [at, false];
  }

  private discardPages(): void {
    this.write({ arePagesDiscarded: true });
    this.write({ flushedLsn: lsn(0), hasLostPageFile: false });
    this.appliedLsn = lsn(0);
  }

  private write(change: Partial<Disk>): void {
    this.disk.wal.onChange();
    Object.assign(this.disk, change);
  }

  private get others(): SimNode[] {
    return this.running().filter((node) => node.id !== this.id);
  }

  private get connected(): object[] {
    return this.known
      .filter(({ node }) => this.others.includes(node))
      .map(({ node, status }) => {
        const readLog = async ({ begin, end }: { begin: Lsn; end: Lsn }): Promise<object> => ({
          begin,
          history: node.log.durableHistory,
          bytes: await node.read(begin, lsn(Math.min(end, node.log.durableEnd))),
        });
        return { id: node.id, status, client: { readLog } };
      });
  }
}
