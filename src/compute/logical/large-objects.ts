/** Copies the large objects that differ. Only a superuser may read pg_largeobject, so they are read with lo_get(). */
import type { Trouble } from '../../engine/copies/table-positions.js';
import { isServiceRole, type Scope } from './source/catalog.js';
import type { Connections } from './sessions/connections.js';
import { literal, type Session } from './sessions/session.js';
import { inSnapshot } from './tables.js';

const PIECE_BYTES = 1024 * 1024;
/** Each takes a lock on main. */
const PER_TRANSACTION = 200;

export const hasLargeObjects = async (session: Session): Promise<boolean> =>
  (await session.value('select exists (select from pg_largeobject_metadata)')) === 't';

export type LargeObjects = 'none' | 'readable' | 'unreadable';

export const UNREADABLE_OBJECTS: Trouble = {
  object: 'large objects',
  kind: 'lasting',
  reason: 'the role cannot read all large objects: grant it the roles that own them',
};

export async function stateOfLargeObjects(source: Session): Promise<LargeObjects> {
  const areReadable = await source.value(`select bool_and(pg_has_role(lomowner, 'usage')
      or current_setting('lo_compat_privileges')::bool or exists (
        select from aclexplode(lomacl) where privilege_type = 'SELECT' and (grantee = 0 or pg_has_role(grantee, 'usage'))))
    from pg_largeobject_metadata`);
  return areReadable === null ? 'none' : areReadable === 't' ? 'readable' : 'unreadable';
}

/**
 * A query for the oid of each large object, and the statements that set its owner and privileges. Main lacks the roles
 * of a managed service, so the follower's own role owns their objects, and grants to them are left out.
 */
function rightsOf(scope: Scope): string {
  const ownerOnMain = `case when ${isServiceRole('stored_owner', scope)} then ${literal(scope.role)} else stored_owner end`;
  // They are sorted, so that the texts of the source and of main can be compared.
  const grants = `select format('; grant %s on large object %s to %s%s', privilege_type, m.oid,
      coalesce(quote_ident(rolname), 'public'), case when is_grantable then ' with grant option' end) collate "C"
    from aclexplode(lomacl) left join pg_roles r on r.oid = grantee
    where grantee = 0 or rolname <> owner and not ${isServiceRole('rolname', scope)} order by 1`;
  return `select m.oid, format('alter large object %s owner to %I', m.oid, owner) || array_to_string(array(${grants}), '') as rights
    from pg_largeobject_metadata m, pg_get_userbyid(lomowner) stored_owner, lateral (select ${ownerOnMain}) on_main (owner)`;
}

/** Contents wait for the next refresh, but a revocation must not. */
export class ObjectRights {
  private seen: string | null = null;

  constructor(private readonly main: Session) {}

  /** Removes the objects whose owner or privileges are others at the source. The next refresh brings them back. */
  async follow(
    source: Session,
    { largeObjects, scope }: { largeObjects: LargeObjects; scope: Scope },
  ): Promise<void> {
    if (largeObjects === 'none') return;
    const { main } = this;
    const versions = await source.value(
      'select sum(hashint8(xmin::text::int8 << 32 | oid::int8)) from pg_largeobject_metadata',
    );
    if (versions === this.seen) return;
    await main.query(
      'create temp table if not exists rights (oid oid, rights text); truncate pg_temp.rights',
    );
    await source.copy(`copy (${rightsOf(scope)}) to stdout`, main, 'copy pg_temp.rights from stdin');
    const changed =
      await main.query(`select oid from pg_temp.rights there join (${rightsOf(scope)}) here using (oid)
      where there.rights <> here.rights`);
    for (let done = 0; done < changed.length; done += PER_TRANSACTION)
      await main.query(
        `select lo_unlink(unnest('{${changed.slice(done, done + PER_TRANSACTION).join()}}'::oid[]))`,
      );
    this.seen = versions;
  }
}

/**
 * A query for the oid, size, digest and rights of each large object. An object may be too large for one value, so each
 * step of the recursion hashes one piece together with the digest so far, until a piece is short. OFFSET 0 keeps the
 * planner from calling lo_get() before it has left out the finished objects.
 */
function listing(scope: Scope): string {
  return `with recursive piece (oid, at, bytes, digest) as (
      select oid, -${PIECE_BYTES}::int8, ${PIECE_BYTES}, ''::bytea from pg_largeobject_metadata
      union all select oid, at + ${PIECE_BYTES}, length(data), sha256(digest || data)
      from (select * from piece where bytes = ${PIECE_BYTES} offset 0) p, lo_get(oid, at + ${PIECE_BYTES}, ${PIECE_BYTES}) data)
    select oid, at + bytes, digest, rights from piece join (${rightsOf(scope)}) m using (oid)
    where bytes < ${PIECE_BYTES}`;
}

/** Returns the number of those that were added, replaced or removed. Each is replaced as a whole. */
export function copyLargeObjects(connections: Connections, snapshot: string, scope: Scope): Promise<number> {
  return connections.during(async (inner) => {
    const [source, main] = await Promise.all([inner.source(), inner.main()]);
    await source.query(inSnapshot(snapshot));
    await main.query(`create temp table wanted (oid oid, size int8, digest bytea, rights text);
      create temp table pieces (oid oid, at int8, data bytea) on commit delete rows`);
    await source.copy(`copy (${listing(scope)}) to stdout`, main, 'copy pg_temp.wanted from stdin');
    const count = await main.value(`create temp table differing as
        select row_number() over () as n, oid, w.size, w.rights
        from pg_temp.wanted w full join (${listing(scope)}) p (oid, size, digest, rights) using (oid)
        where (w.digest, w.rights) is distinct from (p.digest, p.rights);
      create index on pg_temp.differing (n); select count(*) from pg_temp.differing`);
    for (let done = 0; done < Number(count); done += PER_TRANSACTION) {
      const batch = `pg_temp.differing where n between ${done + 1} and ${done + PER_TRANSACTION}`;
      await main.query(
        `begin; select lo_unlink(oid) from pg_largeobject_metadata where oid in (select oid from ${batch})`,
      );
      const added = await main.query(
        `select lo_create(oid), size, rights from ${batch} and size is not null`,
      );
      if (added.length > 0) {
        const pieces = `select oid, at, lo_get(oid, at, ${PIECE_BYTES})
          from (values ${added.map(([oid, size]) => `(${oid}::oid, ${size}::int8)`).join()}) objects (oid, size),
            generate_series(0, size - 1, ${PIECE_BYTES}) at`;
        await source.copy(`copy (${pieces}) to stdout`, main, 'copy pg_temp.pieces from stdin');
        const rights = added.map(([, , statements]) => statements).join(';');
        await main.query(`select count(lo_put(oid, at, data)) from pg_temp.pieces; ${rights}`);
      }
      await main.query('commit');
    }
    return Number(count);
  });
}
