import { Args, Flags } from '@oclif/core';
import { TIMEOUT_SECONDS_MAX } from '../../src/base/timers.js';
import { AuroraCommand } from '../../src/cli/command.js';

export default class LabAgent extends AuroraCommand {
  static override hidden = true;
  static override summary = 'Do the part of a host in "aurora lab run --hosts", which starts this over ssh.';
  static override args = {
    part: Args.string({
      required: true,
      ignoreStdin: true,
      options: ['relay', 'work', 'clean'],
      description: 'hold the connection, run the servers and the experiment, or end their processes',
    }),
    directory: Args.string({ required: true, ignoreStdin: true, description: "the run's directory" }),
  };
  static override flags = {
    timeout: Flags.integer({
      description: 'seconds of silence that end the relay',
      min: 1,
      max: TIMEOUT_SECONDS_MAX,
      default: 60,
      helpValue: 'S',
    }),
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(LabAgent);
    if (args.part === 'clean')
      return (await import('../../lab/hosts/run-directory.js')).endRun(args.directory);
    if (args.part === 'work') await (await import('../../lab/hosts/worker.js')).work(args.directory);
    else
      this.printNotice(await (await import('../../lab/hosts/relay.js')).relay(args.directory, flags.timeout));
    // Children and sockets are still open. The part "clean" ends them.
    process.exit();
  }
}
