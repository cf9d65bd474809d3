import { AuroraCommand, directoryFlag } from '../../src/cli/command.js';
import { certificateTable, listCertificates } from '../../src/cluster/tls/tool.js';
import type { MemberCertificate } from '../../src/cluster/tls/certificates.js';

export default class CertList extends AuroraCommand {
  static override summary = "Show the cluster's TLS certificates: member, addresses and expiry of each.";
  static override examples = ['<%= config.bin %> cert list -D ./aurora-data'];
  static override flags = { ...directoryFlag };
  static override enableJsonFlag = true;

  async run(): Promise<MemberCertificate[]> {
    const { flags } = await this.parse(CertList);
    const certificates = listCertificates(this.requireCluster(flags.pgdata));
    this.log(certificateTable(certificates));
    return certificates;
  }
}
