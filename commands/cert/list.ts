import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { certificateTable } from '../../src/cli/output/certificate-table.js';
import type { MemberCertificate } from '../../src/cluster/tls/certificates.js';

export default class CertList extends ClusterCommand {
  static override summary = "Show the cluster's TLS certificates: member, addresses and expiry of each.";
  static override examples = ['<%= config.bin %> cert list -D ./aurora-data'];
  static override flags = { ...directoryFlag };
  static override enableJsonFlag = true;

  async run(): Promise<MemberCertificate[]> {
    const { flags } = await this.parse(CertList);
    const certificates = await this.cluster(flags.pgdata).certificates.list();
    this.log(certificateTable(certificates));
    return certificates;
  }
}
