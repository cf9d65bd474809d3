/**
 * The order in which bash lists the scripts in PostgreSQL's image: that of glibc's en_US.UTF-8, which this machine may
 * not have. Pure.
 */

/** glibc looks at these only to break a tie. */
const PUNCTUATION = /[^\p{L}\p{M}\p{N}\p{Sc}]/gu;
const collator = new Intl.Collator('en-US');

export const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));

function asEnUs(a: string, b: string): number {
  const letters = (name: string): string => name.replace(PUNCTUATION, '');
  // In a tie, punctuation comes before the rest.
  const marked = (name: string): string => name.replace(PUNCTUATION, '\0$&');
  return collator.compare(letters(a), letters(b)) || byBytes(marked(a), marked(b));
}

/** LANG=C.UTF-8 is the default of our image, and so is not taken as a choice. */
export function scriptOrder({
  LC_ALL,
  LC_COLLATE,
  LANG,
}: NodeJS.ProcessEnv): (a: string, b: string) => number {
  const chosen = LC_ALL || LC_COLLATE || (LANG === 'C.UTF-8' ? '' : LANG) || '';
  return /^(C|POSIX)(\.|$)/.test(chosen) ? byBytes : asEnUs;
}
