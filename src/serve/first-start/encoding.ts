/** Makes a new cluster's databases UTF-8 whatever the environment, and warns of an older one's that are SQL_ASCII. */
import { execFile } from 'node:child_process';
import { inSession } from '../../cluster/computes/own-session.js';
import { sql } from '../../cluster/computes/wire-sql.js';
import { SQL_ASCII_HARM } from '../../cluster/create/initdb-warnings.js';
import { defaultServer } from '../../cluster/default-server.js';
import { isDbError, withHint } from '../../engine/errors.js';
import { pause } from '../../engine/timers.js';
import { untilStopped } from '../../net/time/waiting.js';
import { type Say } from '../output.js';

const UTF8_LOCALE = 'C.UTF-8';
/** For a system without that locale. */
const BUILT_IN = ['--locale=C', '--locale-provider=builtin', `--builtin-locale=${UTF8_LOCALE}`];
const PLAIN_LOCALE = /^(C|POSIX)$/;
/** The pause between attempts to read the encodings doubles up to this; then they end. */
const RETRY_MS_MAX = 256_000;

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
export async function withUtf8(args: readonly string[], env: NodeJS.ProcessEnv, say: Say): Promise<string[]> {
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

/** Waits for this host's compute, which may still be starting. Never rejects. */
export async function warnOfSqlAscii(root: string, say: Say, stop: AbortSignal): Promise<void> {
  const query = `select quote_ident(datname) from pg_database where encoding = pg_char_to_encoding('SQL_ASCII') and datallowconn order by 1`;
  for (let pauseMs = 1000; ; pauseMs *= 2) {
    try {
      const rows = await untilStopped(
        inSession(defaultServer(root)!, null, (wire) => sql(wire, query)),
        stop,
      );
      if (rows.length > 0)
        say(
          `warning: these databases have the encoding SQL_ASCII: ${rows.join(', ')}. ${SQL_ASCII_HARM} To convert one, see docs/migrate/MOVING.md#from-sql_ascii-to-utf-8`,
        );
      return;
    } catch (err) {
      if (stop.aborted || isDbError(err, 'CLUSTER_NO_COMPUTE')) return;
      if (pauseMs > RETRY_MS_MAX)
        return say(`note: could not check the databases' encodings: ${withHint(err)}`);
    }
    if (!(await pause(pauseMs, stop))) return;
  }
}
