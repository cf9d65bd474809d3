/** A trace's summaries, and its file. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { readTrace } from '../../../src/engine/trace/file.js';
import { Trace } from '../../../src/engine/trace/trace.js';
import type { TraceEvent } from '../../../src/engine/trace/types.js';
import { useDirectory } from '../../helpers/fixture.js';

const BLOCKS = { file: 'base/5/16384', first: 7, count: 1 };
const FETCHES = [{ node: '2', first: 7, count: 1, lsn: '0/1000028', deltas: 3 }];
const EVENTS: TraceEvent[] = [
  {
    kind: 'read',
    atMs: 0.1,
    ms: 0.002,
    pid: 9,
    ...BLOCKS,
    source: 'disk',
    pages: { disk: 1 },
    stages: { disk: 0.002 },
    fetches: [],
  },
  {
    kind: 'read',
    atMs: 1,
    ms: 3,
    pid: 9,
    ...BLOCKS,
    source: 'node',
    pages: { node: 1 },
    stages: { network: 2.0001, build: 1 },
    fetches: FETCHES,
  },
  { kind: 'prefetch', atMs: 2, ms: 9, ...BLOCKS, stages: { network: 9 }, fetches: FETCHES },
  { kind: 'prefetch', atMs: 3, ms: 9, ...BLOCKS, stages: { network: 9 }, fetches: FETCHES },
  { kind: 'commit', atMs: 5, ms: 4, pid: 9, lsn: '0/2000000', node: '1', stages: { postgres: 1, sync: 3 } },
];
const HEADER = {
  compute: 'a"b',
  volumeId: 'v',
  openaurora: '1',
  begunAt: 'then',
  durationMs: 20,
  sample: 1,
  lost: 0,
  notes: ['x\ny'],
};
const TRACE = new Trace({ ...HEADER, events: EVENTS });

describe('a trace', () => {
  const temp = useDirectory('for each test');
  let file: string;
  beforeEach(() => (file = temp.path('t.json')));

  it('is summarized by kind and by source', () => {
    const { count, mean, p50, p99, stages, histogram } = TRACE.summary('read');
    assert.deepEqual([count, mean, p50, p99, stages['build'], stages['wal']], [2, 1.501, 0.002, 3, 0.5, 0]);
    assert.deepEqual(histogram, { values: [0.002, 3], counts: [1, 1] });
    assert.deepEqual([TRACE.summary('node').mean, TRACE.summary('pool').count], [3, 0]);
    assert.deepEqual(TRACE.slowest(2), [EVENTS[4], EVENTS[1]]);
    assert.throws(() => TRACE.summary('reads' as never), /has no "reads"/);
  });

  it('is saved as JSON whose slices nest on each track, and is read back as it was', async () => {
    await TRACE.save(file);
    assert.deepEqual(await readTrace(file), TRACE);
    type Slice = { ph: string; name: string; pid: number; tid: number; ts: number; dur: number };
    const { traceEvents } = JSON.parse(await fs.readFile(file, 'utf8')) as { traceEvents: Slice[] };
    const slices = traceEvents.filter(({ ph }) => ph === 'X');
    assert.deepEqual(
      slices.slice(2, 5).map(({ name }) => name),
      ['read from node', 'network', 'build'],
    );
    for (const [i, a] of slices.entries())
      for (const b of slices.slice(i + 1).filter(({ pid, tid }) => pid === a.pid && tid === a.tid))
        assert.ok(
          b.ts >= a.ts + a.dur || b.ts + b.dur <= a.ts + a.dur,
          `${b.name} overlaps the end of ${a.name}`,
        );
  });

  it('is read with the line ends of Windows, and refused if it is cut off, edited or of a later format', async () => {
    await TRACE.save(file);
    const text = await fs.readFile(file, 'utf8');
    const read = (changed: string): Promise<Trace> => fs.writeFile(file, changed).then(() => readTrace(file));
    assert.deepEqual(await read(`\uFEFF${text.replaceAll('\n', '\r\n')}`), TRACE);
    await assert.rejects(read(''), /it is empty/);
    await assert.rejects(read(text.slice(0, text.lastIndexOf('\n]'))), /its end is missing/);
    await assert.rejects(read(text.slice(0, 60)), /line 2 is not JSON/);
    await assert.rejects(read(text.replace('"first":7', '"first":-7')), /line 2 is not a valid event/);
    await assert.rejects(read(text.replace('"format":1', '"format":2')), /of format 2/);
    await assert.rejects(read(JSON.stringify(JSON.parse(text))), /does not begin like one/);
    await assert.rejects(readTrace(`${file}.absent`), { code: 'TRACE_FILE' });
  });
});
