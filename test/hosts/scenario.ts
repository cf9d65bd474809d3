/** The parts that all scenarios of `npm run test:long -- hosts` share: the hosts' roles, an operator's commands, and waits. */
import assert from 'node:assert/strict';
import { say } from '../../bench/benchmark.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { eventually } from '../helpers/cluster.js';
import { missingRows, statusOn, Writer, type Written } from './cluster.js';
import type { Hosts } from './network.js';

export const MEMBERS = [1, 2, 3];
export const CLIENT = 4;
export const NEWCOMER = 5;
export const TIMEOUT_MS = 120_000;

/** A line of the table that the run prints. */
export type Row = readonly [what: string, took: string];

export interface Scenario {
  /** Runs before the cluster is made. */
  prepare?(hosts: Hosts): Promise<void> | void;
  /** Gets a fresh cluster on MEMBERS, with the primary on the first. */
  run(hosts: Hosts): Promise<Row[]>;
}

export const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

/** Runs a line as an operator would, shows it with its output, and checks its exit status. */
export async function type(hosts: Hosts, host: number, line: string, expected = 0): Promise<string> {
  const begun = performance.now();
  const { status, output } = await hosts.shell(host, line);
  say(`host${host}$ ${line}\n${output}[${status} after ${seconds(performance.now() - begun)}]`);
  assert.equal(status, expected, `exit status of "${line}" on host ${host}`);
  return output;
}

/** Returns the first group of `pattern` in a command's output, such as a line to paste. */
export function quoted(output: string, pattern: RegExp): string {
  const found = pattern.exec(output);
  assert.ok(found, `${String(pattern)} is not in:\n${output}`);
  return found[1]!;
}

/** Waits until a host's status is as wanted. A failure shows the last one. */
export async function untilStatus(
  hosts: Hosts,
  host: number,
  what: string,
  is: (report: ClusterReport) => boolean,
): Promise<ClusterReport> {
  try {
    const probe = async (): Promise<ClusterReport | null> => {
      const report = await statusOn(hosts, host);
      return is(report) ? report : null;
    };
    return await eventually(what, probe, TIMEOUT_MS);
  } catch (err) {
    say((await hosts.shell(host, 'aurora status')).output);
    throw err;
  }
}

/** Waits until all nodes run and vote and the computes run, in the status of a host that was not cut off. */
export function healthy(hosts: Hosts, from: number): Promise<ClusterReport> {
  return untilStatus(hosts, from, 'all nodes and computes run', ({ storage, computes, cannotCommit }) => {
    const running = computes.filter(({ state }) => state === 'running');
    const allVote = storage.every(({ state, voter }) => state === 'running' && voter);
    return allVote && running.length >= MEMBERS.length && cannotCommit === null;
  });
}

/** Waits until the primary runs on another host than `former`. */
export function failedOver(hosts: Hosts, from: number, former: number): Promise<ClusterReport> {
  return untilStatus(hosts, from, `the primary runs, and not on host ${former}`, ({ computes: [first] }) => {
    return first!.role === 'primary' && first!.state === 'running' && first!.host !== hosts.address(former);
  });
}

export function hostAt(hosts: Hosts, address: string): number {
  return [...MEMBERS, NEWCOMER].find((host) => hosts.address(host) === address)!;
}

/** Waits until the cluster is healthy, and returns the primary's host first, then the others. */
export async function byRole(hosts: Hosts): Promise<[primary: number, replica: number, replica: number]> {
  const { computes } = await healthy(hosts, 1);
  return computes.map(({ host }) => hostAt(hosts, host)) as [number, number, number];
}

/** Runs `work` while a client writes, then checks on host `asks` that no acknowledged row is missing. */
export async function whileWriting(
  hosts: Hosts,
  asks: number,
  work: () => Promise<unknown>,
): Promise<Written> {
  // The writer begins with row 1, and commits nothing for a row that is there.
  const [primary] = (await statusOn(hosts, asks)).computes;
  await hosts.aurora(hostAt(hosts, primary!.host), 'psql', '-qc', 'delete from written');
  const writer = await Writer.start(hosts, CLIENT, MEMBERS.length);
  await work();
  const written = await writer.stop();
  await eventually(
    'all acknowledged rows are there',
    async () => (await missingRows(hosts, asks, written)) === 0,
  );
  return written;
}
