import { promises as fs } from 'node:fs';
import { Args, Flags } from '@oclif/core';
import { AuroraCommand } from '../../src/cli/command.js';
import { printable } from '../../src/base/printable.js';
import { differencesText } from '../../lab/run/text.js';
import {
  caveats,
  chanceText,
  comparePage,
  compareResults,
  type Comparison,
} from '../../lab/report/compare.js';
import { readResults } from '../../lab/results/results.js';

export default class LabCompare extends AuroraCommand {
  static override summary =
    'Compare two laboratory runs, and show what differs by more than their own variation.';
  static override description =
    'Shows the figures for which the rounds of the two runs do not overlap. With --all it shows the others too. It warns if the runs differ in their plan, machine, hosts, source or settings, and names what only one of them has.';
  static override examples = [
    '<%= config.bin %> lab compare ./before ./after',
    '<%= config.bin %> lab compare ./before ./after --out difference.html',
  ];
  static override args = {
    a: Args.string({ required: true, ignoreStdin: true, description: 'directory of a run' }),
    b: Args.string({ required: true, ignoreStdin: true, description: 'directory of another run' }),
  };
  static override enableJsonFlag = true;
  static override flags = {
    all: Flags.boolean({ description: 'also figures that do not lie apart' }),
    out: Flags.string({ description: 'write a report with the charts of both', helpValue: 'FILE' }),
  };

  async run(): Promise<Comparison> {
    const { args, flags } = await this.parse(LabCompare);
    const [a, b] = [readResults(args.a), readResults(args.b)];
    const comparison = compareResults(a, b);
    const shown = comparison.differences.filter(({ isApart }) => isApart || flags.all);
    if (shown.length > 0) this.log(`${differencesText(shown)}\n`);
    this.log(chanceText(comparison));
    for (const caveat of caveats(comparison)) this.log(`warning: ${printable(caveat)}`);
    if (flags.out !== undefined) await fs.writeFile(flags.out, comparePage(a, b, [args.a, args.b]));
    return comparison;
  }
}
