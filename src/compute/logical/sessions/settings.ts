/** The settings with which main computes generated columns, indexes and materialized views: those of the source. */
import { isRefusal, literal, textArray, type Session } from './session.js';

/** They change what expressions give, but not how the text that the source sends is read. */
export const COMPUTING_SETTINGS = [
  'TimeZone',
  'DateStyle',
  'IntervalStyle',
  'extra_float_digits',
  'bytea_output',
  'default_text_search_config',
  'lc_numeric',
  'lc_time',
];
/** Amounts of money are sent in the locale C, so only views can have the source's. */
const OF_VIEWS = [...COMPUTING_SETTINGS, 'lc_monetary'];

export type Settings = Readonly<Record<string, string>>;

/** What a new session has there, from the server, the database and our role. */
export async function readSettings(source: Session): Promise<Settings> {
  const rows = await source.query(
    `select name, reset_val from pg_settings where name = any (${textArray(OF_VIEWS)}) order by 1`,
  );
  return Object.fromEntries(rows as [string, string][]);
}

/** `isChanged`: the apply worker must be started again. `leftOut`: see LogicalState. */
export async function giveToSuperuser(
  main: Session,
  settings: Settings,
): Promise<{ isChanged: boolean; leftOut: string[] }> {
  const present = await main.query('select unnest(rolconfig) from pg_roles where rolname = session_user');
  const given = { isChanged: false, leftOut: [] as string[] };
  for (const name of COMPUTING_SETTINGS) {
    const value = settings[name]!;
    if (present.some(([one]) => one === `${name}=${value}`)) continue;
    try {
      await main.query(`alter role session_user set ${name} = ${literal(value)}`);
      given.isChanged = true;
    } catch (err) {
      if (!isRefusal(err)) throw err;
      given.leftOut.push(`setting ${name}: this host lacks ${value}, so main computes with its own`);
    }
  }
  return given;
}

/** Statements that give a transaction the settings that the view's owner would refresh it with, as far as this host can. */
export function settingsOfView(view: string, settings: Settings): string {
  const body = `declare one text; begin
    for one in select entry from (select ${literal(`lc_monetary=${settings['lc_monetary']}`)}, -1
        union all select unnest(setconfig), setdatabase::int8 from pg_db_role_setting
        where setrole = (select relowner from pg_class where oid = ${literal(view)}::regclass)) given (entry, rank)
      where split_part(entry, '=', 1) = any (${textArray(OF_VIEWS)}) or split_part(entry, '=', 1) like '%.%' order by rank
    loop
      begin
        perform set_config(split_part(one, '=', 1), substr(one, strpos(one, '=') + 1), true);
      exception when invalid_parameter_value then
        raise warning 'a materialized view is computed without the setting %', one;
      end;
    end loop; end`;
  return `do ${literal(body)}`;
}
