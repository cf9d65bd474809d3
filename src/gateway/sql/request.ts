/** Reads the statements of an HTTP request, and how they are to be run and answered. Pure. */
import type { IncomingHttpHeaders } from 'node:http';
import { malformed, quotedName, refused, unsupported } from './errors.js';
import { indexNumbers, parameterText } from './parameters.js';

/** The protocol has 16 bits for their number. */
const PARAMETERS_MAX = 65_535;
/** Parsed JSON takes up to 100 bytes for a value, however short its text is. */
export const VALUES_MAX = 200_000;

const ISOLATION_LEVELS = new Map([
  ['ReadUncommitted', 'isolation level read uncommitted'],
  ['ReadCommitted', 'isolation level read committed'],
  ['RepeatableRead', 'isolation level repeatable read'],
  ['Serializable', 'isolation level serializable'],
]);
/** The headers of a transaction, and for each of their values the words after BEGIN. */
const TRANSACTION_MODES: Readonly<Record<string, ReadonlyMap<string, string>>> = {
  'neon-batch-isolation-level': ISOLATION_LEVELS,
  // "false" is also what a client means by nothing, so it must not override default_transaction_read_only.
  'neon-batch-read-only': new Map(Object.entries({ true: 'read only', false: '' })),
  'neon-batch-deferrable': new Map(Object.entries({ true: 'deferrable', false: '' })),
};
const BOOLEANS = new Map(Object.entries({ true: true, false: false }));
/** All headers that the driver may send. Older drivers permit a shared session with Neon-Pool-Opt-In, but need none. */
export const REQUEST_HEADERS = [
  ...['authorization', 'content-type', 'neon-connection-string', 'neon-raw-text-output', 'neon-array-mode'],
  ...['neon-pool-opt-in', 'neon-request-id', ...Object.keys(TRANSACTION_MODES)],
];

export interface Statement {
  readonly query: string;
  readonly params: readonly (string | null)[];
  /** Its rows are arrays, and not objects. */
  readonly arrayMode: boolean;
}

export interface Work {
  readonly statements: readonly Statement[];
  readonly isBatch: boolean;
  /** The statement that begins their transaction; null: this is a single query without a mode. */
  readonly begin: string | null;
  /** All values are returned as PostgreSQL's text. */
  readonly isRawText: boolean;
}

export function workOf(headers: IncomingHttpHeaders, body: string): Work {
  const unknown = Object.keys(headers).find(
    (name) => name.startsWith('neon-') && !REQUEST_HEADERS.includes(name),
  );
  if (unknown !== undefined) throw unsupported(`the header ${quotedName(unknown)} is not supported`);
  const modes = Object.entries(TRANSACTION_MODES).flatMap(
    ([name, values]) => choiceOf(headers, name, values) || [],
  );
  const isRawText = choiceOf(headers, 'neon-raw-text-output', BOOLEANS) ?? false;
  const arrayMode = choiceOf(headers, 'neon-array-mode', BOOLEANS) ?? false;

  let { queries, isBatch } = queriesIn(body);
  let numbers: readonly string[] = [];
  if (queries.some(({ params }) => params.some((one) => one !== null && typeof one !== 'string'))) {
    const indexed = indexNumbers(body);
    ({ numbers } = indexed);
    ({ queries, isBatch } = queriesIn(indexed.json));
  }
  const statements = queries.map((one) => ({
    query: one.query,
    params: one.params.map((value) => parameterText(value, numbers)),
    arrayMode: one.arrayMode ?? arrayMode,
  }));
  const begin = isBatch || modes.length > 0 ? ['begin', ...modes].join(' ') : null;
  return { statements, isBatch, begin, isRawText };
}

function choiceOf<T>(
  headers: IncomingHttpHeaders,
  name: string,
  values: ReadonlyMap<string, T>,
): T | undefined {
  if (headers[name] === undefined) return undefined;
  const value = values.get(String(headers[name]));
  if (value !== undefined) return value;
  throw malformed(`the header ${name} must be one of ${[...values.keys()].join(', ')}`);
}

interface Query {
  readonly query: string;
  readonly params: readonly unknown[];
  readonly arrayMode: boolean | null;
}

function queriesIn(body: string): { queries: Query[]; isBatch: boolean } {
  const parsed = parseJson(body);
  const { queries, ...others } = fieldsOf(parsed);
  if (queries === undefined) return { queries: [queryOf(parsed)], isBatch: false };
  if (!Array.isArray(queries)) throw malformed('"queries" must be an array');
  assertNone(others, 'beside "queries"');
  return { queries: queries.map(queryOf), isBatch: true };
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw malformed("the request's body is not valid JSON"); // the parser's message quotes the text
  }
}

function fieldsOf(value: unknown): Record<string, unknown> {
  if (typeof value === 'object' && value !== null && !Array.isArray(value))
    return value as Record<string, unknown>;
  throw malformed('a query must be an object with the field "query"');
}

function assertNone(fields: object, where: string): void {
  const [name] = Object.keys(fields);
  if (name !== undefined) throw unsupported(`the field ${quotedName(name)} is not supported ${where}`);
}

function queryOf(value: unknown): Query {
  const { query, params = null, arrayMode = null, ...others } = fieldsOf(value);
  if (typeof query !== 'string' || query.includes('\0'))
    throw malformed('"query" must be a string without zero bytes');
  if (params !== null && !Array.isArray(params)) throw malformed('"params" must be an array');
  if (arrayMode !== null && typeof arrayMode !== 'boolean') throw malformed('"arrayMode" must be a boolean');
  assertNone(others, 'in a query');
  if (params !== null && params.length > PARAMETERS_MAX)
    throw refused({ sqlstate: '54000', message: `a query has more than ${PARAMETERS_MAX} parameters` });
  return { query, params: params ?? [], arrayMode };
}
