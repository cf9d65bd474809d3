/** Reads what Neon's driver sends: who wants which branch, and the statements of an HTTP request. Pure. */
import type { IncomingHttpHeaders } from 'node:http';
import { startupMessage } from '../../pgwire/frames.js';
import { PACKET_BYTES_MAX } from '../../pgwire/startup.js';
import { namingsInHost, namingsInStartup, type Naming } from '../branch-choice.js';
import { malformed, refused } from './errors.js';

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
/** The headers of a batch, and for each of their values the words after BEGIN. */
const TRANSACTION_MODES: Readonly<Record<string, ReadonlyMap<string, string>>> = {
  'neon-batch-isolation-level': ISOLATION_LEVELS,
  // "false" is also what a client means by nothing, so it must not override default_transaction_read_only.
  'neon-batch-read-only': new Map(Object.entries({ true: 'read only', false: '' })),
  'neon-batch-deferrable': new Map(Object.entries({ true: 'deferrable', false: '' })),
};
/** All headers that the driver may send. */
export const REQUEST_HEADERS = [
  ...['authorization', 'content-type', 'neon-connection-string', 'neon-raw-text-output', 'neon-array-mode'],
  ...Object.keys(TRANSACTION_MODES),
];

export interface Credentials {
  readonly namings: readonly Naming[];
  /** The startup packet for the server. */
  readonly packet: Buffer;
  readonly role: string;
  readonly password: string;
}

export interface Statement {
  readonly query: string;
  readonly params: readonly (string | null)[];
}

export interface Work {
  readonly statements: readonly Statement[];
  /** The statement that begins a batch's transaction; null: this is a single query. */
  readonly begin: string | null;
}

/** `host`: the one in the client's connection string. Names below "localhost" need no domain and no DNS. */
export function credentialsOf(
  startup: Buffer,
  password: string,
  host: string,
  domain: string | null,
): Credentials {
  const parsed = startup.length <= PACKET_BYTES_MAX ? namingsInStartup(startup) : null;
  if (parsed === null) throw malformed('invalid startup packet layout');
  const fields = parsed.packet.toString('utf8', 8).split('\0');
  const role = fields[fields.findLastIndex((field, i) => i % 2 === 0 && field === 'user') + 1]!;
  if (password === '')
    throw refused({
      sqlstate: '28P01',
      message: 'no password was given',
      hint: "Put the role's password into the connection string.",
    });
  const inHost = host === domain ? [] : [domain, 'localhost'].flatMap((one) => namingsInHost(host, one));
  return { namings: [...inHost.slice(0, 1), ...parsed.namings], packet: parsed.packet, role, password };
}

export function credentialsInHeaders(headers: IncomingHttpHeaders, domain: string | null): Credentials {
  const { password, host, ...parameters } = parseConnectionString(headers['neon-connection-string']);
  return credentialsOf(startupMessage({ ...parameters, client_encoding: 'UTF8' }), password, host, domain);
}

function parseConnectionString(
  text: unknown,
): Record<'user' | 'password' | 'host' | 'database', string> & Record<string, string> {
  const invalid = (): Error =>
    malformed(
      'the header Neon-Connection-String is missing or invalid',
      'Its form is postgresql://ROLE:PASSWORD@HOST/DATABASE, with special characters percent-encoded.',
    );
  if (typeof text !== 'string' || !/^postgres(ql)?:\/\//.test(text) || !URL.canParse(text)) throw invalid();
  const { username, password, hostname, pathname, searchParams } = new URL(text);
  const parts = {
    user: decoded(username),
    password: decoded(password || encodeURIComponent(searchParams.get('password') ?? '')),
    host: hostname,
    database: decoded(pathname.slice(1)),
    ...Object.fromEntries([...searchParams].filter(([name]) => /^(options|application_name)$/.test(name))),
  };
  // A zero byte would end the value in the startup packet, and begin another parameter.
  if (!parts.user || !parts.database || Object.values(parts).some((part) => part.includes('\0')))
    throw invalid();
  return parts;
}

/** As in pg, a percent sign that begins no escape stands for itself. */
function decoded(text: string): string {
  return text.replace(/(%[\da-f]{2})+/gi, (hex) => Buffer.from(hex.replaceAll('%', ''), 'hex').toString());
}

export function workOf(headers: IncomingHttpHeaders, body: string): Work {
  if (headers['neon-raw-text-output'] !== 'true' || headers['neon-array-mode'] !== 'true')
    throw refused({
      sqlstate: '0A000',
      message: 'results are available only as arrays of text',
      hint: 'Send the headers Neon-Raw-Text-Output and Neon-Array-Mode with the value true.',
    });
  const parsed = parseJson(body);
  const { queries } = (parsed ?? {}) as { queries?: unknown };
  if (queries === undefined) return { statements: [statementOf(parsed)], begin: null };
  if (!Array.isArray(queries)) throw malformed('"queries" must be an array');
  const modes = Object.entries(TRANSACTION_MODES).map(([name, values]) => {
    const words = headers[name] === undefined ? '' : values.get(String(headers[name]));
    if (words !== undefined) return words;
    throw malformed(`the header ${name} must be one of ${[...values.keys()].join(', ')}`);
  });
  return { statements: queries.map(statementOf), begin: ['begin', ...modes].filter(Boolean).join(' ') };
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw malformed("the request's body is not valid JSON"); // the parser's message quotes the text
  }
}

function statementOf(value: unknown): Statement {
  const { query, params = [] } = (value ?? {}) as { query?: unknown; params?: unknown };
  if (typeof query !== 'string' || query.includes('\0'))
    throw malformed('"query" must be a string without zero bytes');
  if (!Array.isArray(params) || !params.every((one) => one === null || typeof one === 'string'))
    throw malformed('"params" must be an array of strings and nulls');
  if (params.length > PARAMETERS_MAX)
    throw refused({ sqlstate: '54000', message: `a query has more than ${PARAMETERS_MAX} parameters` });
  return { query, params };
}

const [QUOTE, BACKSLASH, COMMA, BRACKET, BRACE] = Buffer.from('"\\,[{');

/** Counts the values of a JSON text while it arrives, before anything is built of them. */
export class ValueCounter {
  count = 0;
  private isInString = false;
  private isEscaped = false;

  push(chunk: Buffer): void {
    for (let i = 0; i < chunk.length; i++) {
      const byte = chunk[i];
      if (this.isEscaped) this.isEscaped = false;
      else if (byte === QUOTE) this.isInString = !this.isInString;
      else if (this.isInString) this.isEscaped = byte === BACKSLASH;
      else if (byte === COMMA || byte === BRACKET || byte === BRACE) this.count++;
    }
  }
}
