/** The diagnosis of storage nodes: each possible problem is found, ranked and described. */
import assert from 'node:assert/strict';
import { lsn } from '../../src/engine/lsn.js';
import {
  nodeCondition,
  nodeHealth,
  nodeProblems,
  PROBLEM_KINDS,
  problemText,
  stateText,
  type ProblemKind,
} from '../../src/net/node-problems.js';
import type { NodeStatus } from '../../src/net/node-status.js';

const WELL = {
  state: 'running',
  voter: true,
  learnerReason: null,
  writeError: null,
  policyErrors: [],
  ingestError: null,
  damaged: [],
  disk: { freeBytes: 1, reserveBytes: 0, problem: null },
  membership: { configuration: null, settled: 0, state: 'voter' },
  rebuild: null,
  scrub: { disputed: [] },
  metrics: {},
} as unknown as NodeStatus;
const at = lsn(0x1000);
const copying = {
  cause: null,
  state: 'copying',
  peer: '2',
  lsn: at,
  pagesDone: 5,
  pagesTotal: 20,
  copiedBytes: 0,
  attempts: 1,
  lastError: null,
} as const;
const damage = { begin: at, end: lsn(0x2000), file: '00000001.log' };

interface Expected {
  status: Partial<NodeStatus>;
  says: string;
  health: 'ok' | 'degraded' | 'unavailable';
  condition: 'ok' | 'damaged' | 'disk-full';
}
const CASES: Record<ProblemKind, Expected> = {
  'log-unwritable': {
    status: { writeError: 'EIO: i/o error, write' },
    says: 'cannot write its WAL: EIO: i/o error, write',
    health: 'unavailable',
    condition: 'damaged',
  },
  'disk-full': {
    status: {
      state: 'disk-full',
      writeError: 'ENOSPC',
      disk: { freeBytes: 1, reserveBytes: 9, problem: '1 kB is free; ENOSPC' },
    },
    says: 'disk full: 1 kB is free; ENOSPC; accepts no WAL, still serves reads',
    health: 'unavailable',
    condition: 'disk-full',
  },
  stopping: { status: { state: 'draining' }, says: 'stopping', health: 'unavailable', condition: 'ok' },
  'ingest-stopped': {
    status: { ingestError: { code: 'REDO_BAD', message: 'no such record', lsn: at } },
    says: 'ingest stopped at 0/1000: no such record (REDO_BAD)',
    health: 'degraded',
    condition: 'damaged',
  },
  'store-refused': {
    status: { storeError: 'Too many open files' },
    says: 'cannot write pages, and keeps retrying: Too many open files',
    health: 'degraded',
    condition: 'damaged',
  },
  'log-damaged': {
    status: { damaged: [damage, damage] },
    says: 'WAL damaged at 0/1000 in 00000001.log, and in 1 more places',
    health: 'degraded',
    condition: 'damaged',
  },
  outside: {
    status: { voter: false, membership: { configuration: null, settled: 2, state: 'outside' } },
    says: 'it is no longer a member of the volume: it can be stopped',
    health: 'degraded',
    condition: 'ok',
  },
  learner: {
    status: { voter: false, learnerReason: 'amnesia', rebuild: copying },
    says: 'learner: amnesia; copying pages from node 2 as of 0/1000: 5 of 20 (25 %)',
    health: 'degraded',
    condition: 'ok',
  },
  'pages-rebuilt': {
    status: { rebuild: { ...copying, cause: 'damaged' } },
    says: 'pages: copying pages from node 2 as of 0/1000: 5 of 20 (25 %)',
    health: 'degraded',
    condition: 'damaged',
  },
  'log-incomplete': {
    status: { id: '3', lacksLogIn: ['main', 'dev'] },
    says: 'has lost WAL of 2 branches, which a compute needs to start',
    health: 'degraded',
    condition: 'ok',
  },
  'pages-disputed': {
    status: {
      scrub: {
        disputed: [{ what: 'block 3', lsn: at, nodes: ['1', '2'] }],
      } as unknown as NodeStatus['scrub'],
    },
    says: 'block 3 as of 0/1000 differs between nodes 1, 2, and no majority shows which is right',
    health: 'degraded',
    condition: 'ok',
  },
  'open-files': {
    status: { metrics: { pageFiles: 700, openFilesLimit: 1000 } },
    says: 'the page store has 700 files open, of 1000 that the process may have, and cannot write pages beyond that: raise that limit (ulimit -n, or LimitNOFILE of systemd) and restart the node',
    health: 'ok',
    condition: 'ok',
  },
  certificate: {
    status: { certificateDays: 9.5 },
    says: 'its certificate expires within 10 days: replace it, or run "aurora cert renew" on its host',
    health: 'ok',
    condition: 'ok',
  },
  policy: {
    status: { policyErrors: ['policy images of /p.mjs was replaced by the default'] },
    says: 'policy images of /p.mjs was replaced by the default',
    health: 'ok',
    condition: 'ok',
  },
  'slow-disk': {
    status: { metrics: { logSyncSeconds: 0.2 } },
    says: 'slow disk: it takes 200 ms to sync WAL',
    health: 'ok',
    condition: 'ok',
  },
};

describe('the problems of a storage node', () => {
  it('are absent when it is healthy', () => {
    assert.deepEqual(nodeProblems(WELL), []);
    assert.equal(nodeHealth([]), 'ok');
    assert.equal(problemText(WELL), null);
    assert.equal(stateText({ state: 'running', voter: true, health: 'ok' }), 'running');
  });

  for (const kind of PROBLEM_KINDS)
    it(kind, () => {
      const { status, says, health, condition } = CASES[kind];
      const problems = nodeProblems({ ...WELL, ...status });
      assert.deepEqual(problems, [{ kind, text: says }]);
      assert.equal(nodeHealth(problems), health);
      assert.equal(nodeCondition(problems), condition);
    });

  it('are all listed, the worst first', () => {
    const status = { ...WELL, ...CASES['slow-disk'].status, ...CASES['log-unwritable'].status };
    assert.deepEqual(
      nodeProblems(status).map(({ kind }) => kind),
      ['log-unwritable', 'slow-disk'],
    );
    assert.match(problemText(status)!, /^cannot write its WAL: .*; slow disk: /);
    assert.equal(stateText({ state: 'running', voter: true, health: 'unavailable' }), 'running, unavailable');
  });
});
