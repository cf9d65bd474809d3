import { Args } from '@oclif/core';
import { revokeKey } from '../../../src/api/store/cluster-keys.js';
import { AuroraCommand, directoryFlag } from '../../../src/cli/command.js';

export default class ApiKeyRevoke extends AuroraCommand {
  static override summary = 'Revoke a key of the HTTP API.';
  static override description =
    'The API servers of all hosts refuse it from the next request on. Branches that were created with it stay, and so do their passwords.';
  static override examples = ['<%= config.bin %> api key revoke ci -D ./aurora-data'];
  static override args = { name: Args.string({ description: 'name of the key', required: true }) };
  static override flags = { ...directoryFlag };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(ApiKeyRevoke);
    await revokeKey(this.requireCluster(flags.pgdata), args.name);
    this.log(`API key "${args.name}" revoked`);
  }
}
