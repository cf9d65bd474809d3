/** Scenarios in which hosts are cut off or lost, and what `aurora status` says meanwhile. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { numberSetting, say, timed } from '../../bench/benchmark.js';
import { median } from '../../lab/statistics.js';
import { join, statusOn } from './cluster.js';
import {
  byRole,
  failedOver,
  healthy,
  MEMBERS,
  NEWCOMER,
  quoted,
  seconds,
  type,
  untilStatus,
  whileWriting,
  type Row,
  type Scenario,
} from './scenario.js';

/** Storage nodes forget a silent replica after 30 s. */
const FORGOTTEN_MS = 33_000;

/** Each host is cut off in turn, ROUNDS times, while a client writes. */
export const cutOff: Scenario = {
  async run(hosts) {
    const waits: { primary: number[]; others: number[] } = { primary: [], others: [] };
    for (let round = 0; round < numberSetting('ROUNDS', 3); round++)
      for (const host of MEMBERS) {
        const asks = (host % MEMBERS.length) + 1;
        const isPrimary = (await healthy(hosts, asks)).computes[0]!.host === hosts.address(host);
        const { longestWaitMs } = await whileWriting(hosts, asks, async () => {
          await hosts.connect(host, false);
          await failedOver(hosts, asks, host);
        });
        await hosts.connect(host, true);
        waits[isPrimary ? 'primary' : 'others'].push(longestWaitMs);
        say(
          `host ${host}${isPrimary ? ', with the primary,' : ''} cut off: a client waited ${seconds(longestWaitMs)}`,
        );
      }
    await healthy(hosts, 1);
    return Object.entries(waits)
      .filter(([, list]) => list.length > 0)
      .map(([who, list]): Row => [
        `${who === 'primary' ? "the primary's host" : 'another host'} cut off: a client's longest wait, median and most of ${list.length}`,
        `${seconds(median(list))}, ${seconds(Math.max(...list))}`,
      ]);
  },
};

/** The first host is lost with its disk, and a new one takes its place. */
export const replaced: Scenario = {
  async run(hosts) {
    const lost = await whileWriting(hosts, 2, async () => {
      await hosts.powerOff(1);
      await fs.rm(hosts.directory(1), { recursive: true, force: true });
      await failedOver(hosts, 2, 1);
    });
    const took = await timed(async () => {
      await join(hosts, 2, NEWCOMER);
      await hosts.aurora(3, 'storage', 'remove', '1', '-t', '120');
    });
    assert.equal((await healthy(hosts, 3)).volume.copies, MEMBERS.length);
    return [
      ['the first host lost with its disk: longest wait', seconds(lost.longestWaitMs)],
      ['a new host in its place, until it has all data and a vote', seconds(took)],
    ];
  },
};

/** The members of a lost host stay listed with their release, until the proposed commands remove them. */
export const lostMember: Scenario = {
  async run(hosts) {
    const address = hosts.address(3);
    await healthy(hosts, 2);
    await hosts.powerOff(3);
    await sleep(FORGOTTEN_MS);
    for (const host of [1, 2]) {
      const { storage, computes } = await statusOn(hosts, host);
      const lost = [...storage, ...computes].filter((member) => member.host === address);
      const { release } = computes[0]!;
      assert.deepEqual(
        lost.map((member) => `${member.state} ${member.release}`),
        [`unreachable ${release}`, `stopped ${release}`],
      );
    }
    const said = await type(hosts, 2, 'aurora status --check', 1);
    assert.match(said, /^aurora: cluster is running .*, with 2 of 3 copies/);
    await join(hosts, 2, NEWCOMER);
    await type(hosts, 2, quoted(said, /(aurora storage remove .*)/));
    await type(hosts, 2, quoted(said, /(aurora replica remove .*)/));
    for (const host of [1, 2, NEWCOMER])
      assert.ok(!(await type(hosts, host, 'aurora status --check')).includes(address));
    return [];
  },
};

/** A host that is cut off, or the last one left, says first that it cannot commit, and proposes nothing that removes. */
export const noCommits: Scenario = {
  async run(hosts) {
    const cannotCommit = async (host: number): Promise<string> => {
      const said = await type(hosts, host, 'aurora status --check', 1);
      assert.match(said, /^aurora: cannot commit: 1 of 3 storage nodes answer this host/);
      assert.doesNotMatch(said, /remove|promote/);
      return said;
    };
    await hosts.connect(1, false);
    await cannotCommit(1);
    await failedOver(hosts, 2, 1);
    await cannotCommit(1);
    await hosts.connect(1, true);
    const [primary, replica, last] = await byRole(hosts);
    for (const host of [primary, replica]) await hosts.powerOff(host);
    await untilStatus(
      hosts,
      last,
      'the primary is missed',
      ({ computes }) => computes[0]!.state !== 'running',
    );
    const start = quoted(await cannotCommit(last), /run "(aurora start)" there/);
    await Promise.all([primary, replica].map((host) => type(hosts, host, start)));
    await healthy(hosts, last);
    return [];
  },
};
