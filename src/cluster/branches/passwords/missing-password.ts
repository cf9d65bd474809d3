/** Tells whether a URL without a password is of no use yet, as in a new cluster. */
import { isDbError } from '../../../base/errors.js';
import { inSession } from '../../computes/own-session.js';
import { sql } from '../../computes/wire-sql.js';
import { defaultServer } from '../../default-server.js';
import { rootOfBranch } from '../registry/branch-directory.js';

const LACKS_PASSWORD = `select rolpassword is null and not exists (select from pg_hba_file_rules
    where type <> 'local' and auth_method not in ('scram-sha-256', 'md5', 'password', 'reject'))
  from pg_authid where rolname = current_user`;

/** Whether the superuser has no password, and all rules for TCP ask for one. Null: no server answers here. */
export async function lacksPassword(root: string, name: string): Promise<boolean | null> {
  try {
    const server = defaultServer(rootOfBranch(root, name));
    if (!server) return null;
    const [row] = await inSession(server, null, (wire) => sql(wire, LACKS_PASSWORD));
    return row![0] === 't';
  } catch (err) {
    if (!isDbError(err)) throw err;
    return null;
  }
}
