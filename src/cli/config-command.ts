/** The base class and the flags of the `aurora config` commands. */
import { Settings, type SettingsChanged, type SettingsOptions } from '../cluster/manager/settings.js';
import { clientFlags, connectionOptions, type ClientFlagValues } from './flags/client-flags.js';
import { AuroraCommand, clusterFlag } from './command.js';

/** -D and the connection flags. */
export const configFlags = { ...clusterFlag, ...clientFlags };

/** Unlike a ClusterCommand, it needs no cluster directory: -h or PGHOST can name the server. */
export abstract class ConfigCommand extends AuroraCommand {
  static override enableJsonFlag = true;

  protected settings({ pgdata }: ClientFlagValues): Settings {
    return new Settings(pgdata ?? process.env['AURORA_HOME']);
  }

  protected settingsOptions(flags: ClientFlagValues): SettingsOptions {
    return { connection: connectionOptions(flags), env: process.env, warn: this.printNotice };
  }

  /** Prints when a change will take effect, unless it already has. Returns the result for --json. */
  protected report(result: SettingsChanged): { changed: string[]; restart: string[] } {
    const { changed, restart, restartAdvice, isDeferred } = result;
    if (isDeferred)
      this.log(`the cluster is stopped: ${changed.join(', ')} will be reset with its next start`);
    if (restartAdvice !== null) this.log(`a restart is needed for ${restart.join(', ')}: ${restartAdvice}`);
    return { changed, restart };
  }
}
