import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { certificateTable } from '../../src/cli/output/certificate-table.js';
import type { MemberCertificate } from '../../src/cluster/tls/certificates.js';

export default class CertRenew extends ClusterCommand {
  static override summary =
    "Give every member of the cluster a new key and certificate, signed by the cluster's own CA.";
  static override description =
    'Running daemons use the new ones for their next connections, without a restart. Certificates that have less than a third of their lifetime left are renewed automatically: at a start, and by a running storage node or "aurora serve" for its host.';
  static override examples = ['<%= config.bin %> cert renew -D ./aurora-data'];
  static override flags = {
    ...directoryFlag,
    due: Flags.boolean({ description: 'renew only those with less than a third of their lifetime left' }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<MemberCertificate[]> {
    const { flags } = await this.parse(CertRenew);
    const certificates = await this.cluster(flags.pgdata).certificates.renew({ onlyDue: flags.due });
    this.log(certificateTable(certificates));
    return certificates;
  }
}
