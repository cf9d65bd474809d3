/** `aurora status` fits 100 columns, and keeps the columns that matter most. */
import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { statusText } from '../../src/cli/output/status-text.js';
import type { ClusterReport, ComputeReport, StorageNodeReport } from '../../src/cluster/status/status.js';

const LSN = '1A/2B3C4D5E';
const COMMON = {
  pid: 4_194_303,
  state: 'running',
  epoch: 12,
  release: '0.2.0+0123456789',
  problem: null,
  hint: null,
};
const DSN = 'postgresql://postgres@/postgres?host=%2Fsrv%2Faurora%2Fsockets&port=5432';

function node(id: string): StorageNodeReport {
  const shown: Partial<StorageNodeReport> = {
    ...COMMON,
    id,
    zone: 'eu-west-1a',
    host: '192.168.100.101',
    port: 54400,
    member: 'voter',
    voter: true,
    health: null,
    scl: LSN,
    applied: LSN,
    disk: null,
  };
  const scrub = {
    lastPassAt: '2026-02-01T10:00:00.000Z',
    pagesCompared: 1_234_567,
    pagesDiffering: 0,
    pagesRepaired: 0,
  };
  return { ...shown, scrub } as StorageNodeReport;
}

function compute(name: string, more: Partial<ComputeReport> = {}): ComputeReport {
  const shown: Partial<ComputeReport> = {
    ...COMMON,
    name,
    role: 'primary',
    ownFiles: [],
    postgresPid: 4_194_304,
    host: '192.168.100.101',
    port: 5432,
    commitLsn: LSN,
    leaseLsn: LSN,
    cacheHitRatio: 0.987,
    replica: null,
    slots: [],
    ...more,
  };
  return shown as ComputeReport;
}

function replica(more: Partial<ComputeReport> = {}): ComputeReport {
  const position = { replayLsn: '1A/2B3C0000', lagBytes: 19_806, lagMs: 12 } as ComputeReport['replica'];
  return compute('reader1', { role: 'replica', port: 5433, commitLsn: null, replica: position, ...more });
}

/** The text for a cluster with these computes. Fails if a line is too long. */
function shown(...computes: ComputeReport[]): string {
  return shownWith({ computes });
}

function shownWith(more: Partial<ClusterReport>): string {
  const report: ClusterReport = {
    directory: '/srv/aurora',
    running: true,
    cannotCommit: null,
    missingCopies: [],
    wrongClocks: [],
    history: null,
    volume: {
      id: '0d5f7c1e-8a3b-4c2d-9e6f-1a2b3c4d5e6f',
      systemIdentifier: '1',
      copies: 3,
      writeQuorum: 2,
      readQuorum: 2,
      generation: 1,
      settled: true,
      epoch: 12,
      commitLsn: LSN,
      appliedLsn: LSN,
      scl: LSN,
    },
    storage: ['1', '2', '3'].map(node),
    computes: [compute('compute1')],
    past: [],
    gateways: [],
    certificateWarnings: [],
    backup: null,
    endpoints: { writer: DSN, reader: DSN.repeat(3), any: DSN.repeat(3) },
    socketDir: '/srv/aurora/sockets',
    superuser: 'postgres',
    ...more,
  };
  const text = stripVTControlCharacters(statusText(report));
  assert.deepEqual(
    text.split('\n').filter((line) => line.length > 100),
    [],
  );
  return text;
}

describe('the text of aurora status', () => {
  it('fits 100 columns with one compute, and ends with its connection string', () => {
    const text = shown(compute('compute1'));
    assert.match(text, /^1 +eu-west-1a +running .*192\.168\.100\.101:54400 +1A\/2B3C4D5E +1A\/2B3C4D5E/m);
    assert.match(text, /^compute1 +primary +running +4194303 .*5432 +12 +1A\/2B3C4D5E/m);
    assert.ok(text.endsWith(`\nconnect: ${DSN}`));
  });

  it('fits 100 columns with a replica, and shows its position and lag', () => {
    const text = shown(compute('compute1'), replica());
    assert.match(text, /^compute1 +primary +running .*5432 +12 +1A\/2B3C4D5E +- /m);
    assert.match(text, /^reader1 +replica +running .*5433 +12 +1A\/2B3C0000 +19806 B, 12 ms +0\.2\.0/m);
    assert.match(text, /aurora status --dsn --to writer\|reader\|any$/);
  });

  it('says how warm each compute is, and why one started cold', () => {
    const idle = { adoptedBytes: 0, prewarmedBytes: 0, prewarmProgress: null };
    const warm = { ...idle, start: 'warm', coldReason: null, adoptedBytes: 612 * 2 ** 20 } as const;
    const cold = { ...idle, start: 'cold', coldReason: 'changed', prewarmedBytes: 245 * 2 ** 20 } as const;
    const name = 'r'.repeat(32);
    const text = shown(
      compute('compute1', { cache: warm }),
      compute(name, { cache: { ...cold, prewarmProgress: 0.4 } }),
    );
    assert.match(text, /^cache of compute1: warm start, 612 MB adopted$/m);
    assert.doesNotMatch(text, /damaged/);
    const pages = { blocksRepaired: 2, repairsFailed: 1 } as ComputeReport['pages'];
    assert.match(
      shown(compute('compute1', { cache: warm, pages })),
      /^ {2}damaged blocks: 2 repaired, 1 not;/m,
    );
    assert.match(shown(compute('compute1', { cache: { ...warm, isAdopting: true } })), / adopted so far$/m);
    assert.match(
      shown(compute('compute1', { cache: { ...warm, prewarmedBytes: 2 ** 20 } })),
      / adopted\n {2}prewarmed with 1/,
    );
    assert.match(
      text,
      /: cold start \(too much has changed .*\)\n {2}prewarming: 40 % done, 245 MB fetched$/m,
    );
  });

  it('fits 100 columns with a replica on another host', () => {
    const text = shown(compute('compute1'), replica({ elsewhere: true, host: '192.168.100.102' }));
    assert.match(text, /^reader1 +192\.168\.100\.102 +replica +running .*5433 .*19806 B, 12 ms/m);
  });
});

describe('the text of aurora status for a spread cluster', () => {
  const WELL: NonNullable<ClusterReport['placement']> = {
    version: 4,
    copies: 3,
    groups: 256,
    paused: false,
    replaceAfterMs: 600_000,
    fewestCopies: 3,
    groupsLackingCopies: 0,
    groupsUnavailable: 0,
    groupsMoving: 0,
    bytesLeft: 0,
    problem: null,
    hint: null,
  };
  const groups = { held: 192, named: 192, draining: false };
  const storage = (fourth: Partial<StorageNodeReport> = {}): StorageNodeReport[] => [
    ...['1', '2', '3'].map((id) => ({ ...node(id), groups })),
    { ...node('4'), member: 'page node', groups, ...fourth },
  ];

  it('names page nodes and voters, and shows a move without calling it a problem', () => {
    const text = shownWith({
      storage: storage({ groups: { held: 150, named: 0, draining: true } }),
      placement: { ...WELL, groupsMoving: 150, bytesLeft: 2 ** 30 },
    });
    assert.match(text, /^aurora: cluster is running \(PID: 4194303\)$/m);
    assert.match(text, /voters 3, write quorum 2/);
    assert.match(text, /^pages in 256 groups, 3 copies of each; 150 moving, 1.0 GB left to copy$/m);
    assert.match(text, /^4 +eu-west-1a +running, page node, draining /m);
  });

  it('says in its first line that pages lack copies, or are unavailable', () => {
    const lack = {
      ...WELL,
      fewestCopies: 2,
      groupsLackingCopies: 192,
      problem: 'too few',
      hint: 'Start it.',
    };
    const text = shownWith({ storage: storage({ state: 'down' }), placement: lack });
    assert.match(text, /^aurora: cluster is running \(PID: 4194303\), with 2 of 3 copies of some pages$/m);
    assert.match(text, /^pages: too few\n {2}hint: Start it\.$/m);
    assert.match(
      shownWith({ storage: storage(), missingCopies: ['1'], placement: lack }),
      /, with 2 of 3 voters and 2 of 3 copies of some pages$/m,
    );
    assert.match(
      shownWith({ storage: storage(), placement: { ...lack, groupsUnavailable: 1 } }),
      /^aurora: .*, but some pages are unavailable$/m,
    );
  });
});
