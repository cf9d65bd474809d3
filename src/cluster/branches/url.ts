/** Connection URLs in the forms that drivers share. Pure. */
import { addressText } from '../../net/routes.js';

export const DEFAULT_DATABASE = 'postgres';

/** The parts of a URL. */
export interface Connection {
  readonly host: string;
  readonly port: number;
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

/**
 * `label` names the branch to a gateway that serves all branches; `host` and `port` are then the gateway's.
 * There are no other parameters, because drivers send those that they do not know to the server as settings.
 */
export function urlsOf({ role, password, database, ...server }: Connection, label?: string): Urls {
  const address = addressText(server);
  const options = label === undefined ? [] : [`options=${encoded(`endpoint=${label}`)}`];
  const [user, ...secret] = [role, ...(password === null ? [] : [password])].map(encoded);
  const properties = [`user=${user}`, ...secret.map((text) => `password=${text}`), ...options];
  return {
    url: [`postgresql://${[user, ...secret].join(':')}@${address}/${pathOf(database)}`, ...options].join('?'),
    jdbcUrl: `jdbc:postgresql://${address}/${encoded(database)}?${properties.join('&')}`,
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
