/**
 * TLS for clients, by settings: keeps the host's ssl.pem current, from given files or from the cluster's CA, and has the
 * running PostgreSQL servers load it. Gateways notice a new file by themselves.
 */
import { X509Certificate } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import { amendDocument } from '../../connections/document.js';
import { withNodes } from '../../connections/node-clients.js';
import { CertificateAuthority, describeCertificate, hostNames, serves } from '../../tls/certificates.js';
import { sslFile } from '../../tls/ssl-file.js';
import type { Say } from '../../operation/operation.js';
import { chooseAccount, reachableBy } from '../../../postgres/account.js';
import { readIfThere } from '../../../base/absent-files.js';
import { DbError, ignoring, isDbError } from '../../../base/errors.js';
import type { MembersDocument } from '../../../engine/register/index.js';
import { replaceFile } from '../../../base/replace-file.js';
import { HostComputes, servedHere } from '../../computes/host-computes.js';

const RELOAD_MS = 30_000;

/** A certificate from the cluster's CA. */
export interface IssuedCertificate {
  /** Its names, besides those of the loopback interface. */
  readonly hosts: readonly string[];
  /** There are other hosts, which must show the same one. */
  readonly isShared: boolean;
}

interface WithCertificate extends MembersDocument {
  /** With its key, as PEM. */
  readonly clientCertificate?: string;
}

export class ClientCertificate extends EventEmitter<{ changed: [] }> {
  readonly file: string;
  /** The other hosts show the certificate that this one has. */
  private isAgreed = false;
  /** Directories whose servers have not loaded the present file. */
  private readonly stale = new Set<string>();

  /** `settings`: a function reads a given certificate and its key. Null: no TLS. */
  constructor(
    private readonly home: string,
    private readonly settings: IssuedCertificate | (() => string) | null,
    private readonly say: Say,
  ) {
    super();
    this.file = sslFile(home);
  }

  /** Call it before the computes start. Throws USAGE_TLS, CLUSTER_NO_CA. */
  async prepare(): Promise<void> {
    const { settings } = this;
    if (settings === null) return fs.rm(this.file, { force: true });
    await this.install(
      typeof settings === 'function' ? settings() : await this.ownCertificate(settings.hosts),
    );
  }

  /** Call it every few seconds. If it throws, the previous certificate stays in use. */
  async refresh(): Promise<void> {
    const { settings } = this;
    if (settings === null) return;
    const pem = typeof settings === 'function' ? settings() : await this.issued(settings);
    if (pem !== readIfThere(this.file)) {
      await this.install(pem);
      this.emit('changed');
      this.say(`clients are shown a new certificate, valid until ${new X509Certificate(pem).validTo}`);
    }
    for (const root of this.stale) if (await reload(root)) this.stale.delete(root);
  }

  /**
   * All hosts show the same certificate, because a gateway for all branches can pass a client's login on to another
   * host only then. It is in the members' document. They all find it due at the same time, and the first to
   * store a new one wins.
   */
  private async issued({ hosts, isShared }: IssuedCertificate): Promise<string> {
    const own = await this.ownCertificate(hosts);
    if (!isShared || (this.isAgreed && own === readIfThere(this.file))) return own;
    this.isAgreed = false;
    const shared = await Cluster.use(this.home, ({ layout, manifest }) => {
      const record = manifest.cluster.firstVolume;
      return withNodes(this.home, { clientId: 'serve', volumeId: record.volumeId }, async (nodes) => {
        const { document } = await amendDocument({ layout, record, nodes }, (now: WithCertificate | null) =>
          this.isUsable(now?.clientCertificate, hosts) ? null : { clientCertificate: own },
        );
        return (document as WithCertificate | null)?.clientCertificate ?? own;
      });
    });
    this.isAgreed = true;
    return shared;
  }

  /** Returns the present certificate while it is good, and otherwise a new one. */
  private async ownCertificate(hosts: readonly string[]): Promise<string> {
    const present = readIfThere(this.file);
    if (this.isUsable(present, hosts)) return present;
    return (await this.authority()).issueForClients(withLoopback(hosts));
  }

  /** A cluster on the loopback interface has had no need for one so far. */
  private async authority(): Promise<CertificateAuthority> {
    const { tls, volumeId } = Cluster.read(this.home).volume;
    const directory = clusterLayout(this.home).tls;
    if (tls?.kind === 'given')
      throw new DbError(
        'USAGE_TLS',
        '--ssl needs a CA, and the members of this cluster use given certificates',
        {
          hint: 'Give one for clients too, with --ssl-cert and --ssl-key.',
        },
      );
    const exists = Boolean(tls) || existsSync(path.join(directory, 'ca.crt'));
    return exists ? CertificateAuthority.open(directory) : CertificateAuthority.create(directory, volumeId);
  }

  private isUsable(pem: string | null | undefined, hosts: readonly string[]): pem is string {
    const authority = readIfThere(path.join(clusterLayout(this.home).tls, 'ca.crt'));
    if (typeof pem !== 'string' || authority === null) return false;
    const isOurs = new X509Certificate(pem).verify(new X509Certificate(authority).publicKey);
    return isOurs && serves(describeCertificate(this.file, pem), withLoopback(hosts));
  }

  /** PostgreSQL refuses a key that others can read, as those of mounted secrets are, so it gets a copy. */
  private async install(pem: string): Promise<void> {
    const account = await chooseAccount(Cluster.read(this.home).volume.runAs ?? undefined);
    const draft = `${this.file}.next`;
    await replaceFile(draft, pem);
    if (account) await fs.chown(draft, account.uid, account.gid);
    if (account && !(await reachableBy(account, draft)))
      throw new DbError(
        'USAGE_TLS',
        `account "${account.name}", which PostgreSQL runs as, cannot reach ${this.file}`,
        {
          hint: 'Let it pass through the directories above (chmod o+x), or run as an ordinary user.',
        },
      );
    await fs.rename(draft, this.file);
    for (const { root } of servedHere(this.home)) this.stale.add(root);
  }
}

function withLoopback(hosts: readonly string[]): string[] {
  return [...new Set([...hosts, ...hostNames('localhost')])];
}

/** Returns false if a server is starting, and may have read the previous file. Throws a compute's error. */
async function reload(root: string): Promise<boolean> {
  try {
    await HostComputes.use(root, async (host) => {
      // A sleeping compute reads the file when it wakes.
      for (const name of host.own)
        await host.ask(name, 'POST', '/reload', RELOAD_MS).catch(ignoring('COMPUTE_ASLEEP'));
    });
    return true;
  } catch (err) {
    if (isDbError(err, 'CLUSTER_MISSING')) return true; // the branch was deleted
    if (isDbError(err, 'COMPUTE_NOT_READY') || isDbError(err, 'NET_CONTROL')) return false;
    throw err;
  }
}
