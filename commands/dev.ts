import { Flags } from '@oclif/core';
import { AuroraCommand } from '../src/cli/command.js';
import { runWith, say } from '../src/cli/run-dev.js';
import { choiceNotes, readyDatabase, type DevDatabase } from '../src/dev/database.js';
import { couldBeCommitted, writeUrl } from '../src/dev/env-file.js';
import { findCheckout } from '../src/dev/git.js';
import { DbError } from '../src/engine/errors.js';

export default class Dev extends AuroraCommand {
  static override usage = ['dev [OPTION]... [-- COMMAND [ARGUMENT]...]'];
  static override summary = 'Run a command with a database of its own for the current Git branch.';
  static override description =
    "Creates and starts the repository's cluster and the Git branch's database if necessary. A new database is a copy of that of the Git branch that it came from. The command gets DATABASE_URL, PGHOST, PGPORT, PGUSER, PGPASSWORD, PGDATABASE and AURORA_HOME, and its exit status is returned. Without a command, the URL is printed. See docs/use/DEV.md.";
  static override examples = [
    '<%= config.bin %> dev -- npm run migrate',
    '<%= config.bin %> dev -- psql',
    '<%= config.bin %> dev --write-env .env',
  ];
  static override strict = false;
  static override flags = {
    // Not --env-file, which Node.js takes for its own option.
    'write-env': Flags.string({
      description: 'set DATABASE_URL in this file instead of printing it, and leave the other lines alone',
      helpValue: 'FILE',
    }),
  };
  static override enableJsonFlag = true;
  protected override syncsMain = false;

  async run(): Promise<DevDatabase> {
    const end = this.argv.includes('--') ? this.argv.indexOf('--') : this.argv.length;
    const command = this.argv.slice(end + 1);
    const { argv, flags } = await this.parse(Dev, this.argv.slice(0, end));
    const [stray] = this.words(argv);
    if (stray !== undefined)
      throw new DbError('USAGE_ARGUMENTS', `too many command-line arguments (first is "${stray}")`, {
        hint: 'Put "--" before a command to run, as in: aurora dev -- npm test',
      });
    if (flags.json && command.length > 0)
      throw new DbError('USAGE_OPTION', 'option --json cannot be used together with a command');
    const checkout = findCheckout();
    const database =
      (await readyDatabase(checkout)) ??
      (await (await import('../src/dev/prepare.js')).prepareDatabase(checkout, say));
    choiceNotes(checkout, database).forEach(say);
    const file = flags['write-env'];
    if (file !== undefined) {
      writeUrl(file, database.url);
      if (couldBeCommitted(file)) say(`warning: "${file}" has a password, and Git does not ignore it`);
    }
    if (command.length > 0) await runWith(database, command);
    else if (file === undefined) this.log(database.url);
    return database;
  }
}
