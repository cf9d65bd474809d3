import { Args, Flags } from '@oclif/core';
import pg from 'pg';
import { clientFlags, connectForDatabase, quoteName } from '../src/cli/flags/client-flags.js';
import { AuroraCommand } from '../src/cli/command.js';
import { DbError } from '../src/base/errors.js';
import { runSql } from '../src/cluster/computes/run-sql.js';

const { escapeLiteral } = pg;

function literal(text: string | undefined): string | undefined {
  return text === undefined ? undefined : escapeLiteral(text);
}

/** Throws USAGE_BAD_OPTION, in the words of PostgreSQL's createdb. */
async function checkEncoding(client: pg.Client, name: string): Promise<void> {
  const { rows } = await client.query<{ id: number }>('SELECT pg_catalog.pg_char_to_encoding($1) AS id', [
    name,
  ]);
  if (rows[0]!.id < 0) throw new DbError('USAGE_BAD_OPTION', `"${name}" is not a valid encoding name`);
}

export default class Createdb extends AuroraCommand {
  static override summary = 'Create a database.';
  static override description = 'By default, a database with the same name as the current user is created.';
  static override examples = [
    '<%= config.bin %> createdb mydb',
    '<%= config.bin %> createdb -O alice -T template0 mydb "the shop"',
  ];
  static override args = {
    dbname: Args.string({ ignoreStdin: true, description: 'name of the new database' }),
    description: Args.string({ ignoreStdin: true, description: 'comment on it' }),
  };
  static override flags = {
    ...clientFlags,
    tablespace: Flags.string({
      char: 'D',
      description: 'default tablespace for the database',
      helpValue: 'TABLESPACE',
    }),
    echo: Flags.boolean({ char: 'e', description: 'show the commands being sent to the server' }),
    encoding: Flags.string({ char: 'E', description: 'encoding for the database', helpValue: 'ENCODING' }),
    locale: Flags.string({ char: 'l', description: 'locale settings for the database', helpValue: 'LOCALE' }),
    'lc-collate': Flags.string({ description: 'LC_COLLATE setting for the database', helpValue: 'LOCALE' }),
    'lc-ctype': Flags.string({ description: 'LC_CTYPE setting for the database', helpValue: 'LOCALE' }),
    'builtin-locale': Flags.string({
      description: 'builtin locale setting for the database',
      helpValue: 'LOCALE',
    }),
    'icu-locale': Flags.string({ description: 'ICU locale setting for the database', helpValue: 'LOCALE' }),
    'icu-rules': Flags.string({ description: 'ICU rules setting for the database', helpValue: 'RULES' }),
    'locale-provider': Flags.string({
      options: ['builtin', 'libc', 'icu'],
      description: "locale provider for the database's default collation",
    }),
    owner: Flags.string({
      char: 'O',
      description: 'database user to own the new database',
      helpValue: 'OWNER',
    }),
    strategy: Flags.string({
      char: 'S',
      description: 'database creation strategy wal_log or file_copy',
      helpValue: 'STRATEGY',
    }),
    template: Flags.string({ char: 'T', description: 'template database to copy', helpValue: 'TEMPLATE' }),
    'maintenance-db': Flags.string({ description: 'alternate maintenance database', helpValue: 'DBNAME' }),
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(Createdb);
    const name = args.dbname ?? process.env['PGDATABASE'] ?? process.env['PGUSER'] ?? flags.username;
    const client = await connectForDatabase(flags, name, 'createdb');
    try {
      const dbname = await quoteName(client, name ?? client.user ?? 'postgres');
      if (flags.encoding !== undefined) await checkEncoding(client, flags.encoding);
      const identifier = async (text?: string): Promise<string | undefined> =>
        text === undefined ? undefined : quoteName(client, text);
      const options: [string, string | undefined][] = [
        ['OWNER', await identifier(flags.owner)],
        ['TABLESPACE', await identifier(flags.tablespace)],
        ['ENCODING', literal(flags.encoding)],
        ['STRATEGY', await identifier(flags.strategy)],
        ['TEMPLATE', await identifier(flags.template)],
        ['LOCALE', literal(flags.locale)],
        ['BUILTIN_LOCALE', literal(flags['builtin-locale'])],
        ['LC_COLLATE', literal(flags['lc-collate'])],
        ['LC_CTYPE', literal(flags['lc-ctype'])],
        ['LOCALE_PROVIDER', flags['locale-provider']],
        ['ICU_LOCALE', literal(flags['icu-locale'])],
        ['ICU_RULES', literal(flags['icu-rules'])],
      ];
      const clauses = options
        .filter(([, value]) => value !== undefined)
        .map(([key, value]) => ` ${key} ${value}`);
      const echo = flags.echo ? (sql: string): void => this.log(sql) : undefined;
      await runSql(client, `CREATE DATABASE ${dbname}${clauses.join('')};`, 'database creation failed', {
        echo,
        warn: this.printNotice,
      });
      if (args.description !== undefined) {
        await runSql(
          client,
          `COMMENT ON DATABASE ${dbname} IS ${escapeLiteral(args.description)};`,
          'comment creation failed (database was created)',
          { echo, warn: this.printNotice },
        );
      }
    } finally {
      await client.end();
    }
  }
}
