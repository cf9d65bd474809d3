/** Reads who wants which branch, from a startup packet or from a connection string. Pure. */
import type { IncomingHttpHeaders } from 'node:http';
import { startupMessage } from '../../pgwire/frames.js';
import { PACKET_BYTES_MAX } from '../../pgwire/startup.js';
import { namingsInHost, namingsInStartup, type Naming } from '../branch-choice.js';
import { malformed, quotedName, refused, unsupported } from './errors.js';

/** The parameters of a connection string that go into the startup packet, as they do in pg. */
const SETTINGS = [
  ...['options', 'application_name'],
  ...['statement_timeout', 'lock_timeout', 'idle_in_transaction_session_timeout'],
];
/** Those that replace a part of the URL, or that the gateway applies. */
const OWN = ['user', 'password', 'host', 'fallback_application_name', 'connect_timeout'];
/** Those that concern only a client's own TCP connections and pool. The same URL serves tools that have these. */
const OF_CLIENT =
  /^(port|ssl|ssl(mode|rootcert|negotiation|sni|accept)|uselibpqcompat|channel_binding|gssencmode|keepalives(_idle|_interval|_count)?|tcp_user_timeout|pgbouncer|connection_limit|pool_timeout|statement_cache_size)$/;
/** Those that are accepted only with these values. */
const FIXED = new Map([
  ['client_encoding', /^utf-?8$/i],
  ['target_session_attrs', /^(any|primary|read-write)$/],
  ['schema', /^public$/], // Prisma's default
]);

export interface Credentials {
  readonly namings: readonly Naming[];
  /** The startup packet for the server. */
  readonly packet: Buffer;
  readonly role: string;
  readonly password: string;
  /** The connection string's connect_timeout. */
  readonly timeoutMs?: number;
  /** Its target_session_attrs is read-write. */
  readonly mustWrite?: boolean;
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

/** A client with a token expects that token's rights, and not those of the URL's role. */
export function assertNoToken({ authorization }: IncomingHttpHeaders): void {
  if (authorization !== undefined)
    throw unsupported(
      'the header Authorization is not supported',
      "Remove the driver's authToken. Queries run with the rights of the connection string's role.",
    );
}

export function credentialsInHeaders(headers: IncomingHttpHeaders, domain: string | null): Credentials {
  assertNoToken(headers);
  const text = headers['neon-connection-string'];
  if (typeof text !== 'string' || !/^postgres(ql)?:\/\//.test(text) || !URL.canParse(text)) throw invalid();
  const url = new URL(text);
  const given = parametersOf(url);
  const fallback = given.get('fallback_application_name');
  const startup = {
    user: given.get('user') || decoded(url.username),
    database: decoded(url.pathname.slice(1)),
    client_encoding: 'UTF8',
    ...(fallback && { application_name: fallback }),
    ...Object.fromEntries([...given].filter(([name, value]) => SETTINGS.includes(name) && value !== '')),
  };
  const password = given.get('password') || decoded(url.password);
  // A zero byte would end the value in the startup packet, and begin another parameter.
  const hasZero = [password, ...Object.values(startup)].some((part) => part.includes('\0'));
  if (!startup.user || !startup.database || hasZero) throw invalid();
  const seconds = given.get('connect_timeout') ?? '0';
  if (!/^\d{1,6}$/.test(seconds)) throw malformed('connect_timeout must be a number of seconds');
  return {
    ...credentialsOf(startupMessage(startup), password, given.get('host') || url.hostname, domain),
    ...(Number(seconds) > 0 && { timeoutMs: Number(seconds) * 1000 }),
    ...(given.get('target_session_attrs') === 'read-write' && { mustWrite: true }),
  };
}

function parametersOf({ searchParams }: URL): Map<string, string> {
  const given = new Map<string, string>();
  for (const [name, value] of searchParams) {
    const parameter = `the connection string's parameter ${quotedName(name)}`;
    if (given.has(name)) throw malformed(`${parameter} is given twice`);
    const isKnown = SETTINGS.includes(name) || OWN.includes(name) || OF_CLIENT.test(name);
    if (!isKnown && !FIXED.get(name)?.test(value))
      throw unsupported(
        `${parameter} is not supported over HTTP${FIXED.has(name) ? ' with this value' : ''}`,
        'Remove it. A setting of PostgreSQL can be given as options=-c%20NAME%3DVALUE.',
      );
    given.set(name, value);
  }
  return given;
}

function invalid(): Error {
  return malformed(
    'the header Neon-Connection-String is missing or invalid',
    'Its form is postgresql://ROLE:PASSWORD@HOST/DATABASE, with special characters percent-encoded.',
  );
}

/** As in pg, a percent sign that begins no escape stands for itself. */
function decoded(text: string): string {
  return text.replace(/(%[\da-f]{2})+/gi, (hex) => Buffer.from(hex.replaceAll('%', ''), 'hex').toString());
}
