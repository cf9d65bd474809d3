/** The role as which a cluster's daemons log in. They cannot run a primary without it, and another server may have changed it. */
import type { NewRecord } from '../control/append.js';
import { BKPIMAGE_APPLY } from '../wal/format.js';
import { ForkNumber, Rmgr } from '../wal/types.js';
import { currentRows, nameAt, sharedCatalog, tuplesOf, type CatalogSource } from './catalog.js';
import { XLOG_FPI } from './subscriptions.js';

export const PG_AUTHID = 1260;
/** Offsets of fixed columns (catalog/pg_authid.h). */
const AT = { rolname: 4, rolsuper: 68, rolcanlogin: 72 };

export interface Role {
  readonly isSuperuser: boolean;
  readonly canLogIn: boolean;
}

/** Finds a role among rows of pg_authid. */
export function roleAmong(rows: Iterable<Buffer>, name: string): Role | null {
  const row = [...rows].find((one) => nameAt(one, AT.rolname) === name);
  return row ? { isSuperuser: row[AT.rolsuper] !== 0, canLogIn: row[AT.rolcanlogin] !== 0 } : null;
}

export async function storedRole(source: CatalogSource, name: string): Promise<Role | null> {
  return roleAmong((await currentRows(source, PG_AUTHID)).values(), name);
}

/** Says why the daemons could not use this role, and what to do on the other server. */
export function superuserObstacles(name: string, role: Role | null): string[] {
  const quoted = `"${name.replaceAll('"', '""')}"`;
  const need = `the cluster logs in as superuser ${quoted}`;
  if (!role?.isSuperuser) return [`${need}, and there is no superuser of that name`];
  if (role.canLogIn) return [];
  return [`${need}, which has NOLOGIN: run ALTER ROLE ${quoted} LOGIN; pg_hba.conf can still reject it`];
}

/** The WAL records that give a superuser the attribute LOGIN; none if it has it. */
export async function loginRecords(source: CatalogSource, name: string): Promise<NewRecord[]> {
  const role = await storedRole(source, name);
  if (!role?.isSuperuser || role.canLogIn) return [];
  const rel = sharedCatalog(source.relmaps, PG_AUTHID);
  return (await source.pages(rel)).flatMap((image, blkno) => {
    const versions = tuplesOf(image).filter(({ data }) => nameAt(data, AT.rolname) === name);
    if (versions.length === 0) return [];
    for (const { data } of versions) data[AT.rolcanlogin] = 1;
    const block = { ...rel, id: 0, fork: ForkNumber.main, blkno, image, imageInfo: BKPIMAGE_APPLY };
    return { rmid: Rmgr.XLOG, info: XLOG_FPI, xid: 0, mainData: Buffer.alloc(0), blocks: [block] };
  });
}
