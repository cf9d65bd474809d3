/** Translates the settings for a new cluster, which are those of PostgreSQL's container image, into options of its creation. */
import type { CreateOptions } from '../../cluster/create/create.js';
import { DbError } from '../../base/errors.js';
import { majorOf } from '../../engine/majors.js';
import type { Say } from '../output.js';
import type { ServeSettings } from '../settings.js';
import { initdbOption, withUtf8 } from '../../cluster/create/utf8.js';
import { describeHost } from '../../cluster/hosts/record/host-list.js';
import { runScripts, scriptsIn } from './scripts.js';

const INITDB_DATABASES = ['postgres', 'template0', 'template1'];

export type FirstStartOptions = Omit<CreateOptions, 'root' | 'port' | 'storageNodes'>;

/** Throws USAGE_CONFIG, USAGE_INIT_SQL. */
export async function firstStartOptions(
  { creation, serverSettings: settings }: Pick<ServeSettings, 'creation' | 'serverSettings'>,
  say: Say,
  stop: AbortSignal,
): Promise<FirstStartOptions> {
  const { superuser, password, database, postgresMajor, hostAuth, initdbArgs, scriptDirectory } = creation;
  if ((initdbOption(initdbArgs, 'username', 'U') ?? superuser) !== superuser)
    throw new DbError('USAGE_CONFIG', 'POSTGRES_INITDB_ARGS names another superuser', {
      hint: 'Name it in POSTGRES_USER instead.',
    });
  if (initdbOption(initdbArgs, 'waldir', 'X') !== undefined)
    say('warning: --waldir in POSTGRES_INITDB_ARGS does not move the WAL, which the storage node keeps');
  if (initdbArgs.includes('--data-checksums') || initdbArgs.includes('-k'))
    say(
      'note: --data-checksums in POSTGRES_INITDB_ARGS has no effect: storage nodes have their own checksums',
    );
  if (hostAuth === 'trust')
    say(
      'warning: with POSTGRES_HOST_AUTH_METHOD=trust, whoever reaches a port can log in as any role, without a password',
    );
  else if (password === null)
    say(`warning: without POSTGRES_PASSWORD, "${superuser}" can log in only by the unix socket`);
  const scripts = scriptDirectory === null ? [] : await scriptsIn(scriptDirectory, say);
  // For md5, initdb would also store passwords that way. The method accepts SCRAM too.
  const scram = hostAuth === 'md5' ? ['--set=password_encryption=scram-sha-256'] : [];
  return {
    superuser,
    password,
    postgresMajor,
    authLocal: 'trust',
    authHost: hostAuth,
    authNetwork: hostAuth,
    isOpenToAll: password !== null || hostAuth === 'trust',
    database: INITDB_DATABASES.includes(database) ? undefined : database,
    initdbArgs: await withUtf8([...scram, ...initdbArgs], process.env, say),
    ...(scripts.length > 0 && {
      initialize: (directory) => runScripts(scripts, directory, { database, password, settings, say, stop }),
    }),
  };
}

/** A new value in a container's settings may be meant as an upgrade. */
export function warnOfOtherVersion(
  { root, creation }: Pick<ServeSettings, 'root' | 'creation'>,
  say: Say,
): void {
  const { postgresMajor } = majorOf(describeHost(root));
  if ((creation.postgresMajor ?? postgresMajor) !== postgresMajor)
    say(
      `warning: --pg-version is only for a new cluster; this one stays on PostgreSQL ${postgresMajor} until "aurora upgrade"`,
    );
}
