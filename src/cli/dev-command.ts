/** The base class of the commands of `aurora dev`, which find their cluster by the Git repository. */
import { Flags } from '@oclif/core';
import { AuroraCommand } from './command.js';

export const EMPTY_UNLOGGED = Flags.boolean({
  description: 'leave unlogged tables empty, instead of keeping their present rows',
  default: false,
});

export abstract class DevCommand extends AuroraCommand {
  protected override syncsMain = false;
}
