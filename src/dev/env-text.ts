/** Sets a variable in the text of a file of variables. Pure. */

/** A quoted value may have several lines, which are no assignments. */
const ASSIGNMENT =
  /^((?:\xEF\xBB\xBF)?[ \t]*(?:export[ \t]+)?)(\w+)([ \t]*=)[ \t]*("(?:\\.|[^"\\])*"|'[^']*'|`[^`]*`|\S*)(.*)/gm;
/** The parameters of a URL that concern its server. Others, such as Prisma's "schema", concern the application. */
const OF_SERVER = /^(ssl\w*|host|hostaddr|port|user|password|dbname|options|channel_binding|pgbouncer)=/;

/** Knows the assignments, as `NAME=VALUE`, that `aurora dev` has written. */
export interface Written {
  has(assignment: string): boolean;
  add(assignment: string): void;
}

/**
 * Replaces each assignment of the variable, or appends one. A value that is not in `written` stays as a comment, because
 * the file may have the only copy of it. `text` has a character for each byte.
 */
export function withVariable(text: string, name: string, value: string, written: Written): string {
  const newline = text.includes('\r\n') ? '\r\n' : '\n';
  const quoted = (one: string): string => (/[ #&;]/.test(one) ? `"${one}"` : one);
  let isSet = false;
  const replaced = text.replace(
    ASSIGNMENT,
    (whole, start: string, found: string, equals: string, old: string, rest: string) => {
      if (found !== name) return whole;
      isSet = true;
      const parameters = value.includes('://') ? (/\?([^"'`]+)/.exec(old)?.[1]?.split('&') ?? []) : [];
      const chosen = new URLSearchParams(value.split('?')[1]);
      const own = parameters.filter((one) => !OF_SERVER.test(one) && !chosen.has(one.split('=')[0]!));
      const next = quoted(
        own.length === 0 ? value : `${value}${value.includes('?') ? '&' : '?'}${own.join('&')}`,
      );
      const [before, isOurs] = [old + rest, written.has(`${name}=${old}${rest}`)];
      written.add(`${name}=${next}`);
      const comment = `${newline}# ${name}=${before.replaceAll('\n', '\n# ')}`;
      return `${start}${name}${equals}${next}${isOurs || before === '' || before === next ? '' : comment}`;
    },
  );
  if (isSet) return replaced;
  written.add(`${name}=${quoted(value)}`);
  return `${text}${text === '' || text.endsWith('\n') ? '' : newline}${name}=${quoted(value)}${newline}`;
}
