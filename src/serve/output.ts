/** The output of `aurora serve`: its own lines and those of its daemons, each with the name of its source. */
import { printable } from '../base/printable.js';

export type Say = (line: string) => void;

export class Output {
  constructor(private readonly write: (text: string) => void) {}

  /** Writes a line of `aurora serve` itself. */
  readonly say: Say = (line) => this.pass('serve', [`${new Date().toISOString()} ${printable(line)}`]);

  pass(source: string, lines: readonly string[]): void {
    if (lines.length > 0) this.write(lines.map((line) => `${source} | ${line}\n`).join(''));
  }
}

/** Returns a `say` for a loop, which leaves out a line that repeats the previous one. */
export function withoutRepeats(say: Say): Say {
  let last: string | undefined;
  return (line) => {
    if (line !== last) say(line);
    last = line;
  };
}
