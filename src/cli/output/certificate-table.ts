/** The table that the cert commands print, with one line for each certificate. */
import type { MemberCertificate } from '../../cluster/tls/certificates.js';
import { tableText, type Column } from '../../terminal/table.js';

const COLUMNS: readonly Column<MemberCertificate>[] = [
  { title: 'member', cell: ({ identity }) => identity || 'authority' },
  { title: 'valid until', cell: ({ notAfter }) => notAfter.toISOString().slice(0, 10) },
  { title: 'addresses', rank: 2, cell: ({ hosts }) => hosts.join(' ') || '-' },
  { title: 'file', rank: 3, cell: ({ file }) => file },
];

export function certificateTable(certificates: readonly MemberCertificate[]): string {
  return tableText(COLUMNS, certificates);
}
