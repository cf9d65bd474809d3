/**
 * The parts of /metrics that all daemons share: Prometheus' text format as strict readers want it, and the
 * TLS metrics.
 */
import { Gauge, type Registry } from 'prom-client';
import { isDbError } from '../base/errors.js';
import type { TlsCredentials } from './security/tls.js';

/**
 * prom-client writes a value that is not a number as "Nan" (the mean lag of the event loop has none when two
 * readers come within the same few milliseconds); the format has "NaN".
 */
export async function metricsPage(registry: Registry): Promise<string> {
  return (await registry.metrics()).replace(/ Nan$/gm, ' NaN');
}

/** Adds the expiry times of a member's certificate and of its CA, for a timely alert. Adds nothing without TLS. */
export function addTlsMetrics(registry: Registry, prefix: string, tls: TlsCredentials | null): void {
  if (!tls) return;
  // A daemon may not have made a connection since the files were renewed.
  const current = (): TlsCredentials => {
    try {
      tls.refresh();
    } catch (err) {
      if (!isDbError(err, 'USAGE_TLS')) throw err; // the previous files stay in use
    }
    return tls;
  };
  addExpiry(registry, `${prefix}tls_certificate`, 'the TLS certificate in use', () => current().notAfter);
  addExpiry(
    registry,
    `${prefix}tls_authority`,
    'the certificate of the CA',
    () => current().authorityNotAfter,
  );
}

/** Adds the expiry time of the certificate that clients are shown. It has no sample while there is none. */
export function addClientTlsMetric(registry: Registry, prefix: string, notAfter: () => Date | null): void {
  addExpiry(registry, `${prefix}ssl_certificate`, 'the certificate that clients are shown', notAfter);
}

function addExpiry(registry: Registry, name: string, what: string, notAfter: () => Date | null): void {
  new Gauge({
    name: `${name}_not_after_timestamp_seconds`,
    help: `Expiry time of ${what}`,
    registers: [registry],
    collect() {
      const end = notAfter();
      if (end) this.set(end.getTime() / 1000);
      else this.remove();
    },
  });
}
