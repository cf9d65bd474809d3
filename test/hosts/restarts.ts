/** Scenarios of planned work: stopping and starting all hosts, and a setting that needs a restart. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { timed } from '../../bench/benchmark.js';
import type { Hosts } from './network.js';
import {
  byRole,
  healthy,
  hostAt,
  MEMBERS,
  quoted,
  seconds,
  type,
  whileWriting,
  type Scenario,
} from './scenario.js';

/** A replica gives up on a checkpoint after a minute. */
const LATE_MS = 65_000;

/** All hosts stop one after the other, with the primary's at each position, and start in the same order. */
export const stopAll: Scenario = {
  async run(hosts) {
    const stops: number[] = [];
    for (const place of [2, 1, 0]) {
      const [primary, ...order] = await byRole(hosts);
      order.splice(place, 0, primary);
      await type(hosts, primary, `aurora psql -qc 'insert into written values (${place})'`);
      for (const host of order) stops.push(await timed(() => type(hosts, host, 'aurora stop')));
      for (const host of order) await type(hosts, host, 'aurora start --no-wait');
    }
    const [primary] = await byRole(hosts);
    assert.equal(await type(hosts, primary, `aurora psql -Atc 'select count(*) from written'`), '3\n');
    return [['stopping all hosts in any order: the longest stop', seconds(Math.max(...stops))]];
  },
};

/**
 * After a stop of all hosts the primary's does not come back: the others wait, and say how to continue
 * without it.
 */
export const latePrimary: Scenario = {
  async run(hosts) {
    await hosts.aurora(1, 'psql', '-qc', 'insert into written values (1)');
    for (const host of [2, 3, 1]) await type(hosts, host, 'aurora stop');
    assert.match(await type(hosts, 2, 'aurora start -t 5', 1), /waits for the primary: run "aurora start"/);
    await type(hosts, 3, 'aurora start --no-wait');
    await sleep(LATE_MS);
    const said = await type(hosts, 2, 'aurora status --check', 1);
    assert.match(said, /^aurora: cannot commit/);
    await type(hosts, 2, quoted(said, /(aurora promote .*)/));
    await type(hosts, 1, 'aurora start');
    const [primary] = await byRole(hosts);
    assert.equal(await type(hosts, primary, `aurora psql -Atc 'select count(*) from written'`), '1\n');
    return [];
  },
};

/** Runs each command of a piece of advice, on the host that it names, else on `host`. */
async function follow(hosts: Hosts, host: number, advice: string): Promise<void> {
  for (const [, line, address] of advice.matchAll(/"(aurora [^"]*)"(?: on ([\d.]*\d))?/g))
    await type(hosts, address === undefined ? host : hostAt(hosts, address), line!);
}

/**
 * The advice of `aurora config` brings a new value to all computes. The first setting is a limit that
 * replicas must match; the second round has the primary on a host that joined.
 */
export const restartNeeded: Scenario = {
  async run(hosts) {
    const waits: number[] = [];
    for (const [name, value] of [
      ['max_connections', 150],
      ['max_files_per_process', 900],
    ] as const) {
      const [primary, replica] = await byRole(hosts);
      const set = `aurora config set ${name}=${value}`;
      assert.equal(
        quoted(await type(hosts, replica, set, 1), /same command on (.*)\./),
        hosts.address(primary),
      );
      const advice = quoted(await type(hosts, primary, set), /a restart is needed for \w+: (.*)/);
      const listed = await type(hosts, primary, `aurora config list ${name}`);
      assert.match(await type(hosts, replica, `aurora config list ${name}`), /first look at the primary/);
      const { longestWaitMs } = await whileWriting(hosts, primary, async () => {
        await follow(hosts, primary, advice);
        await healthy(hosts, primary);
      });
      waits.push(longestWaitMs);
      for (const host of MEMBERS)
        assert.equal(await type(hosts, host, `aurora config get ${name}`), `${value}\n`);
      assert.equal(quoted(listed, /waits for a restart: (.*)/), advice);
    }
    return [["a setting that needs a restart: a client's longest wait", seconds(Math.max(...waits))]];
  },
};
