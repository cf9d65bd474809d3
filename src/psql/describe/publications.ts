/** \dRp+: publications with what they publish. */
import { textTable } from '../print/types.js';
import { execute } from '../queries/run.js';
import type { Session } from '../session.js';
import { description, owner, when, type Columns } from './columns.js';
import { patternConditions } from './pattern.js';

/** The columns that \dRp and \dRp+ share. */
export const publicationColumns = (major: number): Columns => [
  owner('pubowner'),
  ['All tables', 'puballtables'],
  ...when(major >= 19, ['All sequences', 'puballsequences']),
  ['Inserts', 'pubinsert'],
  ['Updates', 'pubupdate'],
  ['Deletes', 'pubdelete'],
  ['Truncates', 'pubtruncate'],
  ...when(major >= 18, [
    'Generated columns',
    "CASE pubgencols WHEN 'n' THEN 'none' WHEN 's' THEN 'stored' END",
  ]),
  ['Via root', 'pubviaroot'],
];

export async function describePublications(session: Session, pattern: string | null): Promise<boolean> {
  const matched = patternConditions(session, pattern, { name: 'pubname', maxParts: 1 });
  if (!matched) return false;
  const major = session.serverMajor;
  const columns = [...publicationColumns(major), ...when(major >= 19, description('oid', 'pg_publication'))];
  const found = await execute(
    session,
    `SELECT oid, pubname, ${columns.map(([, expression]) => expression).join(', ')}
FROM pg_catalog.pg_publication${matched.length > 0 ? `\nWHERE ${matched.join(' AND ')}` : ''}\nORDER BY 2;`,
  );
  if (!found) return false;
  if (found.rows.length === 0) {
    const what = pattern === null ? 's.' : ` named "${pattern}".`;
    if (!session.settings.quiet) session.error(`Did not find any publication${what}`);
    return false;
  }
  for (const [oid, name, ...values] of found.rows) {
    const isOfAll = values[1] === 't';
    const lines = isOfAll && major < 19 ? [] : await contents(session, oid!, isOfAll);
    if (!lines) return false;
    const footers = lines.length > 0 ? lines : null;
    const cells = values.map((value) => value ?? '');
    const headers = columns.map(([header]) => header);
    const table = textTable(headers, [cells]);
    await session.printTable({ ...table, title: `Publication ${name}`, footers });
  }
  return true;
}

/** Tables, with the columns and rows that are chosen, and schemas of one publication. One of all tables lists only its exceptions. */
async function contents(session: Session, oid: string, isOfAll: boolean): Promise<string[] | null> {
  const tables = await execute(
    session,
    `SELECT n.nspname, c.relname, pg_catalog.pg_get_expr(pr.prqual, c.oid),
  (SELECT pg_catalog.string_agg(a.attname, ', ' ORDER BY s.i) FROM pg_catalog.generate_series(0, pg_catalog.array_upper(pr.prattrs::pg_catalog.int2[], 1)) AS s(i)
    JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum = pr.prattrs[s.i])
FROM pg_catalog.pg_publication_rel pr JOIN pg_catalog.pg_class c ON c.oid = pr.prrelid
  JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE pr.prpubid = '${oid}' ORDER BY 1, 2;`,
  );
  const schemas =
    tables &&
    (await execute(
      session,
      `SELECT n.nspname FROM pg_catalog.pg_namespace n JOIN pg_catalog.pg_publication_namespace pn ON n.oid = pn.pnnspid
WHERE pn.pnpubid = '${oid}' ORDER BY 1;`,
    ));
  if (!schemas) return null;
  const lines: string[] = [];
  if (tables.rows.length > 0) lines.push(isOfAll ? 'Except tables:' : 'Tables:');
  for (const [schema, table, condition, columns] of tables.rows)
    lines.push(
      `    "${schema}.${table}"${columns === null ? '' : ` (${columns})`}${condition === null ? '' : ` WHERE ${condition}`}`,
    );
  if (schemas.rows.length > 0) lines.push('Tables from schemas:');
  for (const [schema] of schemas.rows) lines.push(`    "${schema}"`);
  return lines;
}
