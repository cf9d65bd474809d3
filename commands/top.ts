import { Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../src/cli/command.js';
import { outputWriter, secondsFlag, untilInterrupted } from '../src/cli/flags/inspect-flags.js';
import { paintLines } from '../src/terminal/table.js';
import { TopTool } from '../src/inspect/live/top.js';
import { TopHistory, topLines } from '../src/inspect/live/top-print.js';
import { pause } from '../src/base/timers.js';

/** Size of a report without a terminal: no limit of rows, and lines wide enough for a log file. */
const PLAIN = { columns: 120, rows: Infinity };

export default class Top extends AuroraCommand {
  static override summary = 'Watch a cluster: its storage nodes and computes, live.';
  static override description = `For each storage node: its state, how far its WAL reaches (SCL), committed WAL that it has not received (LAG) or not yet applied to pages (APPLY LAG), WAL received and records replayed per second, its share of the computes' reads and their average latency, and used and free disk space. For each compute: transactions per second, the time that a commit waits for the write quorum, WAL written per second, the share of block reads that shared buffers answer, blocks fetched from storage, and sessions. A wider terminal shows more columns, and a taller one shows charts of the last minutes.

On a terminal the screen is redrawn every --interval seconds until q or ^C. If the output is not a terminal, or with --json, reports are printed one after another until ^C. With --once there is a single report, which covers one interval.`;
  static override examples = [
    '<%= config.bin %> top -D ./aurora-data',
    '<%= config.bin %> top -D ./aurora-data --once',
    '<%= config.bin %> top -D ./aurora-data --interval 10 --json >> top.log',
  ];
  static override flags = {
    ...clusterFlag,
    interval: secondsFlag({
      char: 'i',
      description: 'seconds from one report to the next',
      default: 1,
      min: 0.1,
      max: 3600,
    }),
    once: Flags.boolean({ description: 'one report, then end' }),
    json: Flags.boolean({ description: 'each report as one JSON object on a line' }),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(Top);
    const root = this.requireCluster(flags.pgdata);
    const tool = new TopTool(root);
    try {
      await tool.first(); // a cluster that does not run is an error, not a picture
      const live = !flags.json && !flags.once && process.stdout.isTTY && process.stdin.isTTY;
      if (live) await this.watch(tool, flags.interval * 1000);
      else await this.report(tool, flags.interval * 1000, flags);
    } finally {
      await tool.close();
    }
  }

  private async watch(tool: TopTool, refreshMs: number): Promise<void> {
    const { showLive } = await import('../src/terminal/live.js');
    const history = new TopHistory();
    const poll = async (): Promise<Awaited<ReturnType<TopTool['poll']>>> => {
      const report = await tool.poll();
      history.add(report);
      return report;
    };
    await showLive(
      {
        title: `aurora top, every ${refreshMs / 1000} s`,
        refreshMs,
        poll,
        lines: (report, size) => topLines(report, size, history),
      },
      'full',
    );
  }

  private async report(
    tool: TopTool,
    intervalMs: number,
    { json, once }: { json: boolean; once: boolean },
  ): Promise<void> {
    const write = outputWriter(process.stdout);
    await untilInterrupted(async (signal) => {
      for (let isRead = true; isRead && (await pause(intervalMs, signal));) {
        const report = await tool.poll();
        isRead = await write(
          json ? `${JSON.stringify(report)}\n` : `${report.at}\n${paintLines(topLines(report, PLAIN))}\n\n`,
        );
        if (once) return;
      }
    });
  }
}
