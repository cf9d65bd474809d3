/** Finds the tables and sequences of extensions that differ on main. Neither copies nor the stream bring their contents. */
import { errorMessage } from '../../base/errors.js';
import { WITH_COMMON_TEXT, type Connections } from './sessions/connections.js';
import { isRefusal, literal, type Session } from './sessions/session.js';
import { inSnapshot } from './tables.js';

/** The condition selects the rows that pg_dump would dump. Other tables may have rows of the user's too. */
const TABLES = `select c.oid::regclass, extname, coalesce(extcondition[array_position(extconfig, c.oid)], ''), relkind
  from pg_extension e join pg_depend on refclassid = e.tableoid and refobjid = e.oid and deptype = 'e'
    join pg_class c on classid = c.tableoid and objid = c.oid and relkind in ('r', 'S') order by c.oid::regclass::text`;

/** Returns lines for Verified.missing. An extension that main lacks is named elsewhere, or is the service's. */
export function lackingExtensionRows(
  connections: Connections,
  snapshot: string,
  main: Session,
): Promise<string[]> {
  return connections.during(async (inner) => {
    const source = await inner.source();
    const lines: string[] = [];
    for (const [table, extension, condition, kind] of await source.query(
      `${inSnapshot(snapshot)}; ${TABLES}`,
    )) {
      if ((await main.value(`select to_regclass(${literal(table!)})`)) === null) continue;
      const digest = `select count(*), sum(hashtextextended(r::text collate "C", 0))
        from (select ${kind === 'S' ? 'last_value, is_called' : '*'} from only ${table} ${condition}) r`;
      const label = `${kind === 'S' ? 'values' : 'rows'} of ${table}, which belongs to extension ${extension}`;
      try {
        const [there] = await source.query(`savepoint one; ${digest}`);
        if (String(there) !== String((await main.query(WITH_COMMON_TEXT + digest))[0]))
          lines.push(`${label}: they are not followed, so copy them with pg_dump after the promotion`);
      } catch (err) {
        if (!isRefusal(err)) throw err;
        await source.query('rollback to one');
        lines.push(`${label}: they are not followed, and could not be compared on ${errorMessage(err)}`);
      }
    }
    return lines;
  });
}
