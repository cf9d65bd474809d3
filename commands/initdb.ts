import { Args, Flags } from '@oclif/core';
import { ClusterCommand } from '../src/cli/cluster-command.js';
import { directoryFlag } from '../src/cli/command.js';
import { pgVersionFlag } from '../src/cli/flags/flags.js';
import type { CreatedCluster, CreateOptions } from '../src/cluster/create/create.js';
import { passwordIn } from '../src/cli/flags/input-files.js';
import { clusterOptions, newClusterFlags } from '../src/cli/flags/new-cluster-flags.js';
import { promptPasswords } from '../src/terminal/progress.js';
import { shellWord } from '../src/base/shell-word.js';
import { DbError } from '../src/base/errors.js';
import { DEFAULT_MAJOR, MAJORS_TEXT } from '../src/engine/majors.js';

/** Flags that PostgreSQL's initdb takes and that go through to it as they are. */
const PASS_THROUGH = [
  'encoding',
  'locale',
  'lc-collate',
  'lc-ctype',
  'lc-messages',
  'lc-monetary',
  'lc-numeric',
  'lc-time',
  'locale-provider',
  'builtin-locale',
  'icu-locale',
  'icu-rules',
  'text-search-config',
  'wal-segsize',
] as const;

/** Options for working on PostgreSQL itself, or on a data directory, of which a cluster keeps none. */
const NOT_SUPPORTED = /^(-[dnsS]|-L.*|--(debug|no-?clean|show|sync-only))$/;

const categoryFlag = (category: string) =>
  Flags.string({ description: `locale of ${category} in new databases`, helpValue: 'LOCALE' });

export default class Initdb extends ClusterCommand {
  static override summary =
    'Create a cluster: storage nodes with a new PostgreSQL database cluster in them, and a primary compute.';
  static override description =
    'The directory must not exist, or be empty. Start the cluster with "aurora start".';
  static override examples = [
    '<%= config.bin %> initdb -D ./aurora-data',
    '<%= config.bin %> initdb -D ./aurora-data -p 5433 -U alice -W',
    '<%= config.bin %> initdb -D ./aurora-data --storage-nodes 6 --zones 3',
    '<%= config.bin %> initdb -D ./aurora-data --tls',
    '<%= config.bin %> initdb -D ./aurora-data --pg-version 17',
  ];
  static override args = {
    directory: Args.string({
      ignoreStdin: true,
      description: 'directory of the new cluster, as with -D',
      required: false,
    }),
  };
  static override flags = {
    ...directoryFlag,
    ...newClusterFlags,
    'pg-version': pgVersionFlag(
      `major version of PostgreSQL: ${MAJORS_TEXT} (default: ${DEFAULT_MAJOR.postgresMajor}, unless only a later one is installed)`,
    ),
    username: Flags.string({ char: 'U', description: 'database superuser name', helpValue: 'NAME' }),
    auth: Flags.string({
      char: 'A',
      description:
        'authentication method for all connections (default: trust on the unix socket, scram-sha-256 on TCP)',
      helpValue: 'METHOD',
    }),
    'auth-host': Flags.string({
      description: 'authentication method for TCP/IP connections',
      helpValue: 'METHOD',
    }),
    'auth-local': Flags.string({
      description: 'authentication method for unix socket connections',
      helpValue: 'METHOD',
    }),
    pwprompt: Flags.boolean({
      char: 'W',
      description: 'prompt for a password for the new superuser',
      exclusive: ['pwfile'],
    }),
    pwfile: Flags.string({ description: 'read password for the new superuser from file', helpValue: 'FILE' }),
    encoding: Flags.string({
      char: 'E',
      description: 'set default encoding for new databases',
      helpValue: 'ENCODING',
    }),
    locale: Flags.string({ description: 'set default locale for new databases', helpValue: 'LOCALE' }),
    'lc-collate': categoryFlag('the collation order'),
    'lc-ctype': categoryFlag('the character classification'),
    'lc-messages': categoryFlag('the language of messages'),
    'lc-monetary': categoryFlag('the formatting of amounts of money'),
    'lc-numeric': categoryFlag('the formatting of numbers'),
    'lc-time': categoryFlag('the formatting of dates and times'),
    'no-locale': Flags.boolean({ description: 'equivalent to --locale=C', exclusive: ['locale'] }),
    'locale-provider': Flags.string({
      description: 'default locale provider for new databases',
      options: ['builtin', 'libc', 'icu'],
    }),
    'builtin-locale': Flags.string({
      description: 'builtin locale name for new databases',
      helpValue: 'LOCALE',
    }),
    'icu-locale': Flags.string({ description: 'ICU locale ID for new databases', helpValue: 'LOCALE' }),
    'icu-rules': Flags.string({
      description: 'additional ICU collation rules for new databases',
      helpValue: 'RULES',
    }),
    'text-search-config': Flags.string({
      char: 'T',
      description: 'default text search configuration',
      helpValue: 'CFG',
    }),
    'wal-segsize': Flags.string({ description: 'size of WAL segments, in megabytes', helpValue: 'SIZE' }),
    set: Flags.string({
      char: 'c',
      description: 'override a default setting, in postgresql.conf; may be given several times',
      helpValue: 'NAME=VALUE',
      multiple: true,
      multipleNonGreedy: true,
    }),
    'data-checksums': Flags.boolean({
      char: 'k',
      description: 'accepted for scripts: pages always have checksums, which are our own',
      allowNo: true,
    }),
    'no-sync': Flags.boolean({
      char: 'N',
      aliases: ['nosync', 'no-sync-data-files'],
      description: 'accepted for scripts: the storage nodes always sync the new cluster',
    }),
    'sync-method': Flags.string({
      description: 'accepted for scripts, as --no-sync is',
      options: ['fsync', 'syncfs'],
    }),
    'allow-group-access': Flags.boolean({
      char: 'g',
      description: 'has no effect, and causes a warning: only the owner can read the files',
    }),
    'discard-caches': Flags.boolean({ description: 'run initdb with debug_discard_caches=1' }),
    'no-instructions': Flags.boolean({ description: 'do not print instructions for next steps' }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<CreatedCluster> {
    const refused = this.argv.find((word) => NOT_SUPPORTED.test(word));
    if (refused !== undefined)
      throw new DbError('USAGE_ARGUMENTS', `option ${refused} of PostgreSQL's initdb is not supported`, {
        hint: 'Run PostgreSQL\'s own initdb with it. "aurora import" makes a cluster of the resulting data directory.',
      });
    const { args, flags } = await this.parse(Initdb);
    const root = this.requireCluster(this.directory(args.directory, flags.pgdata));
    const initdbArgs = PASS_THROUGH.flatMap((name) =>
      flags[name] === undefined ? [] : [`--${name}=${flags[name]}`],
    );
    for (const name of ['no-locale', 'discard-caches'] as const)
      if (flags[name]) initdbArgs.push(`--${name}`);
    if (flags['allow-group-access'])
      this.printNotice(
        'warning: --allow-group-access has no effect: to copy the data, use "aurora backup" or "aurora export"',
      );
    initdbArgs.push(...(flags.set ?? []).map((setting) => `--set=${setting}`));
    const password = await this.password(flags);
    const options: CreateOptions = {
      ...clusterOptions(root, flags, (line) => this.log(line)),
      warn: this.printNotice,
      superuser: flags.username,
      authLocal: flags['auth-local'] ?? flags.auth ?? 'trust',
      authHost: flags['auth-host'] ?? flags.auth ?? 'scram-sha-256',
      password,
      postgresMajor: flags['pg-version'],
      initdbArgs,
    };
    const created = await this.cluster(root).create(options);
    if (!flags['no-instructions'])
      this.log(
        `\nSuccess. You can now start the database server using:\n\n    aurora start -D ${shellWord(root)}\n`,
      );
    return created;
  }

  /**
   * As PostgreSQL's initdb takes it: with -D there is no argument, and AURORA_HOME counts when neither is
   * there.
   */
  private directory(argument: string | undefined, flag: string | undefined): string | undefined {
    const named = this.argv.some((word) => /^(-D|--pgdata\b)/.test(word));
    if (argument !== undefined && named)
      throw new DbError('USAGE_ARGUMENTS', `too many command-line arguments (first is "${argument}")`, {
        hint: `Try "${this.program} --help" for more information.`,
      });
    return argument ?? flag;
  }

  private async password(flags: { pwprompt: boolean; pwfile?: string | undefined }): Promise<string | null> {
    if (flags.pwfile !== undefined) return passwordIn(flags.pwfile);
    if (!flags.pwprompt) return null;
    const [first, again] = await promptPasswords(['Enter new superuser password: ', 'Enter it again: ']);
    if (first !== again) throw new DbError('USAGE_PASSWORD', "Passwords didn't match.");
    return first!;
  }
}
