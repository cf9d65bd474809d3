/** Connection URLs in the forms that drivers share. Pure. */
import { addressText } from '../../net/routes.js';

export const DEFAULT_DATABASE = 'postgres';
export const MAIN_LABEL = 'ep-main';

/** The parts of a URL. */
export interface Connection {
  readonly host: string;
  readonly port: number;
  /** Empty for a masked branch of which no ordinary role is known; its URLs then name none. */
  readonly role: string;
  /** Null unless the branch has a password of its own for this role. */
  readonly password: string | null;
  readonly database: string;
}

export interface Urls {
  /** For libpq, pg and postgres.js. It includes the branch's own password, if it has one. */
  readonly url: string;
  /** The same for JDBC. */
  readonly jdbcUrl: string;
}

/** Where clients reach a gateway for all branches. */
export interface GatewayAddress {
  readonly host: string;
  readonly port: number;
  /** Its --domain; absent: no host name names a branch. */
  readonly domain?: string | undefined;
  /** Host names below the domain get "-pooler", without which the pool of @vercel/postgres refuses a URL. */
  readonly isPooled?: boolean | undefined;
}

/**
 * Makes the URLs lead through a gateway, whose default may be main. They name another branch twice: in the user name,
 * because many tools drop or replace `options`, and in `options`, because a session may change its user, as psql's
 * \connect does. PostgreSQL refuses both, so a tool that drops the port fails. `connection` stays the server's own.
 */
export function throughGateway<T extends { readonly connection: Connection }>(
  access: T,
  { host, port, domain, isPooled }: GatewayAddress,
  label: string,
): T & Urls {
  // Neon's driver replaces the first label of the host, so the domain itself would lead it out of the domain.
  const named = host === domain ? `${label}${isPooled ? '-pooler' : ''}.${domain}` : host;
  const { connection } = access;
  const role = userOf(connection.role, label);
  return { ...access, ...urlsOf({ ...connection, host: named, port, role }, label) };
}

/** The user name that leads through a gateway. Main needs no label: it is the default, if there is one. */
export function userOf(role: string, label: string): string {
  return label === MAIN_LABEL || role === '' ? role : `${role}.${label}`;
}

/**
 * `label` names the branch to a gateway that serves all branches; `host` and `port` are then the gateway's.
 * There are no other parameters, because drivers send those that they do not know to the server as settings.
 */
export function urlsOf({ role, password, database, ...server }: Connection, label?: string): Urls {
  const address = addressText(server);
  const options = label === undefined ? [] : [`options=${encoded(`endpoint=${label}`)}`];
  const [user, ...secret] = [role, ...(password === null ? [] : [password])].map(encoded);
  const login = role === '' ? '' : `${[user, ...secret].join(':')}@`;
  const properties = [
    ...(role === '' ? [] : [`user=${user}`]),
    ...secret.map((text) => `password=${text}`),
    ...options,
  ];
  return {
    url: [`postgresql://${login}${address}/${pathOf(database)}`, ...options].join('?'),
    jdbcUrl: `jdbc:postgresql://${address}/${encoded(database)}${properties.length > 0 ? '?' : ''}${properties.join('&')}`,
  };
}

/**
 * pg decodes the path with decodeURI, which leaves the escapes of reserved characters as they are. So those that a
 * path may contain stay plain, except slashes that parsers would take for steps between directories.
 */
function pathOf(database: string): string {
  const parts = database.split('/');
  const hasSteps = parts.some((part) => /^\.{0,2}$/.test(part));
  return parts
    .map((part) => encoded(part).replace(/%(?:24|26|2B|2C|3A|3B|3D|40)/g, decodeURIComponent))
    .join(hasSteps ? '%2F' : '/');
}

/** Also encodes the characters that would end a quoted word in a shell. */
function encoded(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16)}`);
}
