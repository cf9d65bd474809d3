/** The Prometheus metrics of daemons, as figures. */
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { DbError, errorMessage } from '../../src/base/errors.js';
import type { Figures } from '../../src/experiment/index.js';

const TIMEOUT_MS = 30_000;
const SAMPLE = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)$/gm;
const LABEL = /\w+="(?:[^"\\]|\\.)*"/g;

/**
 * Parses Prometheus' text format. `own` are the labels that only say whose metrics these are: they are left out, so
 * that names are the same in every run. So are samples without a finite value.
 */
export function parseMetrics(page: string, own: Readonly<Record<string, string>> = {}): Figures {
  const dropped = Object.entries(own).map(([name, value]) => `${name}="${value}"`);
  const figures: Record<string, number> = {};
  for (const [, name, labels = '', value] of page.matchAll(SAMPLE)) {
    const kept = (labels.match(LABEL) ?? []).filter((label) => !dropped.includes(label));
    if (Number.isFinite(Number(value)))
      figures[kept.length > 0 ? `${name}{${kept.join(',')}}` : name!] = Number(value);
  }
  return figures;
}

/** Fetches the page of a daemon, with TLS if `at` has a certificate. Throws LAB_NODE. */
export async function metricsPageOf(daemon: string, at: https.RequestOptions): Promise<string> {
  try {
    const options = { ...at, path: '/metrics', agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const [response] = (await once((at.cert ? https : http).get(options), 'response')) as [
      http.IncomingMessage,
    ];
    const page = await text(response);
    if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}: ${page.slice(0, 200)}`);
    return page;
  } catch (cause) {
    throw new DbError('LAB_NODE', `cannot read the metrics of ${daemon}: ${errorMessage(cause)}`, { cause });
  }
}
