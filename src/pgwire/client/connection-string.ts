/** Connection URIs and "key=value" strings, read as libpq reads them. */
import { DbError } from '../../base/errors.js';

/** Keywords of a connection string, each with its environment variable. */
const ENVIRONMENT = {
  service: 'PGSERVICE',
  host: 'PGHOST',
  hostaddr: 'PGHOSTADDR',
  port: 'PGPORT',
  user: 'PGUSER',
  password: 'PGPASSWORD',
  passfile: 'PGPASSFILE',
  dbname: 'PGDATABASE',
  options: 'PGOPTIONS',
  client_encoding: 'PGCLIENTENCODING',
  replication: '',
  application_name: 'PGAPPNAME',
  fallback_application_name: '',
  connect_timeout: 'PGCONNECT_TIMEOUT',
  target_session_attrs: 'PGTARGETSESSIONATTRS',
  load_balance_hosts: 'PGLOADBALANCEHOSTS',
  sslmode: 'PGSSLMODE',
  sslrootcert: 'PGSSLROOTCERT',
  sslcrl: 'PGSSLCRL',
  sslcrldir: 'PGSSLCRLDIR',
  sslcert: 'PGSSLCERT',
  sslkey: 'PGSSLKEY',
  sslpassword: '',
  sslcertmode: 'PGSSLCERTMODE',
  sslnegotiation: 'PGSSLNEGOTIATION',
  sslsni: 'PGSSLSNI',
  ssl_min_protocol_version: 'PGSSLMINPROTOCOLVERSION',
  ssl_max_protocol_version: 'PGSSLMAXPROTOCOLVERSION',
  channel_binding: 'PGCHANNELBINDING',
  require_auth: 'PGREQUIREAUTH',
  requirepeer: 'PGREQUIREPEER',
  gssencmode: 'PGGSSENCMODE',
  min_protocol_version: 'PGMINPROTOCOLVERSION',
  max_protocol_version: 'PGMAXPROTOCOLVERSION',
} as const;

export type Keyword = keyof typeof ENVIRONMENT;
export type ConnectionParameters = Partial<Record<Keyword, string>>;

/** Options of libpq that are accepted and ignored: they hold here anyway, or Node.js tunes them itself. */
const HARMLESS = new Set([
  'keepalives',
  'keepalives_count',
  'keepalives_idle',
  'keepalives_interval',
  'sslcompression',
  'tcp_user_timeout',
]);

/** libpq's rule: a value with "=" or a URI scheme is a connection string, anything else a database name. */
export function isConnectionString(text: string): boolean {
  return /^postgres(ql)?:\/\//.test(text) || text.includes('=');
}

/** Throws USAGE_CONNECTION on a malformed string, in libpq's words. */
export function parseConnectionString(text: string): ConnectionParameters {
  const given: ConnectionParameters = {};
  if (/^postgres(ql)?:\/\//.test(text)) parseUri(text, given);
  else if (text.includes('=')) parsePairs(text, given);
  else given.dbname = text;
  return given;
}

export function parametersFromEnv(env: NodeJS.ProcessEnv): ConnectionParameters {
  const given: ConnectionParameters = {};
  for (const [keyword, variable] of Object.entries(ENVIRONMENT) as [Keyword, string][]) {
    const value = variable === '' ? undefined : env[variable];
    if (value) given[keyword] = value;
  }
  if (env['PGREQUIRESSL']?.startsWith('1')) given.sslmode ??= 'require';
  return given;
}

/** Throws USAGE_CONNECTION for a parameter that is not known. */
export function setParameter(given: ConnectionParameters, keyword: string, value: string): void {
  if (Object.hasOwn(ENVIRONMENT, keyword)) given[keyword as Keyword] = value;
  else if (!HARMLESS.has(keyword)) throw refuse(`invalid connection option "${keyword}"`);
}

/** The value of a parameter, or else the first of its choices. Throws USAGE_CONNECTION. */
export function choose<T extends string>(
  given: ConnectionParameters,
  keyword: Keyword,
  choices: readonly T[],
): T {
  const chosen = choices.find((choice) => choice === (given[keyword] || choices[0]));
  if (chosen === undefined) throw refuse(`invalid ${keyword} value: "${given[keyword]}"`);
  return chosen;
}

/** For a demand of libpq's that this client cannot meet. Connecting without it would be less safe. */
export function unsupported(given: ConnectionParameters, keyword: Keyword): DbError {
  return new DbError('USAGE_CONNECTION', `${keyword} value "${given[keyword]}" is not supported`, {
    hint: `Use PostgreSQL's own client, or do without this parameter and ${ENVIRONMENT[keyword]}.`,
  });
}

function refuse(message: string): DbError {
  return new DbError('USAGE_CONNECTION', message);
}

function parsePairs(text: string, given: ConnectionParameters): void {
  const space = /\s*/y;
  const name = /[^=\s]*/y;
  const plain = /(?:\\[^]|[^\s\\])*\\?/y;
  const quoted = /'((?:\\[^]|[^'\\])*)'/y;
  let at = 0;
  const take = (pattern: RegExp): string => {
    pattern.lastIndex = at;
    const [token] = pattern.exec(text)!;
    at += token.length;
    return token;
  };
  for (take(space); at < text.length; take(space)) {
    const keyword = take(name);
    take(space);
    if (text[at] !== '=') throw refuse(`missing "=" after "${keyword}" in connection info string`);
    at++;
    take(space);
    let value: string;
    if (text[at] === "'") {
      quoted.lastIndex = at;
      const match = quoted.exec(text);
      if (!match) throw refuse('unterminated quoted string in connection info string');
      at += match[0].length;
      value = match[1]!;
    } else value = take(plain);
    setParameter(given, keyword, value.replace(/\\([^]?)/g, '$1'));
  }
}

/** postgresql://[USER[:PASSWORD]@][HOST[:PORT],...][/DBNAME][?NAME=VALUE&...] */
function parseUri(uri: string, given: ConnectionParameters): void {
  const rest = uri.replace(/^postgres(ql)?:\/\//, '');
  const [, authority, path = '', query] = /^([^/?]*)(\/[^?]*)?(?:\?([^]*))?$/.exec(withEscapedSlashes(rest))!;
  const at = authority!.lastIndexOf('@');
  if (at >= 0) {
    const [user, ...password] = authority!.slice(0, at).split(':');
    if (user !== '') given.user = decode(user!);
    if (password.length > 0 && password.join(':') !== '') given.password = decode(password.join(':'));
  }
  const places = authority!.slice(at + 1);
  if (places !== '') parsePlaces(places, uri, given);
  if (path.length > 1) given.dbname = decode(path.slice(1));
  if (query !== undefined && query !== '') for (const pair of query.split('&')) parseQueryPair(pair, given);
}

/**
 * A password may hold "/" and "?": up to the last "@" before
 * the first of them that ends the host, they are data.
 */
function withEscapedSlashes(text: string): string {
  const end = text.search(/[/?]/);
  const at = text.indexOf('@');
  if (end < 0 || at < 0 || at < end || !text.slice(0, at).includes(':')) return text;
  return text.slice(0, at).replace(/[/?]/g, encodeURIComponent) + text.slice(at);
}

function parsePlaces(places: string, uri: string, given: ConnectionParameters): void {
  const hosts: string[] = [];
  const ports: string[] = [];
  const shown = uri.replace(/:[^:@/]*@/, ':***@');
  for (const place of places.split(',')) {
    let host: string;
    let after: string;
    if (place.startsWith('[')) {
      const end = place.indexOf(']');
      if (end < 0)
        throw refuse(
          `end of string reached when looking for matching "]" in IPv6 host address in URI: "${shown}"`,
        );
      if (end === 1) throw refuse(`IPv6 host address may not be empty in URI: "${shown}"`);
      host = place.slice(1, end);
      after = place.slice(end + 1);
      if (after !== '' && !after.startsWith(':'))
        throw refuse(
          `unexpected character "${after[0]}" at position ${uri.indexOf(place) + end + 2} in URI (expected ":" or "/"): "${shown}"`,
        );
    } else {
      const colon = place.indexOf(':');
      host = colon < 0 ? place : place.slice(0, colon);
      after = colon < 0 ? '' : place.slice(colon);
    }
    hosts.push(decode(host));
    ports.push(after.slice(1));
  }
  if (hosts.some((host) => host !== '')) given.host = hosts.join(',');
  if (ports.some((port) => port !== '')) given.port = ports.join(',');
}

function parseQueryPair(pair: string, given: ConnectionParameters): void {
  const [name, value, ...more] = pair.split('=');
  if (value === undefined) throw refuse(`missing key/value separator "=" in URI query parameter: "${name}"`);
  if (more.length > 0) throw refuse(`extra key/value separator "=" in URI query parameter: "${name}"`);
  let keyword = decode(name!);
  let text = decode(value);
  if (keyword === 'ssl' && text === 'true') [keyword, text] = ['sslmode', 'require']; // as JDBC writes it
  if (!Object.hasOwn(ENVIRONMENT, keyword) && !HARMLESS.has(keyword))
    throw refuse(`invalid URI query parameter: "${keyword}"`);
  setParameter(given, keyword, text);
}

function decode(text: string): string {
  const wrong = /%(?![0-9A-Fa-f]{2})/.exec(text);
  if (wrong) throw refuse(`invalid percent-encoded token: "${text}"`);
  if (/%00/.test(text)) throw refuse(`forbidden value %00 in percent-encoded value: "${text}"`);
  try {
    return decodeURIComponent(text);
  } catch {
    throw refuse(`not UTF-8 when its percent-encoding is undone: "${text}"`);
  }
}

/** The opposite of parseConnectionString(). */
export function connectionString(parameters: {
  [Name in keyof ConnectionParameters]: string | undefined;
}): string {
  return Object.entries(parameters)
    .flatMap(([name, value]) => (value === undefined ? [] : `${name}='${value.replace(/['\\]/g, '\\$&')}'`))
    .join(' ');
}
