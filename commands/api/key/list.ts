import { listKeys } from '../../../src/api/store/cluster-keys.js';
import type { ApiKey } from '../../../src/api/store/keys.js';
import { AuroraCommand, directoryFlag } from '../../../src/cli/command.js';
import { localTime } from '../../../src/cluster/point-in-time/start.js';
import { tableText, type Column } from '../../../src/terminal/table.js';

const timeText = (time: string | null): string => (time === null ? 'never' : localTime(time));

const COLUMNS: readonly Column<ApiKey>[] = [
  { title: 'key', cell: ({ name }) => name },
  { title: 'access', cell: ({ isRestricted }) => (isRestricted ? 'restricted' : 'full') },
  { title: 'state', cell: ({ state }) => state },
  { title: 'expires', cell: ({ expiresAt }) => timeText(expiresAt) },
  { title: 'last used', rank: 2, cell: ({ lastUsedAt }) => timeText(lastUsedAt) },
];

export default class ApiKeyList extends AuroraCommand {
  static override summary = 'List the keys of the HTTP API.';
  static override examples = ['<%= config.bin %> api key list -D ./aurora-data'];
  static override flags = { ...directoryFlag };
  static override enableJsonFlag = true;

  async run(): Promise<{ keys: ApiKey[] }> {
    const { flags } = await this.parse(ApiKeyList);
    const keys = await listKeys(this.requireCluster(flags.pgdata), this.printNotice);
    this.log(keys.length === 0 ? 'There is no API key.' : tableText(COLUMNS, keys));
    return { keys };
  }
}
