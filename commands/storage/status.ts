import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { StandastandaloneNode, type StandaloneReport } from '../../src/cluster/manager/standalone-node.js';
import type { StorageNodeReport } from '../../src/cluster/status/status.js';
import { formatLsn } from '../../src/engine/lsn.js';
import { printable } from '../../src/base/printable.js';
import { groupsLine } from '../../src/inspect/placement/summary-text.js';
import { isPageNode, problemText } from '../../src/net/node-problems.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import { restartsText } from '../../src/base/daemon/restart-policy.js';

/** As pg_ctl status: 3 = not running. */
const EXIT_NOT_RUNNING = 3;

export default class StorageStatus extends ClusterCommand {
  static override summary = 'Show the state of storage nodes: position, vote, rebuild, disk.';
  static override description =
    'Exit status: 0 if all named nodes are running, 3 if at least one is not. -D is the directory of a cluster, or of a standalone node on this host.';
  static override examples = [
    '<%= config.bin %> storage status -D ./aurora-data',
    '<%= config.bin %> storage status 4 --json',
  ];
  static override enableJsonFlag = true;
  static override args = { id: Args.string({ description: "name of a cluster's storage node" }) };
  static override flags = { ...clusterFlag };

  async run(): Promise<StorageNodeReport[] | NodeStatus | null> {
    const { args, flags } = await this.parse(StorageStatus);
    const dir = this.requireCluster(flags.pgdata);
    const standalone = new StandastandaloneNode(dir);
    if (await standalone.exists()) return this.printStandalone(await standalone.status());
    const chosen = await this.cluster(dir).storage.status(args.id);
    for (const node of chosen) {
      const zone = node.zone === '' ? '' : `, zone ${node.zone}`;
      this.log(`storage ${node.id}: ${node.state}, ${node.member}${zone}, ${node.host}:${node.port}`);
      if (node.scl)
        this.log(`  epoch ${node.epoch}  SCL ${node.scl}  commit ${node.commit}  applied ${node.applied}`);
      if (node.groups) this.log(`  ${groupsLine(node.groups)}`);
      if (node.restarts?.count) this.log(`  ${printable(restartsText(node.restarts))}`);
      if (node.problem) this.log(`  ${printable(node.problem)}`);
    }
    process.exitCode = chosen.every((node) => node.state === 'running') ? 0 : EXIT_NOT_RUNNING;
    return chosen;
  }

  private printStandalone({ nodeId, advertise, status }: StandaloneReport): NodeStatus | null {
    const member = status ? `, ${isPageNode(status) ? 'page node' : status.membership.state}` : '';
    this.log(`storage ${nodeId}: ${status?.state ?? 'down'}${member}, ${advertise}`);
    if (status) {
      const { promisedEpoch, scl, commitLsn, appliedLsn } = status;
      this.log(
        `  epoch ${promisedEpoch}  SCL ${formatLsn(scl)}  commit ${formatLsn(commitLsn)}  applied ${formatLsn(appliedLsn)}`,
      );
      if (status.restarts.count) this.log(`  ${printable(restartsText(status.restarts))}`);
      const problem = problemText(status);
      if (problem) this.log(`  ${printable(problem)}`);
    }
    process.exitCode = status ? 0 : EXIT_NOT_RUNNING;
    return status;
  }
}
