/** The certificate that a gateway shows its clients. It is read again when its files change. */
import { constants, X509Certificate } from 'node:crypto';
import { statSync } from 'node:fs';
import {
  createSecureContext,
  DEFAULT_CIPHERS,
  type SecureContext,
  type SecureContextOptions,
} from 'node:tls';
import { DbError, errorMessage } from '../base/errors.js';
import { readUserFile } from '../base/user-file.js';

export interface LoadedCertificate {
  readonly context: SecureContext;
  /** What the context was made of. */
  readonly options: SecureContextOptions;
  /** The certificate itself, without its chain. */
  readonly der: Buffer;
}

export interface CertificateSource {
  /** Null: no TLS is offered at present. */
  readonly current: LoadedCertificate | null;
}

export class GatewayCertificate implements CertificateSource {
  private version: string;
  private loaded: LoadedCertificate;

  /** Throws USAGE_TLS. */
  constructor(
    private readonly certFile: string,
    private readonly keyFile: string,
    private readonly say: (line: string) => void,
  ) {
    this.version = this.versionOnDisk();
    this.loaded = this.load();
  }

  /** The previous one stays in use while the files are unusable, as they are in the middle of a renewal. */
  get current(): LoadedCertificate {
    const version = this.versionOnDisk();
    if (version === this.version) return this.loaded;
    this.version = version;
    try {
      this.loaded = this.load();
      this.say(`the certificate in ${this.certFile} is in use now`);
    } catch (err) {
      this.say(`the previous certificate stays in use: ${errorMessage(err)}`);
    }
    return this.loaded;
  }

  private versionOnDisk(): string {
    const stats = [this.certFile, this.keyFile].map((file) => statSync(file, { throwIfNoEntry: false }));
    return stats.map((one) => `${one?.ino} ${one?.size} ${one?.ctimeMs}`).join();
  }

  private load(): LoadedCertificate {
    try {
      const [cert, key] = [readUserFile(this.certFile), readUserFile(this.keyFile)];
      // As in PostgreSQL. A resumed session would also keep the server name of the first one.
      const secureOptions = constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION;
      // The server must allow the cipher that is chosen here, and a restricted list nearly always has AES-256-GCM.
      const ciphers = `ECDHE+AES256+AESGCM:${DEFAULT_CIPHERS}`;
      const options = { cert, key, secureOptions, ciphers, honorCipherOrder: true };
      return { context: createSecureContext(options), options, der: new X509Certificate(cert).raw };
    } catch (cause) {
      throw new DbError(
        'USAGE_TLS',
        `cannot use ${this.certFile} and ${this.keyFile}: ${errorMessage(cause)}`,
        {
          cause,
        },
      );
    }
  }
}
