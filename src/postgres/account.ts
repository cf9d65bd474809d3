/** The account that runs PostgreSQL when we are root. */
import { constants, promises as fs } from 'node:fs';
import path from 'node:path';
import { readIfThere } from '../base/absent-files.js';
import { DbError } from '../base/errors.js';

/** The operating-system account that PostgreSQL runs as. */
export interface RunAs {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
}

/** Null when we are not root; otherwise the account that PostgreSQL shall run as. Throws CLUSTER_NO_USER. */
export async function chooseAccount(wanted: string | undefined): Promise<RunAs | null> {
  if (process.getuid?.() !== 0) return null;
  const passwd = await fs.readFile('/etc/passwd', 'utf8');
  const accounts = new Map(
    passwd
      .split('\n')
      .map((line) => line.split(':'))
      .filter((f) => f.length >= 4)
      .map((f) => [f[0]!, { name: f[0]!, uid: Number(f[2]), gid: Number(f[3]) }]),
  );
  for (const name of wanted === undefined ? ['postgres', 'nobody'] : [wanted]) {
    const account = accounts.get(name);
    if (account && account.uid !== 0) return account;
  }
  throw new DbError(
    'CLUSTER_NO_USER',
    wanted === undefined
      ? 'PostgreSQL cannot run as root and neither account "postgres" nor "nobody" exists'
      : `no unprivileged account "${wanted}" on this system`,
    {
      hint: 'Run as an ordinary user, or name an unprivileged account with --run-as.',
    },
  );
}

/** Lists the groups that name the account as a member. */
export function otherGroups({ name }: RunAs, file = '/etc/group'): number[] {
  return (readIfThere(file) ?? '').split('\n').flatMap((line) => {
    const [, , gid, members = ''] = line.split(':');
    return members.split(',').includes(name) ? Number(gid) : [];
  });
}

/**
 * Whether an account that owns nothing here may read `file`: search permission on each directory above it,
 * read on the file.
 */
export async function reachableBy(account: Pick<RunAs, 'uid' | 'gid'>, file: string): Promise<boolean> {
  const may = (st: { mode: number; uid: number; gid: number }, bit: number): boolean => {
    if (st.uid === account.uid) return (st.mode & (bit << 6)) !== 0;
    if (st.gid === account.gid) return (st.mode & (bit << 3)) !== 0;
    return (st.mode & bit) !== 0;
  };
  const real = await fs.realpath(file);
  for (let dir = path.dirname(real); ; dir = path.dirname(dir)) {
    if (!may(await fs.stat(dir), constants.X_OK)) return false;
    if (dir === path.dirname(dir)) break;
  }
  return may(await fs.stat(real), constants.R_OK);
}
