/** Sets a variable in the text of a file of variables. Pure. */

/** A quoted value may have several lines, which are no assignments. */
const ASSIGNMENT =
  /^((?:\xEF\xBB\xBF)?[ \t]*(?:export[ \t]+)?)(\w+)([ \t]*=)[ \t]*("(?:\\.|[^"\\])*"|'[^']*'|`[^`]*`|\S*).*/gm;
const REMOTE_URL = /^["'`]?[\w+]+:\/\/(?![^/]*\b(localhost|127\.0\.0\.1)\b)/;
/** The parameters of a URL that concern its server. Others, such as Prisma's "schema", concern the application. */
const OF_SERVER = /^(ssl\w*|host|hostaddr|port|user|password|dbname|options|channel_binding|pgbouncer)=/;

/**
 * Replaces each assignment of the variable, or appends one. The URL of another host stays as a comment, because the file
 * may have the only copy of its password. `text` has a character for each byte.
 */
export function withVariable(text: string, name: string, value: string): string {
  const newline = text.includes('\r\n') ? '\r\n' : '\n';
  let isSet = false;
  const replaced = text.replace(
    ASSIGNMENT,
    (whole, start: string, found: string, equals: string, old: string) => {
      if (found !== name) return whole;
      isSet = true;
      const parameters = value.includes('://') ? (/\?([^"'`]+)/.exec(old)?.[1]?.split('&') ?? []) : [];
      const own = parameters.filter((one) => !OF_SERVER.test(one));
      const next = own.length === 0 ? value : `"${value}${value.includes('?') ? '&' : '?'}${own.join('&')}"`;
      const isLost = REMOTE_URL.test(old) && !old.includes(value);
      return `${start}${name}${equals}${next}${isLost ? `${newline}# ${name}=${old}` : ''}`;
    },
  );
  if (isSet) return replaced;
  return `${text}${text === '' || text.endsWith('\n') ? '' : newline}${name}=${value}${newline}`;
}
