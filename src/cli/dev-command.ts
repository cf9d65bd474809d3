/** The base class of the commands of `aurora dev`, which find their cluster by the Git repository. */
import { AuroraCommand } from './command.js';

export abstract class DevCommand extends AuroraCommand {
  protected override syncsMain = false;
}
