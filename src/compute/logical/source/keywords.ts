/** A source before PostgreSQL 16 prints the name system_user without quotes. Main would take it for the function. */

const RESERVED_SINCE = 16;
/** Quoted names, strings and bodies, and else any word. */
const TOKEN = /"[^"]*"|\bE'(?:\\.|''|[^'\\])*'|'[^']*'|(\$\w*\$).*?\1|[\w$]+/gs;

/** `text`: SQL that a source of this major version has printed. */
export function requoted(text: string, major: number): string {
  if (major >= RESERVED_SINCE || !text.includes('system_user')) return text;
  return text.replace(TOKEN, (token) => (token === 'system_user' ? `"${token}"` : token));
}
