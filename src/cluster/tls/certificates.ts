/** A cluster's own certificate authority: making it, and issuing and renewing members' certificates. */
import { randomBytes, webcrypto, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { isIP, SocketAddress } from 'node:net';
import path from 'node:path';
import type * as X509 from '@peculiar/x509';
import { DbError, errorMessage } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { makeDirectories } from '../files/new-directory.js';
import { certificateLifetimeMs, isDue } from '../../net/security/renewal.js';
import { identityUri, type TlsFiles, type TlsIdentity } from '../../net/security/tls.js';
import { readUserFile } from '../../base/user-file.js';

/**
 * A cluster's own certificate authority, in a subdirectory of the cluster's directory:
 *
 *   ca.crt          the CA's certificate: all members trust it
 *   ca.key          its key, with which any holder can issue members' certificates
 *   node-1.pem, compute-primary.pem, tool.pem   a member's certificate and key, in one file so that they are replaced together
 *
 * Keys are ECDSA P-256. All but ca.crt are readable by their owner only.
 */
const CA_DAYS = 3650;
const DAY_MS = 86_400_000;
/** Certificates are backdated by this much, for hosts whose clocks are behind. */
const EARLY_MS = 3_600_000;
const KEY = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

export interface MemberCertificate {
  readonly identity: string;
  readonly file: string;
  readonly notAfter: Date;
  readonly hosts: readonly string[];
}

/** Loads the library on demand, because that takes a third of a second and most commands do not need it. */
async function library(): Promise<typeof X509> {
  await import('reflect-metadata'); // the library requires it
  return import('@peculiar/x509');
}

export class CertificateAuthority {
  private constructor(
    readonly dir: string,
    private readonly x509: typeof X509,
    private certificate: X509.X509Certificate,
    private readonly key: webcrypto.CryptoKey,
  ) {}

  /** Makes the directory and a new CA in it. */
  static async create(dir: string, volumeId: string): Promise<CertificateAuthority> {
    const x509 = await library();
    mkdirSync(dir, { recursive: true, mode: 0o700 });
    const keys = await newKeys();
    const certificate = await x509.X509CertificateGenerator.createSelfSigned({
      name: `CN=OpenAurora cluster ${volumeId}`,
      notBefore: new Date(Date.now() - EARLY_MS),
      notAfter: new Date(Date.now() + CA_DAYS * DAY_MS),
      serialNumber: serial(),
      signingAlgorithm: KEY,
      keys,
      extensions: [
        new x509.BasicConstraintsExtension(true, 0, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
        await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      ],
    });
    replaceFileNow(path.join(dir, 'ca.key'), await privatePem(keys.privateKey));
    replaceFileNow(path.join(dir, 'ca.crt'), certificate.toString('pem'), { mode: 0o644 });
    return new CertificateAuthority(dir, x509, certificate, keys.privateKey);
  }

  /** Throws CLUSTER_NO_CA when its key or certificate is not here, or unusable. */
  static async open(dir: string): Promise<CertificateAuthority> {
    const x509 = await library();
    try {
      const certificate = new x509.X509Certificate(readFileSync(path.join(dir, 'ca.crt'), 'utf8'));
      const pem = readFileSync(path.join(dir, 'ca.key'), 'utf8');
      const pkcs8 = x509.PemConverter.decodeFirst(pem);
      const key = await webcrypto.subtle.importKey('pkcs8', pkcs8, KEY, false, ['sign']);
      return new CertificateAuthority(dir, x509, certificate, key);
    } catch (cause) {
      // The library's message could quote the key, so it is not shown.
      const why = (cause as NodeJS.ErrnoException).code
        ? errorMessage(cause)
        : 'not a key and its certificate';
      throw new DbError('CLUSTER_NO_CA', `no usable certificate authority in ${dir}: ${why}`, {
        hint: 'Issue certificates where ca.key is kept.',
      });
    }
  }

  /**
   * Issues a new key and certificate for a member, replacing any older one. `hosts` are the addresses and
   * names at which a node is reached.
   */
  async issue(identity: TlsIdentity, hosts: readonly string[], dir = this.dir): Promise<TlsFiles> {
    const { clientAuth, serverAuth } = this.x509.ExtendedKeyUsage;
    const usages = identity.startsWith('node:') ? [serverAuth, clientAuth] : [clientAuth];
    const pem = await this.sign(identity.replace(':', ' '), usages, hosts, [identityUri(identity)]);
    const files = memberFiles(dir, identity);
    makeDirectories(dir, 0o700);
    replaceFileNow(files.certFile, pem, { isShared: true });
    const ca = path.join(this.dir, 'ca.crt');
    if (files.caFile !== ca) replaceFileNow(files.caFile, readFileSync(ca, 'utf8'), { mode: 0o644 });
    return files;
  }

  /** Returns a new certificate and key that PostgreSQL and gateways can show to clients. It is not a member's. */
  issueForClients(hosts: readonly string[]): Promise<string> {
    return this.sign('OpenAurora', [this.x509.ExtendedKeyUsage.serverAuth], hosts, []);
  }

  /**
   * Gives the CA a new lifetime. Its key and name stay, so each host can do this by itself, and all
   * certificates are valid under the old ca.crt and the new.
   */
  private async extend(): Promise<void> {
    const { dir, x509, key } = this;
    const { subject, notBefore, publicKey, extensions } = this.certificate;
    const certificate = await x509.X509CertificateGenerator.create({
      subject,
      issuer: subject,
      notBefore,
      notAfter: new Date(Date.now() + CA_DAYS * DAY_MS),
      serialNumber: serial(),
      signingAlgorithm: KEY,
      publicKey,
      signingKey: key,
      extensions,
    });
    replaceFileNow(path.join(dir, 'ca.crt'), certificate.toString('pem'), { mode: 0o644, isShared: true });
    this.certificate = certificate;
  }

  /** Returns a new certificate and its key as PEM. A CA that would expire before it is extended first. */
  private async sign(
    name: string,
    usages: X509.ExtendedKeyUsageType[],
    hosts: readonly string[],
    uris: readonly string[],
  ): Promise<string> {
    const { x509 } = this;
    const notAfter = new Date(Date.now() + certificateLifetimeMs());
    if (this.certificate.notAfter < notAfter) await this.extend();
    const keys = await newKeys();
    const certificate = await x509.X509CertificateGenerator.create({
      subject: `CN=${name}`,
      issuer: this.certificate.subject,
      // This host's clock may be ahead of those that check the certificate.
      notBefore: this.certificate.notBefore,
      notAfter,
      serialNumber: serial(),
      signingAlgorithm: KEY,
      publicKey: keys.publicKey,
      signingKey: this.key,
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension(usages),
        new x509.SubjectAlternativeNameExtension([
          ...hosts.map((value) => ({ type: isIP(value) ? ('ip' as const) : ('dns' as const), value })),
          ...uris.map((value) => ({ type: 'url' as const, value })),
        ]),
        await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
        await x509.AuthorityKeyIdentifierExtension.create(this.certificate.publicKey),
      ],
    });
    return `${certificate.toString('pem')}\n${await privatePem(keys.privateKey)}`;
  }
}

/** Returns a certificate and its key as PEM, for a server whose clients want encryption and do not verify it. */
export async function selfSigned(): Promise<string> {
  const x509 = await library();
  const keys = await newKeys();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: 'CN=OpenAurora',
    notBefore: new Date(Date.now() - EARLY_MS),
    notAfter: new Date(Date.now() + CA_DAYS * DAY_MS),
    serialNumber: serial(),
    signingAlgorithm: KEY,
    keys,
  });
  return `${certificate.toString('pem')}\n${await privatePem(keys.privateKey)}`;
}

/**
 * Returns the paths of a member's files in a CA's directory. Key and certificate share one, so a renewal is
 * one rename.
 */
export function memberFiles(dir: string, identity: TlsIdentity): TlsFiles {
  const file = path.join(dir, `${encodeURIComponent(identity.replace(':', '-'))}.pem`);
  return { caFile: path.join(dir, 'ca.crt'), certFile: file, keyFile: file };
}

/**
 * Returns the member's files, after issuing new ones if they are missing, expire soon, or name other
 * addresses. Throws CLUSTER_NO_CA.
 */
export async function ensureMember(
  dir: string,
  identity: TlsIdentity,
  hosts: readonly string[],
): Promise<TlsFiles> {
  const files = memberFiles(dir, identity);
  const found = existsSync(files.certFile) ? describeCertificate(files.certFile) : null;
  if (found && serves(found, hosts)) return files;
  try {
    return await (await CertificateAuthority.open(dir)).issue(identity, hosts);
  } catch (err) {
    // A certificate that is still valid serves until the CA is back.
    if (found && Date.now() < found.notAfter.getTime()) return files;
    throw err;
  }
}

/** `pem`: the file's content, if it is at hand. Throws USAGE_TLS. */
export function describeCertificate(file: string, pem?: string): MemberCertificate {
  try {
    const certificate = new X509Certificate(pem ?? readUserFile(file));
    const names = (certificate.subjectAltName ?? '').split(', ');
    const after = (prefix: string): string[] =>
      names.filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length));
    return {
      identity: after('URI:openaurora:').join(', '),
      file,
      notAfter: new Date(certificate.validTo),
      hosts: [...after('DNS:'), ...after('IP Address:').map(shortForm)],
    };
  } catch (cause) {
    const why = (cause as NodeJS.ErrnoException).syscall ? errorMessage(cause) : 'not a certificate';
    throw new DbError('USAGE_TLS', `cannot use ${file}: ${why}`);
  }
}

/** Names of this machine's loopback, and the address that others use. */
export function hostNames(host: string): string[] {
  return [...new Set([host, 'localhost', '127.0.0.1'])];
}

/** Whether a certificate names all of `hosts`, and need not be renewed yet. */
export function serves(
  found: Pick<MemberCertificate, 'notAfter' | 'hosts'>,
  hosts: readonly string[],
): boolean {
  return !isDue(found.notAfter) && hosts.every((host) => found.hosts.includes(shortForm(host)));
}

async function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return (await webcrypto.subtle.generateKey(KEY, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair;
}

async function privatePem(key: webcrypto.CryptoKey): Promise<string> {
  const base64 = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', key)).toString('base64');
  return `-----BEGIN PRIVATE KEY-----\n${base64.replace(/.{64}(?=.)/g, '$&\n')}\n-----END PRIVATE KEY-----\n`;
}

/** Returns one spelling for each IPv6 address: OpenSSL writes ::1 as 0:0:0:0:0:0:0:1. */
function shortForm(host: string): string {
  return isIP(host) === 6 ? new SocketAddress({ address: host, family: 'ipv6' }).address : host;
}

/** Makes a serial number that is positive, and short enough for all TLS libraries. */
function serial(): string {
  const bytes = randomBytes(16);
  bytes[0]! &= 0x7f;
  bytes[0]! |= 0x40;
  return bytes.toString('hex');
}
