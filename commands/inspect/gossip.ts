import { Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../../src/cli/command.js';
import { outputWriter, untilInterrupted } from '../../src/cli/flags/inspect-flags.js';
import { GossipTool, gossipJson } from '../../src/inspect/live/gossip.js';
import { gossipLines, gossipText } from '../../src/inspect/live/gossip-print.js';
import { pause } from '../../src/base/timers.js';

const REFRESH_MS = 1000;

export default class InspectGossip extends AuroraCommand {
  static override summary = 'Show what each storage node knows about the others.';
  static override description = `Storage nodes exchange their state once a second. This prints each node's view: every member with its state (alive, suspect, dead, left after a clean stop, or unknown before its first message), incarnation (raised at each start, and when the member refutes a suspicion), epoch, segment-complete LSN, applied, commit and garbage-collection LSNs, load, and the age of the last update. Views may differ briefly, and LSNs lag by that age.

With --watch the views are redrawn every second until q or ^C. If the output is not a terminal, they are printed one after another.`;
  static override examples = [
    '<%= config.bin %> inspect gossip -D ./aurora-data',
    '<%= config.bin %> inspect gossip -D ./aurora-data --node 2 --json',
    '<%= config.bin %> inspect gossip -D ./aurora-data --watch',
  ];
  static override flags = {
    ...clusterFlag,
    node: Flags.string({ description: 'only the view of this storage node', helpValue: 'N' }),
    watch: Flags.boolean({ char: 'w', description: 'refresh it every second' }),
    json: Flags.boolean({ description: 'as one JSON object; with --watch one a line' }),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(InspectGossip);
    const root = this.requireCluster(flags.pgdata);
    const tool = new GossipTool(root, flags.node);
    try {
      if (!flags.watch) {
        const nodes = await tool.ask();
        this.log(flags.json ? JSON.stringify(gossipJson(nodes), null, 2) : gossipText(nodes));
      } else if (!flags.json && process.stdout.isTTY && process.stdin.isTTY) {
        await tool.ask(); // a cluster that does not run is an error, not a picture
        const { showLive } = await import('../../src/terminal/live.js');
        const moreHint = '--node N shows one node';
        await showLive(
          {
            title: root,
            refreshMs: REFRESH_MS,
            poll: () => tool.poll(),
            lines: (nodes, { columns }) => gossipLines(nodes, columns),
            moreHint,
          },
          'inline',
        );
      } else {
        await this.follow(tool, flags.json);
      }
    } finally {
      tool.close();
    }
  }

  private async follow(tool: GossipTool, json: boolean): Promise<void> {
    const write = outputWriter(process.stdout);
    await tool.ask();
    await untilInterrupted(async (signal) => {
      while (!signal.aborted) {
        const nodes = await tool.poll();
        const at = new Date().toISOString();
        const text = json ? JSON.stringify({ at, ...gossipJson(nodes) }) : `${at}\n${gossipText(nodes)}\n`;
        if (signal.aborted || !(await write(`${text}\n`))) return;
        await pause(REFRESH_MS, signal);
      }
    });
  }
}
