/** The table that the cert commands print, with one line for each certificate. */
import type { MemberCertificate } from '../cluster/tls/certificates.js';

export function certificateTable(certificates: readonly MemberCertificate[]): string {
  const rows = certificates.map(({ identity, notAfter, hosts, file }) => [
    identity === '' ? 'authority' : identity,
    notAfter.toISOString().slice(0, 10),
    hosts.join(' ') || '-',
    file,
  ]);
  const all = [['member', 'valid until', 'addresses', 'file'], ...rows];
  const widths = [0, 1, 2].map((column) => Math.max(...all.map((row) => row[column]!.length)));
  return all.map((row) => row.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join('  ')).join('\n');
}
