import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { timeoutFlag } from '../../src/cli/flags/flags.js';

export default class StorageRejoin extends ClusterCommand {
  static override summary = 'Let rebuilt storage nodes vote again in branches that are stopped or asleep.';
  static override description =
    'A node that has lost its data votes in a branch, or in main, only when a writer has vouched for its copy. This wakes a sleeping primary for a moment, and writes a checkpoint in place of a stopped one. A node that was started from a cluster directory runs it by itself. The exit status is 1 if a vote is still missing.';
  static override examples = ['<%= config.bin %> storage rejoin -D ./aurora-data'];
  static override flags = { ...directoryFlag, ...timeoutFlag('seconds to wait for each branch', 15) };
  static override enableJsonFlag = true;

  async run(): Promise<{ rejoined: string[] }> {
    const { flags } = await this.parse(StorageRejoin);
    const rejoined = await this.cluster(flags.pgdata).storage.rejoin({
      timeoutMs: flags.timeout * 1000,
      warn: (line) => {
        process.exitCode = 1;
        this.printNotice(line);
      },
    });
    for (const name of rejoined) this.log(`branch "${name}" has its votes again`);
    return { rejoined };
  }
}
