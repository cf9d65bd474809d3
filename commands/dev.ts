import { Flags } from '@oclif/core';
import { DevCommand } from '../src/cli/dev-command.js';
import { runWith, say } from '../src/cli/run-dev.js';
import { readChoices } from '../src/dev/choices.js';
import { choiceNotes, describe, isTemporary, readyDatabase, type DevDatabase } from '../src/dev/database.js';
import { couldBeCommitted, writeVariables } from '../src/dev/env-file.js';
import { chosenVariables } from '../src/dev/environment.js';
import { findCheckout } from '../src/dev/git.js';
import { DbError } from '../src/base/errors.js';

export default class Dev extends DevCommand {
  static override usage = ['dev [OPTION]... [-- COMMAND [ARGUMENT]...]'];
  static override summary = 'Run a command with a database of its own for the current Git branch.';
  static override description =
    'Creates and starts the repository\'s cluster and the Git branch\'s database if necessary. A new database is a copy of that of the Git branch that it came from. The command gets DATABASE_URL, PGHOST, PGPORT, PGUSER, PGPASSWORD, PGDATABASE and AURORA_HOME, and its exit status is returned. Without a command, the URL is printed. "aurora dev undo" takes back what a command has changed. Tests usually empty their database, so run them with --temporary. See docs/use/DEV.md.';
  static override examples = [
    '<%= config.bin %> dev -- npm run migrate',
    '<%= config.bin %> dev --temporary -- npm test',
    '<%= config.bin %> dev --temporary --empty --keep-failed -- npm test',
    '<%= config.bin %> dev -- psql',
    '<%= config.bin %> dev --write-env .env',
  ];
  static override strict = false;
  static override flags = {
    temporary: Flags.boolean({
      description: 'give the command a copy of the database, which is deleted when the command ends',
      exclusive: ['write-env'],
    }),
    empty: Flags.boolean({
      description: 'with --temporary: begin without data, as a new project does',
      dependsOn: ['temporary'],
      exclusive: ['state'],
    }),
    state: Flags.string({
      description: 'with --temporary: copy this checkpoint or state from "aurora dev history"',
      helpValue: 'NAME',
      dependsOn: ['temporary'],
    }),
    'keep-failed': Flags.boolean({
      description: 'with --temporary: keep the copy for a day if the command fails',
      dependsOn: ['temporary'],
    }),
    // Not --env-file, which Node.js takes for its own option.
    'write-env': Flags.string({
      description: 'set DATABASE_URL in this file instead of printing it, and leave the other lines alone',
      helpValue: 'FILE',
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<DevDatabase> {
    const end = this.argv.includes('--') ? this.argv.indexOf('--') : this.argv.length;
    const command = this.argv.slice(end + 1);
    const { argv, flags } = await this.parse(Dev, this.argv.slice(0, end));
    const [stray] = this.words(argv);
    if (stray !== undefined)
      throw new DbError('USAGE_ARGUMENTS', `too many command-line arguments (first is "${stray}")`, {
        hint: 'Put "--" before a command to run, as in: aurora dev -- npm run migrate',
      });
    if (flags.json && command.length > 0)
      throw new DbError('USAGE_OPTION', 'option --json cannot be used together with a command');
    if (flags.temporary && command.length === 0)
      throw new DbError('USAGE_OPTION', 'option --temporary needs a command', {
        hint: 'Name it after "--", as in: aurora dev --temporary -- npm test',
      });
    const checkout = findCheckout();
    const choices = readChoices(checkout.top);
    const found = flags.temporary ? null : readyDatabase(checkout, choices);
    const { copy: ready, remove } = found
      ? { copy: found, remove: undefined }
      : await (
          await import('../src/dev/prepare.js')
        ).withDatabase(checkout, choices, say, async (own, ownership) =>
          flags.temporary
            ? (await import('../src/dev/temporary.js')).temporaryCopy(
                { ready: own, ownership, checkout, choices, say },
                { isEmpty: flags.empty, state: flags.state, keepsFailed: flags['keep-failed'] },
              )
            : { copy: own, remove: undefined },
        );
    const database = await describe(ready, checkout);
    choiceNotes(checkout, ready, choices).forEach(say);
    const file = flags['write-env'];
    if (file !== undefined && isTemporary(ready.project, ready))
      say(`note: "${file}" is not changed for a temporary database`);
    else if (file !== undefined) {
      writeVariables(ready.project, file, chosenVariables(database, choices));
      if (couldBeCommitted(file)) say(`warning: "${file}" has a password, and Git does not ignore it`);
    }
    if (command.length > 0) await runWith({ checkout, choices, ready }, command, remove);
    else if (file === undefined) this.log(database.url);
    return database;
  }
}
