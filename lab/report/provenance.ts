/** Where results come from, as report.html shows it: the hosts, the source, and the settings of the servers. */
import { shortBytes } from '../../src/terminal/units.js';
import type { Host, Machine } from '../results/machine.js';
import type { MeasuredPoint, Results } from '../results/results.js';
import { html, table, type Html } from './html.js';
import { shortNumber } from './spread.js';

export function machineText(of: Machine): string {
  return `${of.processors} x ${of.processor}, ${shortBytes(of.memoryBytes)} of memory, ${of.system}, Node.js ${of.node}. Files in ${of.folder} (${of.fileSystem}), where a sync of 8 kB takes ${of.syncMs.toFixed(2)} ms. Load average at the beginning ${of.load.toFixed(1)}.`;
}

/** The plain values within a value, as text, by their paths: `compute.switches.hedgedReads`, `zones[0]`. */
export function leavesOf(value: unknown, path = ''): Map<string, string> {
  if (value === undefined || typeof value === 'function') return new Map();
  if (typeof value !== 'object' || value === null || value instanceof URL)
    return new Map([[path, String(value)]]);
  const below = (key: string): string =>
    Array.isArray(value) ? `${path}[${key}]` : path === '' ? key : `${path}.${key}`;
  return new Map(Object.entries(value).flatMap(([key, one]) => [...leavesOf(one, below(key))]));
}

/** The machine or the hosts of a run, and its releases. */
export function siteHtml({ machine, hosts, openaurora, postgres, begunAt }: Results): Html {
  const releases = `OpenAurora ${openaurora}${postgres === undefined ? '' : `, PostgreSQL ${postgres}`}, ${begunAt}.`;
  if (hosts === undefined) return html`<p>${machineText(machine)} ${releases}</p>`;
  const trips = ({ roundTripMs }: Host): string =>
    Object.entries(roundTripMs)
      .map(([to, ms]) => `${to}: ${shortNumber(ms)}`)
      .join(', ');
  return html`<p>${releases}</p>
    ${table<Host>(
      [
        { title: 'Host', cell: ({ name, address }) => `${name} (${address})` },
        { title: 'Roles', cell: ({ roles }) => roles.join(', ') },
        { title: 'Machine', cell: (host) => machineText(host.machine) },
        { title: 'PostgreSQL', cell: (host) => host.postgres ?? '-' },
        { title: 'Round trips, ms', cell: trips },
      ],
      hosts,
    )}`;
}

const folded = (summary: string, content: Html | readonly Html[]): Html =>
  html`<details>
    <summary>${summary}</summary>
    ${content}
  </details>`;

export function sourcesHtml({ sources, uncommitted }: Results): Html[] {
  const all = { ...sources, ...(uncommitted && { 'The uncommitted change of OpenAurora': uncommitted }) };
  const files = Object.entries(all).map(([file, text]) =>
    folded(file, html`<pre class="wide">${text}</pre>`),
  );
  return files.length === 0 ? [] : [html`<h2>Source</h2>`, ...files];
}

/** For each server, the options that it was given and the settings that it ran with. */
export function settingsHtml(points: readonly MeasuredPoint[]): Html[] {
  const columns = [
    { title: 'Setting', cell: ([name]: [string, string]): string => name },
    { title: 'Value', cell: ([, value]: [string, string]): string => value },
  ];
  const servers = points.flatMap(({ series, x, servers: own }) =>
    own.map(({ kind, ...setup }) => folded(`${series}, ${x}: ${kind}`, table(columns, [...leavesOf(setup)]))),
  );
  return servers.length === 0
    ? []
    : [folded('Servers: their options, and the settings that applied', servers)];
}
