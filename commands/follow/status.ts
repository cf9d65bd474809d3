import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { followLines } from '../../src/cli/output/compute-table.js';
import type { FollowStatus } from '../../src/compute/control/status.js';

export default class FollowStatusCommand extends ClusterCommand {
  static override summary = 'Show how far main is behind the server that it follows.';
  static override description =
    "The exit status is 0 while the source's commits arrive and become readable on main, and 1 otherwise.";
  static override examples = ['<%= config.bin %> follow status -D ./copy'];
  static override flags = directoryFlag;
  static override enableJsonFlag = true;

  async run(): Promise<FollowStatus> {
    const { flags } = await this.parse(FollowStatusCommand);
    const status = await this.cluster(flags.pgdata).follow.status();
    for (const line of followLines(status)) this.log(line);
    const { receivedLsn, replayedLsn, sourceLsn, slot } = status;
    const replayed = status.logical ? '' : `  replayed ${replayedLsn ?? '-'}`;
    this.log(`received ${receivedLsn}  source ${sourceLsn ?? '-'}  slot ${slot ?? '-'}${replayed}`);
    if (status.state !== 'streaming') process.exitCode = 1;
    return status;
  }
}
