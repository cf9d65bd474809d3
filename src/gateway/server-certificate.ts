/**
 * A gateway without a certificate of its own shows that of main's PostgreSQL, which keeps a copy for it
 * (preload/clients/certificate.h). So it offers TLS whenever main does.
 */
import { lstatSync } from 'node:fs';
import { errorMessage } from '../base/errors.js';
import { GatewayCertificate, type CertificateSource, type LoadedCertificate } from './certificate.js';

export class ServerCertificate implements CertificateSource {
  private shown: { readonly file: string; readonly certificate: GatewayCertificate } | null = null;
  private problem = '';

  constructor(
    /** Lists the files that may have it, the best first. */
    private readonly files: () => readonly string[],
    private readonly say: (line: string) => void,
  ) {}

  get current(): LoadedCertificate | null {
    try {
      const file = this.files().find((one) => lstatSync(one, { throwIfNoEntry: false })?.isFile());
      if (file === undefined) this.shown = null;
      else if (file !== this.shown?.file)
        this.shown = { file, certificate: new GatewayCertificate(file, file, this.say) };
      this.problem = '';
      return this.shown?.certificate.current ?? null;
    } catch (err) {
      if (errorMessage(err) !== this.problem)
        this.say(`warning: PostgreSQL's certificate is not offered to clients: ${errorMessage(err)}`);
      this.problem = errorMessage(err);
      return null;
    }
  }
}
