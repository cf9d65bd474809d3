/**
 * Polls PostgreSQL for the state of its replication slots, for status and metrics, and removes the WAL that
 * they hold from the local disk. Invalidates those whose WAL storage has trimmed.
 */
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, lsn } from '../../engine/lsn.js';
import type { VolumeSessions } from '../postgres/sessions.js';
import { SHIPPER_NAME } from '../postgres/settings.js';
import type { OldLog } from './old-log.js';
import type { SlotKeeper } from './slot-keeper.js';

const EVERY_MS = 5000;
/** The keeper learns of a change before PostgreSQL shows it. */
const AFTER_CHANGE_MS = 200;
/** A slot is reported as a problem when it has used this share of max_slot_wal_keep_size. */
const WARN_SHARE = 0.75;

const WAL_END = `case when pg_catalog.pg_is_in_recovery() then pg_catalog.pg_last_wal_replay_lsn()
  else pg_catalog.pg_current_wal_flush_lsn() end`;
/** `spare`: PostgreSQL itself needs no WAL before it, and wal_keep_size keeps none. */
const QUERY = `select
    (select redo_lsn - '0/0' from pg_catalog.pg_control_checkpoint())
      - pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_keep_size')) as spare,
    array(select (restart_lsn - '0/0')::text from pg_catalog.pg_replication_slots
      where slot_name <> '${SHIPPER_NAME}' and invalidation_reason is null and restart_lsn is not null) as positions,
    (select pg_catalog.json_agg(one order by name) from (
      select s.slot_name as name, s.slot_type as type, s.plugin, s.database, s.temporary, s.active,
        pg_catalog.concat_ws(' at ', nullif(r.application_name, ''), pg_catalog.host(r.client_addr)) as consumer,
        s.inactive_since as "inactiveSince",
        greatest(${WAL_END} - coalesce(s.confirmed_flush_lsn, s.restart_lsn), 0) as "behindBytes",
        case when s.invalidation_reason is null then greatest(${WAL_END} - s.restart_lsn, 0) else 0 end as "heldBytes",
        s.safe_wal_size as "safeBytes", greatest(pg_catalog.age(s.xmin), pg_catalog.age(s.catalog_xmin), 0) as "heldTransactions",
        s.invalidation_reason as lost
      from pg_catalog.pg_replication_slots s left join pg_catalog.pg_stat_replication r on r.pid = s.active_pid
      where s.slot_name <> '${SHIPPER_NAME}') one) as slots`;

const LOSSES: Readonly<Record<string, string>> = {
  wal_removed: 'its WAL is gone (max_slot_wal_keep_size, a nearly full disk, or lost files)',
  idle_timeout: 'it was unused for idle_replication_slot_timeout',
  wal_level_insufficient: 'a primary ran without wal_level = logical',
};

export interface SlotStatus {
  name: string;
  type: 'logical' | 'physical';
  plugin: string | null;
  database: string | null;
  temporary: boolean;
  active: boolean;
  /** The application and address of the WAL sender's client; empty without one. */
  consumer: string;
  /** ISO 8601. A start of the primary counts as a use. */
  inactiveSince: string | null;
  /** WAL that the consumer has not confirmed. */
  behindBytes: number;
  /** WAL that the storage nodes keep for the slot. */
  heldBytes: number;
  /** WAL that may still be written before the slot is lost; null: no limit, or it is lost. */
  safeBytes: number | null;
  /** The age, in transactions, of the oldest one whose dead rows the slot protects from VACUUM. */
  heldTransactions: number;
  /** PostgreSQL's invalidation_reason; null while the slot can be used. */
  lost: string | null;
}

export interface SlotWatchOptions {
  readonly sessions: Pick<VolumeSessions, 'run' | 'close'>;
  readonly log: Logger;
  /** Set on a primary. A replica's slots exist only in its data directory. */
  readonly stored?: {
    readonly keeper: SlotKeeper;
    readonly oldLog: OldLog;
    readonly segmentSize: number;
    /** Descriptions of the settings that this start has raised for the slots. */
    readonly raised: readonly string[];
  };
}

export class SlotWatch {
  slots: readonly SlotStatus[] = [];
  private timer: NodeJS.Timeout | undefined;
  private checking: Promise<void> = Promise.resolve();
  private isChangeDue = false;
  private isClosed = false;
  private lastError = '';

  constructor(private readonly options: SlotWatchOptions) {}

  /** Slots that are lost or soon will be, with the remedy; null: none. */
  get problem(): string | null {
    const raised = this.slots.length > 0 ? (this.options.stored?.raised ?? []) : [];
    return [...this.slots.flatMap((slot) => problemOf(slot) ?? []), ...raised].join('; ') || null;
  }

  /** Costs nothing while there are no slots. */
  start(): void {
    this.options.stored?.keeper.on('changed', () => this.changed());
    if (this.storedCount > 0) this.schedule(0);
  }

  /** Schedules a check of the slots, which then repeats for as long as there are any. */
  changed(): void {
    if (!this.isChangeDue) this.schedule(AFTER_CHANGE_MS);
    this.isChangeDue = true;
  }

  private get storedCount(): number {
    return this.options.stored?.keeper.slots.length ?? 0;
  }

  /** Safe to repeat. */
  async close(): Promise<void> {
    this.isClosed = true;
    clearTimeout(this.timer);
    await this.options.sessions.close();
    await this.checking;
  }

  private schedule(afterMs: number): void {
    clearTimeout(this.timer);
    if (this.isClosed) return;
    this.timer = setTimeout(() => {
      this.checking = this.checking.then(() => this.round());
    }, afterMs);
  }

  private async round(): Promise<void> {
    const { log } = this.options;
    this.isChangeDue = false;
    try {
      await this.check();
      this.lastError = '';
    } catch (err) {
      const message = errorMessage(err);
      if (!this.isClosed && message !== this.lastError)
        log.warn({ err: message }, 'the replication slots could not be checked');
      this.lastError = message;
    }
    if (!this.isChangeDue && this.storedCount + this.slots.length > 0) this.schedule(EVERY_MS);
  }

  private async check(): Promise<void> {
    const { stored, sessions, log } = this.options;
    const [row] = (await sessions.run(QUERY)) as [
      { spare: string; positions: string[]; slots: SlotStatus[] | null },
    ];
    const known = new Set(this.slots.filter(({ lost }) => lost !== null).map(({ name }) => name));
    this.slots = row.slots ?? [];
    for (const slot of this.slots)
      if (slot.lost !== null && !known.has(slot.name))
        log.warn({ code: 'SLOT_LOST', slot: slot.name, reason: slot.lost }, problemOf(slot)!);
    if (!stored) return;
    const { keeper, oldLog, segmentSize } = stored;
    const needed = row.positions.map(Number).map((at) => lsn(at - (at % segmentSize)));
    if (needed.length === 0) return;
    keeper.slotsFrom = await oldLog.trim(needed, lsn(Math.max(0, Number(row.spare))));
    if (keeper.slotsFrom === INVALID_LSN) return;
    // Until it is invalidated, such a slot would keep all new WAL on this disk, and dead rows too.
    log.error(
      { before: formatLsn(keeper.slotsFrom) },
      'the disks have no space for the WAL of replication slots',
    );
    try {
      await sessions.run('checkpoint');
    } finally {
      keeper.slotsFrom = INVALID_LSN;
    }
    this.changed();
  }
}

function problemOf({ name, lost, heldBytes, safeBytes }: SlotStatus): string | null {
  const drop = `select pg_drop_replication_slot('${name}')`;
  if (lost !== null)
    return `replication slot "${name}" is lost: ${LOSSES[lost] ?? lost}. Run ${drop}, and let its consumer start from a new copy`;
  if (safeBytes === null || heldBytes < (heldBytes + safeBytes) * WARN_SHARE) return null;
  return `replication slot "${name}" is near max_slot_wal_keep_size: start its consumer, or raise the limit`;
}
