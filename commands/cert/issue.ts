import { Args, Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import type { TlsFiles } from '../../src/net/security/tls.js';

export default class CertIssue extends ClusterCommand {
  static override summary = 'Issue a certificate for a storage node, compute or tool on another machine.';
  static override description =
    'Writes two files into a directory: ca.crt, and one with the certificate and its private key. Copy both to the other machine over a secure channel. There, set caFile to the first, and both certFile and keyFile to the second.';
  static override examples = [
    '<%= config.bin %> cert issue -D ./aurora-data node:4 --host 10.0.0.4 --host storage4.example.net -o ./node4',
    '<%= config.bin %> cert issue -D ./aurora-data compute:replica1 -o ./replica1',
    '<%= config.bin %> cert issue -D ./aurora-data tool -o ./monitoring',
  ];
  static override args = {
    member: Args.string({
      ignoreStdin: true,
      required: true,
      description: 'node:ID, compute:NAME or tool',
    }),
  };
  static override flags = {
    ...directoryFlag,
    host: Flags.string({
      description: 'address or name at which others connect to the node',
      multiple: true,
      helpValue: 'HOST',
    }),
    output: Flags.string({
      char: 'o',
      description: 'directory for the files',
      required: true,
      helpValue: 'DIR',
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<TlsFiles> {
    const { args, flags } = await this.parse(CertIssue);
    const files = await this.cluster(flags.pgdata).certificates.issue(args.member, flags.output, flags.host);
    this.log(`${files.caFile}\n${files.certFile}`);
    return files;
  }
}
