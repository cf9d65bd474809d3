/**
 * The subscriptions that a copy inherits. They name the original's slots on the publisher, so a copy that ran
 * one would confirm changes that the original never gets. They are disabled in the pages of pg_subscription,
 * before PostgreSQL starts: its launcher would be faster than any statement.
 */
import { BKPIMAGE_APPLY } from '../wal/format.js';
import { ForkNumber, Rmgr, type RelFileLocator } from '../wal/types.js';
import type { DataDirFrame } from '../pages/types.js';
import type { NewRecord } from '../control/append.js';
import { currentRows, nameAt, sharedCatalog, tuplesOf, type CatalogSource } from './catalog.js';

const PG_SUBSCRIPTION = 6100;
const PG_DATABASE = 1262;
/** Offsets of fixed columns (catalog/pg_subscription.h and pg_database.h, PostgreSQL 18). */
const AT = { subdbid: 4, subname: 16, subenabled: 84, datname: 4 };

export const XLOG_FPI = 0xb0;

export interface Subscription {
  readonly database: string;
  readonly name: string;
}

/** The file of pg_subscription, which holds the subscriptions of all databases. Throws RELMAP_BAD. */
export function subscriptionCatalog(relmaps: DataDirFrame['relmaps']): RelFileLocator {
  return sharedCatalog(relmaps, PG_SUBSCRIPTION);
}

/**
 * Clears subenabled in every row version on a page of pg_subscription, including one that a prepared
 * transaction has yet to commit. Returns whether the page changed.
 */
export function disableOnPage(page: Buffer): boolean {
  const enabled = tuplesOf(page).filter(({ data }) => data[AT.subenabled] !== 0);
  for (const { data } of enabled) data[AT.subenabled] = 0;
  return enabled.length > 0;
}

/** The WAL records that disable all subscriptions: an image of each page that has an enabled one. */
export async function disablingRecords(source: CatalogSource): Promise<NewRecord[]> {
  const rel = subscriptionCatalog(source.relmaps);
  return (await source.pages(rel)).flatMap((image, blkno) => {
    if (!disableOnPage(image)) return [];
    const block = { ...rel, id: 0, fork: ForkNumber.main, blkno, image, imageInfo: BKPIMAGE_APPLY };
    return { rmid: Rmgr.XLOG, info: XLOG_FPI, xid: 0, mainData: Buffer.alloc(0), blocks: [block] };
  });
}

export async function hasEnabledSubscription(source: CatalogSource): Promise<boolean> {
  return [...(await currentRows(source, PG_SUBSCRIPTION)).values()].some((row) => row[AT.subenabled] !== 0);
}

/** Lists the subscriptions of all databases, enabled or not, ordered by database and name. */
export async function listSubscriptions(source: CatalogSource): Promise<Subscription[]> {
  const rows = await currentRows(source, PG_SUBSCRIPTION);
  if (rows.size === 0) return [];
  const databases = await currentRows(source, PG_DATABASE);
  return [...rows.values()]
    .map((row) => ({
      // PostgreSQL refuses to drop a database that has a subscription.
      database: nameAt(databases.get(row.readUInt32LE(AT.subdbid))!, AT.datname),
      name: nameAt(row, AT.subname),
    }))
    .sort((a, b) => a.database.localeCompare(b.database) || a.name.localeCompare(b.name));
}

/** The lines that tell the user of a copy about its subscriptions; none if it has none. */
export function subscriptionNotice(subscriptions: readonly Subscription[]): string[] {
  if (subscriptions.length === 0) return [];
  const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;
  const each = (statements: (name: string) => string): string[] =>
    subscriptions.map(
      ({ database, name }) => `    in database ${quoted(database)}: ${statements(quoted(name))}`,
    );
  return [
    "warning: subscriptions are disabled here: they use the original's replication slots, which send each change only once.",
    '  Enable one only if no other server uses its slot. Changes that the slot has sent since this state will not be sent again:',
    ...each((name) => `ALTER SUBSCRIPTION ${name} ENABLE;`),
    '  In a branch, the publisher must also be allowed, with "aurora branch allow".',
    "  DROP SUBSCRIPTION alone would drop the original's slot on the publisher. To drop one and keep the slot:",
    ...each((name) => `ALTER SUBSCRIPTION ${name} SET (slot_name = NONE); DROP SUBSCRIPTION ${name};`),
  ];
}
