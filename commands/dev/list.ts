import { Flags } from '@oclif/core';
import { DevCommand } from '../../src/cli/dev-command.js';
import { BRANCH_COLUMNS } from '../../src/cli/flags/branch-flags.js';
import { say } from '../../src/cli/run-dev.js';
import { findCheckout } from '../../src/dev/git.js';
import {
  diskBytes,
  existingProject,
  listBranches,
  listProjects,
  type DevBranch,
  type DevProject,
} from '../../src/dev/upkeep.js';
import { tableText, type Column } from '../../src/terminal/table.js';
import { shortBytes } from '../../src/terminal/units.js';

const BRANCHES: readonly Column<DevBranch>[] = [
  { title: 'Git branch', cell: ({ gitBranch, isUnused }) => gitBranch ?? (isUnused ? '(gone)' : '-') },
  ...BRANCH_COLUMNS.filter(({ title }) => !['as of', 'expires', 'version'].includes(title)),
];

const PROJECTS: readonly Column<DevProject>[] = [
  { title: 'project', cell: ({ id }) => id },
  { title: 'repository', cell: ({ repository, isGone }) => (isGone ? `${repository} (gone)` : repository) },
  { title: 'state', cell: ({ isRunning }) => (isRunning ? 'running' : 'stopped') },
  { title: 'size', align: 'right', cell: ({ bytes }) => shortBytes(bytes) },
  { title: 'cluster', rank: 2, cell: ({ cluster }) => cluster },
];

interface DevList {
  /** Absent with --all. */
  readonly branches?: DevBranch[];
  /** Disk space of the whole project; null if it uses an existing cluster. Absent with --all. */
  readonly bytes?: number | null;
  /** Only with --all. */
  readonly projects?: DevProject[];
}

export default class DevListCommand extends DevCommand {
  static override summary = "List the databases of this repository's Git branches, with their sizes.";
  static override examples = ['<%= config.bin %> dev list', '<%= config.bin %> dev list --all'];
  static override flags = {
    all: Flags.boolean({
      description: 'list all your projects instead, also those whose repositories are gone',
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<DevList> {
    const { flags } = await this.parse(DevListCommand);
    if (flags.all) {
      const projects = listProjects();
      this.log(projects.length === 0 ? 'There is no project.' : tableText(PROJECTS, projects));
      return { projects };
    }
    const checkout = findCheckout();
    const branches = await listBranches(checkout, say);
    const bytes = diskBytes(existingProject(checkout));
    this.log(tableText(BRANCHES, branches));
    if (bytes !== null)
      this.log(`\nWith earlier states, WAL and caches, the project takes ${shortBytes(bytes)} of disk.`);
    return { branches, bytes };
  }
}
