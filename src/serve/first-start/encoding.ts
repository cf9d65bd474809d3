/** Warns of an older cluster's databases that are SQL_ASCII. */
import { inSession } from '../../cluster/computes/own-session.js';
import { sql } from '../../cluster/computes/wire-sql.js';
import { SQL_ASCII_HARM } from '../../cluster/create/initdb-warnings.js';
import { defaultServer } from '../../cluster/default-server.js';
import { isDbError, withHint } from '../../base/errors.js';
import { pause } from '../../base/timers.js';
import { untilStopped } from '../../base/time/waiting.js';
import { type Say } from '../output.js';

/** The pause between attempts to read the encodings doubles up to this; then they end. */
const RETRY_MS_MAX = 256_000;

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
