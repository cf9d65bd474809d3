/** Sets a variable in the text of a file of variables. Pure. */

/** A quoted value may have several lines, which are no assignments. */
const ASSIGNMENT =
  /^((?:\xEF\xBB\xBF)?[ \t]*(?:export[ \t]+)?)(\w+)([ \t]*=)[ \t]*("(?:\\.|[^"\\])*"|'[^']*'|`[^`]*`|\S*).*/gm;
/** A URL from `aurora dev` has a long random password, and a port of this host. */
const OWN_URL = /^"?postgresql:\/\/[^:@]+:[^@]{20,}@127\.0\.0\.1:\d+\//;
/** The parameters of a URL that concern its server. Others, such as Prisma's "schema", concern the application. */
const OF_SERVER = /^(ssl\w*|host|hostaddr|port|user|password|dbname|options|channel_binding|pgbouncer)=/;

/**
 * Replaces each assignment of the variable, or appends one. Somebody else's URL stays as a comment, because the file
 * may have the only copy of its password; so does the first value of another variable. `text` has a character for each byte.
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
      const isForeign = old.includes('://') ? !OWN_URL.test(old) : !text.includes(`# ${name}=`);
      const isLost = isForeign && old !== '' && !old.includes(value);
      return `${start}${name}${equals}${next}${isLost ? `${newline}# ${name}=${old}` : ''}`;
    },
  );
  if (isSet) return replaced;
  return `${text}${text === '' || text.endsWith('\n') ? '' : newline}${name}=${value}${newline}`;
}
