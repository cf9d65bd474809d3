/** The text of "aurora --help", which groups the commands by task. The help of a command or a topic is oclif's own. */
import { Help } from '@oclif/core';

/** Each command and topic is in exactly one group. A newcomer needs the first group, in its order. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  'COMMANDS TO BEGIN WITH': ['initdb', 'start', 'createdb', 'psql', 'status', 'stop'],
  'DEVELOP AN APPLICATION': ['dev'],
  'BRANCH, BACK UP AND RESTORE': ['branch', 'backup', 'restore', 'table'],
  'CONFIGURE AND UPGRADE': ['config', 'reload', 'restart', 'upgrade', 'completion'],
  'WATCH A CLUSTER': ['top', 'logs', 'isready'],
  'MANAGE REPLICAS AND STORAGE NODES': ['replica', 'promote', 'compute', 'storage'],
  'RUN AS A SERVICE': ['serve', 'gateway', 'api'],
  'RUN ON SEVERAL HOSTS': ['token', 'join', 'host', 'cert'],
  'MOVE A DATABASE IN OR OUT': ['import', 'follow', 'export'],
  "USE POSTGRESQL'S OTHER PROGRAMS": [
    'createuser',
    'dropuser',
    'dropdb',
    'pg_dump',
    'pg_dumpall',
    'pg_restore',
    'pg_basebackup',
    'vacuumdb',
    'reindexdb',
    'clusterdb',
    'pg_amcheck',
    'pgbench',
  ],
  'STUDY THE ENGINE': ['inspect', 'controldata', 'trace', 'lab'],
};

const ADVICE =
  'Commands find the cluster in the directory that AURORA_HOME names. "aurora COMMAND --help" describes a command, and lists its subcommands (...).';

export default class GroupedHelp extends Help {
  protected override showRootHelp(): Promise<void> {
    // One width for all groups keeps the summaries in one column.
    const width = Math.max(...Object.values(GROUPS).flatMap((names) => names.map(({ length }) => length)));
    const groups = Object.entries(GROUPS).map(([title, names]) => {
      const rows = names.map((name) => this.row(name, width));
      return this.section(
        title,
        this.renderList(rows, { indentation: 2, stripAnsi: this.opts.stripAnsi ?? false }),
      );
    });
    this.log([this.formatRoot(), ...groups, this.wrap(ADVICE)].join('\n\n'));
    return Promise.resolve();
  }

  private row(name: string, width: number): [string, string | undefined] {
    const command = this.config.findCommand(name);
    if (command) return [name.padEnd(width), this.summary(command)];
    return [`${name} ...`.padEnd(width), this.config.findTopic(name, { must: true }).description];
  }
}
