/** Sets DATABASE_URL in the text of a file of variables. Pure. */

/** The first alternative skips other variables' quoted values, which may have several lines. */
const ASSIGNMENT =
  /^((?:\xEF\xBB\xBF)?[ \t]*(?:export[ \t]+)?)(?:(?!DATABASE_URL\b)\w+[ \t]*=[ \t]*(?:"(?:\\.|[^"\\])*"|'[^']*')|(DATABASE_URL[ \t]*=).*)/gm;

/** Replaces each assignment of the variable, or appends one. `text` has a character for each byte. */
export function withUrl(text: string, url: string): string {
  let isSet = false;
  const replaced = text.replace(ASSIGNMENT, (whole, start: string, name: string | undefined) => {
    isSet ||= name !== undefined;
    return name === undefined ? whole : `${start}${name}${url}`;
  });
  if (isSet) return replaced;
  const newline = text.includes('\r\n') ? '\r\n' : '\n';
  return `${text}${text === '' || text.endsWith('\n') ? '' : newline}DATABASE_URL=${url}${newline}`;
}
