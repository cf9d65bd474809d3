/** The parts of /metrics that all daemons share: tables of metrics, the text format, and the TLS metrics. */
import { Counter, Gauge, type Registry } from 'prom-client';
import { isDbError } from '../base/errors.js';
import type { LatencyHistogram } from '../base/time/latency-histogram.js';
import type { TlsCredentials } from './security/tls.js';

/** A number; null for no sample; or, for a metric with a label, a number for each value of the label. */
type Samples = number | null | Readonly<Record<string, number>>;

export interface Metric<Source, Value extends Samples = Samples> {
  readonly type: 'counter' | 'gauge';
  readonly name: string;
  readonly help: string;
  /** Called at each scrape. */
  readonly value: (source: Source) => Value;
  readonly label: string | undefined;
}

export interface Table<Source> {
  readonly prefix: string;
  readonly metrics: readonly Metric<Source>[];
}

const ofType =
  (type: Metric<unknown>['type']) =>
  <Source, Value extends Samples>(
    name: string,
    help: string,
    value: (source: Source) => Value,
    label?: string,
  ): Metric<Source, Value> => ({ type, name, help, value, label });
export const counter = ofType('counter');
export const gauge = ofType('gauge');

/** `source` is called at each scrape. */
export function addMetrics<Source>(
  registry: Registry,
  { prefix, metrics }: Table<Source>,
  source: () => Source,
): void {
  for (const { type, name, help, value, label } of metrics) {
    const labelNames = label === undefined ? [] : [label];
    const options = { name: prefix + name, help, labelNames, registers: [registry], collect };
    const metric = type === 'counter' ? new Counter(options) : new Gauge(options);
    function collect(): void {
      const samples = value(source());
      metric.reset();
      if (samples === null) metric.remove();
      else if (typeof samples === 'number') metric.inc(samples);
      else for (const [key, sample] of Object.entries(samples)) metric.inc({ [label!]: key }, sample);
    }
  }
}

/** The Histogram of prom-client cannot take counts that are kept elsewhere; a registry needs only a name and get(). */
export function addHistogram(
  registry: Registry,
  name: string,
  help: string,
  bounds: readonly number[],
  current: () => LatencyHistogram | undefined,
): void {
  const get = (): object => {
    const latency = current();
    let count = 0;
    const buckets = bounds.map((bound, i) => ({
      metricName: `${name}_bucket`,
      labels: { le: bound === Infinity ? '+Inf' : bound },
      value: (count += latency?.counts[i] ?? 0),
    }));
    const values = [
      ...buckets,
      { metricName: `${name}_sum`, labels: {}, value: latency?.sumSeconds ?? 0 },
      { metricName: `${name}_count`, labels: {}, value: count },
    ];
    return { name, help, type: 'histogram', values };
  };
  registry.registerMetric({ name, get } as unknown as Gauge);
}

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
  const seconds = (): number | null => {
    const end = notAfter();
    return end && end.getTime() / 1000;
  };
  const metrics = [gauge('_not_after_timestamp_seconds', `Expiry time of ${what}`, seconds)];
  addMetrics(registry, { prefix: name, metrics }, () => null);
}
