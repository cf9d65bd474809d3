/** PostgreSQL's client programs have no -D, or one with another meaning. Users still try to name the cluster with it. */
import { existsSync } from 'node:fs';
import { clusterLayout } from '../../cluster/directory/layout.js';

/** The clients in which -D is a tablespace, a role attribute, a pattern, a target directory or a variable. */
const HAS_OWN_OPTION = /^(createdb|createuser|pg_amcheck|pg_basebackup|pgbench)$/;

/** Returns a hint for a client command that has failed, if its arguments try to name the cluster with -D. */
export function directoryHint(command: string, args: readonly string[]): string | undefined {
  const options = args.includes('--') ? args.slice(0, args.indexOf('--')) : args;
  const namesCluster = options.some((word, i) => {
    const match = /^(?:-D|--pgdata(?:=|$))(.*)$/s.exec(word);
    if (!match) return false;
    const value = match[1] || options[i + 1];
    return !HAS_OWN_OPTION.test(command) || (!!value && existsSync(clusterLayout(value).manifest));
  });
  return namesCluster
    ? `For ${command}, -D does not name the cluster. Set AURORA_HOME to the cluster's directory instead.`
    : undefined;
}
