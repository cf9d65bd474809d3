/**
 * The parts of /metrics that all daemons share: Prometheus' text format as strict readers want it, and the
 * TLS metric.
 */
import { Gauge, type Registry } from 'prom-client';
import type { TlsCredentials } from './tls.js';

/**
 * prom-client writes a value that is not a number as "Nan" (the mean lag of the event loop has none when two
 * readers come within the same few milliseconds); the format has "NaN".
 */
export async function metricsPage(registry: Registry): Promise<string> {
  return (await registry.metrics()).replace(/ Nan$/gm, ' NaN');
}

/** Adds the expiry time of the certificate in use, for a timely alert. Adds nothing without TLS. */
export function addTlsMetrics(registry: Registry, prefix: string, tls: TlsCredentials | null): void {
  if (!tls) return;
  new Gauge({
    name: `${prefix}tls_certificate_not_after_timestamp_seconds`,
    help: 'Expiry time of the TLS certificate in use',
    registers: [registry],
    collect() {
      this.set(tls.notAfter.getTime() / 1000);
    },
  });
}
