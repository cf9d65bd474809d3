/**
 * Gives the state that a reset or restore has kept a password of its own. The branch's password goes on being
 * handed out, and must not open data that an earlier init SQL has masked less well.
 */
import pg from 'pg';
import { inSession } from '../../computes/own-session.js';
import { sql } from '../../computes/wire-sql.js';
import type { Operation } from '../../operation/operation.js';
import { changeBranch } from '../registry/hosts.js';
import { sealPassword } from './own-password.js';
import { withPrivateServer } from '../private-server.js';
import { directoryOf } from '../registry/registry.js';
import type { OwnPassword } from '../../records/branch-entries.js';
import { passwordClause } from './set-password.js';

/**
 * The kept state's server must be stopped. The roles change before the registry does, so that the registry
 * never shows a new password while the former one still works. Throws as withPrivateServer, SQL_FAILED.
 */
export async function replacePasswords(
  { root: home, timeoutMs }: Operation,
  volumeId: string,
  former: OwnPassword,
): Promise<void> {
  const root = directoryOf(home, { volumeId });
  const password = { ...sealPassword(home, true, former.role), choice: former.choice };
  const roles = [former, ...(former.others ?? [])].map(({ role }) => pg.escapeLiteral(role));
  await withPrivateServer({ root, timeoutMs }, (server) =>
    inSession(server, null, async (wire) => {
      const clause = await passwordClause(wire, home, password);
      // The branch's users may have dropped some.
      for (const [role] of await sql(
        wire,
        `select rolname from pg_authid where rolname in (${roles.join()})`,
      ))
        await sql(
          wire,
          `alter role ${pg.escapeIdentifier(role!)} ${role === password.role ? clause : 'password null'}`,
        );
    }),
  );
  await changeBranch(home, volumeId, () => ({ password }));
}
