import { createInterface } from 'node:readline';
import { Args, Flags } from '@oclif/core';
import { clientFlags, connectForDatabase, quoteName } from '../src/cli/flags/client-flags.js';
import { AuroraCommand } from '../src/cli/command.js';
import { runSql } from '../src/cluster/computes/run-sql.js';
import { DbError } from '../src/base/errors.js';
import { printable } from '../src/base/printable.js';

export default class Dropdb extends AuroraCommand {
  static override summary = 'Remove a database.';
  static override examples = [
    '<%= config.bin %> dropdb mydb',
    '<%= config.bin %> dropdb --if-exists --force mydb',
  ];
  static override args = {
    dbname: Args.string({ ignoreStdin: true, description: 'database to remove', required: true }),
  };
  static override flags = {
    ...clientFlags,
    echo: Flags.boolean({ char: 'e', description: 'show the commands being sent to the server' }),
    force: Flags.boolean({ char: 'f', description: 'try to terminate other connections before dropping' }),
    interactive: Flags.boolean({ char: 'i', description: 'prompt before deleting anything' }),
    'if-exists': Flags.boolean({ description: "don't report error if database doesn't exist" }),
    'maintenance-db': Flags.string({ description: 'alternate maintenance database', helpValue: 'DBNAME' }),
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(Dropdb);
    if (flags.interactive && !(await this.confirmed(args.dbname))) return;
    const client = await connectForDatabase(flags, args.dbname, 'dropdb');
    try {
      const sql = `DROP DATABASE ${flags['if-exists'] ? 'IF EXISTS ' : ''}${await quoteName(client, args.dbname)}${flags.force ? ' WITH (FORCE)' : ''};`;
      const echo = flags.echo ? (text: string): void => this.log(text) : undefined;
      await runSql(client, sql, 'database removal failed', { echo, warn: this.printNotice });
    } finally {
      await client.end();
    }
  }

  /** Asks until there is an answer. Throws USAGE_ANSWER at the end of input. */
  private async confirmed(name: string): Promise<boolean> {
    const reader = createInterface({ input: process.stdin, output: process.stdout });
    // One reader for all answers: they may come in one piece.
    const answers = reader[Symbol.asyncIterator]();
    this.log(`Database "${printable(name)}" will be permanently removed.`);
    reader.setPrompt('Are you sure? (y/n) ');
    try {
      for (;;) {
        reader.prompt();
        const { done, value } = await answers.next();
        if (done) {
          process.stdout.write('\n');
          throw new DbError('USAGE_ANSWER', `database "${name}" was not removed: there was no answer`, {
            hint: 'Without -i nothing is asked.',
          });
        }
        if (/^y(es)?$/i.test(value.trim())) return true;
        if (/^no?$/i.test(value.trim())) return false;
        this.log('Please answer "y" or "n".');
      }
    } finally {
      reader.close();
    }
  }
}
