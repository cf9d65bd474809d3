import assert from 'node:assert/strict';
import { day, earlier as record, registryOf } from '../../helpers/registry.js';
import { formerStates } from '../../../src/cluster/replace/former-states.js';
import { sharedUpTo } from '../../../src/cluster/replace/take-over.js';
import type { ControlState } from '../../../src/engine/control/index.js';
import { withoutCronJobs } from '../../../src/engine/copies/inherited.js';
import {
  continuesFormer,
  historyFile,
  isLaterHistory,
  nextTimeline,
  timelineOf,
  type Timeline,
} from '../../../src/engine/copies/timeline.js';
import { formatLsn, parseLsn } from '../../../src/engine/lsn.js';

const stateWith = (checkpoint: Partial<ControlState['checkpoint']>): ControlState =>
  ({ checkpoint }) as ControlState;
const timeline = (id: number, history: string): Timeline =>
  timelineOf(stateWith({ thisTimeLineId: id }), [
    { name: `pg_wal/0000000${id}.history`, content: Buffer.from(history) },
  ]);
const next = (own: Timeline, replaced: Timeline, shared: string): [string, string] => {
  const { name, content } = historyFile(nextTimeline(own, replaced, parseLsn(shared)));
  return [name, content.toString()];
};

describe('the timeline of a restore', () => {
  const first = timeline(1, '');

  it("continues the history of an imported cluster, in PostgreSQL's form", () => {
    const imported = timeline(
      3,
      '# by hand\n1\t0/3000000\tno recovery target specified\n\n2\t0/50000A0\tat restore point "a"\n',
    );
    assert.deepEqual(next(imported, imported, '1/10'), [
      'pg_wal/00000004.history',
      '1\t0/3000000\tno recovery target specified\n2\t0/50000A0\tat restore point "a"\n3\t1/10\trestored\n',
    ]);
  });

  it('is above the one that it replaces, and forks no later than that did', () => {
    assert.deepEqual(next(first, timeline(2, '1\t0/100\trestored\n'), '0/900'), [
      'pg_wal/00000003.history',
      '1\t0/100\trestored\n',
    ]);
  });

  it('moves earlier forks back to the WAL that both volumes have', () => {
    assert.equal(
      next(timeline(2, '1\t0/800\trestored\n'), first, '0/300')[1],
      '1\t0/300\trestored\n2\t0/300\trestored\n',
    );
  });

  it('has a history that is hidden until the switch', () => {
    const names = ['pg_wal/00000002.history', 'pg_wal/00000003.history', 'postgresql.conf'];
    assert.deepEqual(
      names.map((name) => isLaterHistory(name, 2)),
      [false, true, false],
    );
  });

  it('forks where the first of two volumes left their common origin', () => {
    const volumes = [
      { volumeId: 'dev', parentId: 'main', lsn: '0/200' },
      { volumeId: 'inner', parentId: 'dev', lsn: '0/500' },
      { volumeId: 'reset', parentId: 'main', lsn: '0/900' },
    ];
    for (const [one, other, shared] of [
      ['reset', 'main', '0/900'],
      ['main', 'inner', '0/200'],
      ['inner', 'dev', '0/500'],
      ['reset', 'inner', '0/200'],
    ] as const)
      assert.equal(sharedUpTo(volumes, one, other), parseLsn(shared), `${one}, ${other}`);
  });
});

describe('the former states of a volume that is replaced', () => {
  const volumes = registryOf(
    record('first', '', 1, { lsn: '0/0', keptAt: day(2) }),
    record('second', 'first', 2, { lsn: '0/500', name: 'main' }),
    record('third', 'second', 3, { lsn: '0/600' }),
    record('of first', 'first', 3, { lsn: '0/700' }),
    record('init', 'second', 3, { lsn: '0/800', isInitVolume: true }),
    record('masked', 'init', 3, { lsn: '0/900', lineId: 'masked' }),
    record('rewound', 'masked', 4, { lsn: '0/A00', lineId: 'masked' }),
    record('again', 'rewound', 5, { lsn: '0/B00' }),
  );

  it('hold its earlier WAL, but for a branch only its own do, and none from before init SQL', () => {
    for (const [nextId, replacedId, nearestId, earlier] of [
      ['third', 'second', 'second', 'second 0/600, first 0/500'],
      ['first', 'second', 'first', ''],
      ['of first', 'second', 'first', 'first 0/700'],
      ['rewound', 'second', null, 'masked 0/A00'],
      ['again', 'rewound', 'rewound', 'rewound 0/B00, masked 0/A00'],
      ['third', 'masked', null, ''],
    ] as const) {
      const found = formerStates(volumes, nextId, replacedId);
      assert.deepEqual(
        [
          found.nearestId,
          found.earlier.map(({ volumeId, end }) => `${volumeId} ${formatLsn(end)}`).join(', '),
        ],
        [nearestId, earlier],
        `${nextId} for ${replacedId}`,
      );
    }
  });

  it('are continued only if the timelines tell them from the replaced one', () => {
    const [first, second] = [timeline(1, ''), timeline(2, '1\t0/100\trestored\n')];
    assert.equal(continuesFormer(first, first, second), true);
    assert.equal(continuesFormer(first, first, first), false);
    assert.equal(continuesFormer(second, first, second), false);
  });
});

describe("pg_cron's jobs in a copy", () => {
  const altered = (conf: string, auto: string, nextOid = 24576): string => {
    const files = Object.entries({ 'postgresql.conf': conf, 'postgresql.auto.conf': auto }).map(
      ([name, text]) => ({ name, content: Buffer.from(text) }),
    );
    return withoutCronJobs({ files, state: stateWith({ nextOid }) })
      .at(-1)!
      .content.toString();
  };
  const loads = "shared_preload_libraries = 'auto_explain, pg_cron'\n";
  const off = "cron.launch_active_jobs = 'off'\n";

  it('are turned off once, and other settings stay', () => {
    assert.equal(
      altered(loads, "cron.launch_active_jobs = 'on'\nsearch_path = 'ä'"),
      `search_path = 'ä'\n${off}`,
    );
    assert.equal(altered('', loads), loads + off);
    assert.equal(altered(loads, off), off);
  });

  it('are left alone without the library, and in a cluster fresh from initdb', () => {
    assert.equal(altered(`#${loads}`, ''), '');
    assert.equal(altered(loads, '', 14000), '');
  });
});
