/** Makes a new cluster's databases UTF-8 whatever the environment. */
import { execFile } from 'node:child_process';

const UTF8_LOCALE = 'C.UTF-8';
/** For a system without that locale. */
const BUILT_IN = ['--locale=C', '--locale-provider=builtin', `--builtin-locale=${UTF8_LOCALE}`];
const PLAIN_LOCALE = /^(C|POSIX)$/;

/** The last value that initdb's arguments give an option. */
export function initdbOption(args: readonly string[], name: string, letter?: string): string | undefined {
  const values = args.flatMap((word, i) => {
    if (word === `--${name}` || (letter && word === `-${letter}`)) return args[i + 1] ?? '';
    if (word.startsWith(`--${name}=`)) return word.slice(name.length + 3);
    return letter && word.startsWith(`-${letter}`) ? word.slice(2) : [];
  });
  return values.at(-1);
}

/** Returns initdb's arguments. An encoding or a locale in `args` is honoured, as is a UTF-8 locale in `env`. */
export async function withUtf8(
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  say: (line: string) => void,
): Promise<string[]> {
  const encoding = initdbOption(args, 'encoding', 'E');
  if (encoding !== undefined && !/^(utf.?8|unicode)$/i.test(encoding)) return [...args];
  const locale = args.includes('--no-locale') ? 'C' : initdbOption(args, 'locale');
  const ctype = initdbOption(args, 'lc-ctype') ?? locale;
  // Any other locale implies an encoding.
  const utf8 = ctype === undefined || PLAIN_LOCALE.test(ctype) ? ['--encoding=UTF8'] : [];
  if (locale !== undefined || utf8.length === 0 || (await isUtf8Locale(env))) return [...utf8, ...args];
  const asked = Object.entries(env).filter(
    ([name, value]) => /^(LANG|LC_\w+)$/.test(name) && value && !PLAIN_LOCALE.test(value),
  );
  if (asked.length > 0 && !PLAIN_LOCALE.test(env['LC_ALL'] ?? ''))
    say(
      `warning: the new cluster gets the locale ${UTF8_LOCALE}, because this host has no UTF-8 locale for ${asked.map((pair) => pair.join('=')).join(', ')}`,
    );
  if (await isUtf8Locale({ PATH: env['PATH'], LC_ALL: UTF8_LOCALE }))
    return [...utf8, `--locale=${UTF8_LOCALE}`, ...args];
  return [...utf8, ...(initdbOption(args, 'locale-provider') ? ['--locale=C'] : BUILT_IN), ...args];
}

/** "locale" complains of any category whose locale is not installed. */
function isUtf8Locale(env: NodeJS.ProcessEnv): Promise<boolean> {
  return new Promise((resolve) => {
    execFile('locale', ['charmap'], { env }, (err, stdout, stderr) =>
      resolve(!err && !stderr && stdout.trim() === 'UTF-8'),
    );
  });
}
