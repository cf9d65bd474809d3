import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { timeoutFlag } from '../../src/cli/flags/flags.js';
import type { Verified } from '../../src/cluster/manager/follow.js';
import { remedyOf } from '../../src/compute/logical/verify.js';
import { printable } from '../../src/base/printable.js';

export default class FollowVerify extends ClusterCommand {
  static override summary = 'Compare main with the database that it follows, table by table.';
  static override description = `This is for "aurora follow start --logical". Both sides are read as of the same commit, so the source's applications can go on writing. It reads all rows at both ends, and main applies no changes meanwhile.

The exit status is 1 if anything differs, is missing, or cannot be compared. What differs is then copied again.`;
  static override examples = ['<%= config.bin %> follow verify -D ./copy'];
  static override flags = { ...directoryFlag, ...timeoutFlag('seconds to wait', 3600) };
  static override enableJsonFlag = true;

  async run(): Promise<Verified> {
    const { flags } = await this.parse(FollowVerify);
    const verified = await this.cluster(flags.pgdata).follow.verify({
      timeoutMs: flags.timeout * 1000,
      warn: this.printNotice,
    });
    for (const object of verified.definitions) this.log(`DIFFERS  ${printable(object)}: its definition`);
    for (const { table, rows, sourceRows, isEqual, differsOnlyInGenerated } of verified.tables)
      this.log(
        isEqual
          ? `equal    ${printable(table)}: ${rows} rows`
          : differsOnlyInGenerated
            ? `DIFFERS  ${printable(table)}: its generated columns`
            : `DIFFERS  ${printable(table)}: ${rows} rows here, ${sourceRows} at the source`,
      );
    const { notCompared, missing } = verified;
    for (const line of [...notCompared, ...missing]) this.log(`MISSING  ${printable(line)}`);
    for (const line of verified.leftOut.filter((one) => !missing.includes(one)))
      this.printNotice(`warning: not as at the source: ${printable(line)}`);
    this.log(
      verified.isEqual
        ? `main equals the source as of ${verified.at}, at ${verified.lsn}`
        : `main differs from the source. ${printable(remedyOf(verified))}`,
    );
    if (!verified.isEqual) process.exitCode = 1;
    return verified;
  }
}
