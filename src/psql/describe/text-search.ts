/** \dF+ and \dFp+: what text search configurations and parsers are made of, a table or two for each. */
import pg from 'pg';
import { resultTable } from '../print/result.js';
import { execute } from '../queries/run.js';
import type { Session } from '../session.js';
import { inSchema, patternConditions } from './pattern.js';

/** The kind of object that a command lists: its catalog, and its name in singular and plural. */
interface Kind {
  catalog: string;
  columns: string;
  from: string;
  name: string;
  visible: string;
  one: string;
  orderBy: string;
}

/**
 * The rows of objects that fit the pattern; none of them is
 * an error, as in psql. Null when there is nothing to show.
 */
async function find(session: Session, pattern: string | null, kind: Kind): Promise<string[][] | null> {
  const matched = patternConditions(session, pattern, inSchema('n.nspname', kind.name, kind.visible));
  if (!matched) return null;
  const where = matched.length > 0 ? `\nWHERE ${matched.join('\n  AND ')}` : '';
  const result = await execute(
    session,
    `SELECT o.oid, n.nspname, ${kind.columns}\nFROM pg_catalog.${kind.catalog} o
  LEFT JOIN pg_catalog.pg_namespace n ON n.oid = ${kind.from}${where}\nORDER BY ${kind.orderBy};`,
  );
  if (!result) return null;
  if (result.rows.length > 0) return result.rows as string[][];
  if (!session.settings.quiet)
    session.error(
      pattern === null
        ? `Did not find any ${kind.one}s.`
        : `Did not find any ${kind.one} named "${pattern}".`,
    );
  return null;
}

/** Prints a query's rows under a title. */
async function print(session: Session, sql: string, title: string, defaultFooter: boolean): Promise<boolean> {
  const result = await execute(session, sql);
  if (!result) return false;
  await session.printTable({
    ...resultTable(result.fields, result.rows, session.print),
    title,
    defaultFooter,
  });
  return true;
}

const PARSER: Kind = {
  catalog: 'pg_ts_parser',
  columns: 'o.prsname',
  from: 'o.prsnamespace',
  name: 'o.prsname',
  visible: 'pg_ts_parser_is_visible(o.oid)',
  one: 'text search parser',
  orderBy: 'o.oid',
};

const PARSER_METHODS: [string, string][] = [
  ['Start parse', 'prsstart'],
  ['Get next token', 'prstoken'],
  ['End parse', 'prsend'],
  ['Get headline', 'prsheadline'],
  ['Get token types', 'prslextype'],
];

export async function describeParsers(session: Session, pattern: string | null): Promise<boolean> {
  const parsers = await find(session, pattern, PARSER);
  if (!parsers) return false;
  const methods = PARSER_METHODS.map(([label, column], i) => `(${i}, '${label}', p.${column})`).join(', ');
  for (const [oid, schema, name] of parsers) {
    const functions = `SELECT m.label AS "Method", m.function::pg_catalog.regproc AS "Function",
  pg_catalog.obj_description(m.function, 'pg_proc') AS "Description"
FROM pg_catalog.pg_ts_parser p, LATERAL (VALUES ${methods}) AS m(position, label, function)
WHERE p.oid = '${oid}' ORDER BY m.position;`;
    if (!(await print(session, functions, `Text search parser "${schema}.${name}"`, false))) return false;
    const tokens = `SELECT t.alias AS "Token name", t.description AS "Description"
FROM pg_catalog.ts_token_type('${oid}'::pg_catalog.oid) AS t ORDER BY 1;`;
    if (!(await print(session, tokens, `Token types for parser "${schema}.${name}"`, true))) return false;
  }
  return true;
}

const CONFIGURATION: Kind = {
  catalog: 'pg_ts_config',
  columns:
    'o.cfgname, (SELECT pn.nspname FROM pg_catalog.pg_ts_parser p JOIN pg_catalog.pg_namespace pn ON pn.oid = p.prsnamespace WHERE p.oid = o.cfgparser), (SELECT p.prsname FROM pg_catalog.pg_ts_parser p WHERE p.oid = o.cfgparser)',
  from: 'o.cfgnamespace',
  name: 'o.cfgname',
  visible: 'pg_ts_config_is_visible(o.oid)',
  one: 'text search configuration',
  orderBy: '2, 3',
};

export async function describeConfigurations(session: Session, pattern: string | null): Promise<boolean> {
  const configurations = await find(session, pattern, CONFIGURATION);
  if (!configurations) return false;
  for (const [oid, schema, name, parserSchema, parser] of configurations) {
    const mappings = `SELECT t.alias AS "Token",
  pg_catalog.string_agg(m.mapdict::pg_catalog.regdictionary::pg_catalog.text, ',' ORDER BY m.mapseqno) AS "Dictionaries"
FROM pg_catalog.pg_ts_config c JOIN pg_catalog.pg_ts_config_map m ON m.mapcfg = c.oid
  LEFT JOIN LATERAL pg_catalog.ts_token_type(c.cfgparser) AS t ON t.tokid = m.maptokentype
WHERE c.oid = ${pg.escapeLiteral(oid!)} GROUP BY m.maptokentype, t.alias ORDER BY 1;`;
    const title = `Text search configuration "${schema}.${name}"\nParser: "${parserSchema}.${parser}"`;
    if (!(await print(session, mappings, title, false))) return false;
  }
  return true;
}
