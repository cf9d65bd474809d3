/** The manual's figures are those of the committed run, and the nightly check tells a fallen ratio from noise. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { blocksOf, manualFor } from '../../bench/headline/manual.js';
import {
  ALONE,
  EARLIER,
  fallenRatios,
  OURS,
  readResults,
  STANDBYS,
  type EverydayResults,
  type LargeResults,
  type Results,
} from '../../bench/headline/results.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');
const row = (table: string, title: string): string[] =>
  table
    .split('\n')
    .find((line) => line.includes(title))!
    .split('|')
    .slice(2, -1)
    .map((cell) => cell.trim());

describe('the headline benchmark', function () {
  this.timeout(60_000);
  const committed = readResults(ROOT);

  it('is what the README, PERFORMANCE and the chart show', () => {
    const files = Object.entries(manualFor(ROOT, committed));
    assert.equal(files.length, 3);
    for (const [file, text] of files)
      assert.ok(read(file) === text, `${file} is out of date: run node bin/make-performance.js`);
  });

  it('is the only source of times, rates and sizes on those pages', () => {
    for (const file of ['README.md', 'docs/research/PERFORMANCE.md']) {
      const prose = read(file).replace(/^<!--(\w+)-->$.*?^<!--\/\1-->$/gms, '');
      assert.deepEqual(prose.match(/\d ?(?:[mµ]?s|tps|times|[kMG]i?B|%)(?!\w)/g), null, file);
    }
  });

  it('shows rates, times and ratios of speeds from the milliseconds', () => {
    const figures = {
      'write-only: elapsed': {
        [OURS]: [0.5, 1, 0.4],
        [STANDBYS]: [0.25, 0.25, 0.25],
        [ALONE]: [0.1, 0.1, 0.1],
      },
      'load: elapsed': { [OURS]: [8000], [STANDBYS]: [4000], [ALONE]: [2000] },
      'load: compute': { [OURS]: [1500], [STANDBYS]: [1200], [ALONE]: [1100] },
      'load: copy 1': { [OURS]: [3300], [STANDBYS]: [700] },
      'load: copy 2': { [OURS]: [3200], [STANDBYS]: [600] },
      'load: copy 3': { [OURS]: [3100] },
    };
    const { elapsed, processors } = blocksOf({ ...committed, figures });
    assert.deepEqual(row(elapsed, 'bulk load'), [
      '8.0 s (8.0–8.0)',
      '4.0 s (4.0–4.0)',
      '2.0 s (2.0–2.0)',
      '0.50',
      '0.25',
    ]);
    assert.deepEqual(row(elapsed, 'write-only'), [
      '2,000 tps (1,000–2,500)',
      '4,000 tps (4,000–4,000)',
      '10,000 tps (10,000–10,000)',
      '0.50',
      '0.20',
    ]);
    assert.deepEqual(row(processors, 'bulk load, s'), [
      '1.50',
      '3.30, 3.20, 3.10',
      '1.20',
      '0.70, 0.60',
      '1.10',
    ]);
  });

  describe('at its second size', () => {
    const large: LargeResults = {
      ...committed,
      release: '1.2.3+0123abcd',
      size: { rows: 1000, seconds: 10, clients: 4, parentRate: 100 },
      bytes: 3.2e9,
      settings: { max_wal_size: '4GB' },
      figures: {
        load: { [OURS]: [200], [STANDBYS]: [100] },
        updates: { [OURS]: [800, 900, 700], [STANDBYS]: [750, 600, 700] },
        wal: { [OURS]: [400, 410, 390], [STANDBYS]: [12_000, 13_000, 11_000] },
        'branch reads': { [OURS]: [500, 400, 600], [STANDBYS]: [2000, 2000, 2000] },
        'before failover': { [OURS]: [1000, 500, 800] },
        'after failover': { [OURS]: [900, 400, 200] },
      },
      starts: { failover: ['warm', 'warm', 'changed'], crash: [] },
    };
    const everyday: EverydayResults = {
      ...committed,
      release: large.release,
      size: { scale: 1, rows: 1000, tables: 100, nodes: 1, rounds: 2 },
      figures: {
        'a test with a template of 30 small tables': { [OURS]: [50, 50], [ALONE]: [200, 200] },
        'a test with a template of 500 tables': { [OURS]: [90, 90], [ALONE]: [400, 400] },
      },
    };
    const blocks = blocksOf({ ...committed, large, everyday });

    it('names the system that is ahead, unless the rounds overlap', () => {
      const shown = (title: string): string[] => row(blocks.summary, title);
      assert.deepEqual(shown('bytes of WAL'), ['400', '12,000', 'OpenAurora, 30 times']);
      assert.deepEqual(shown('random reads'), ['500', '2,000', 'PostgreSQL, 4.0 times']);
      assert.deepEqual(shown('loading'), ['200 s', '100 s', 'PostgreSQL, 2.0 times']);
      assert.deepEqual(shown('random updates'), ['800', '700', 'neither']);
      assert.deepEqual(shown('30 small tables'), ['50 ms', '200 ms', 'OpenAurora, 4.0 times']);
    });

    it('shows each row on one page', () => {
      const blocksWith = (title: string): string[] =>
        Object.entries(blocks).flatMap(([name, text]) => (text.includes(title) ? name : []));
      assert.deepEqual(
        ['30 small tables', '500 tables', 'bytes of WAL', 'after a failover, as'].map(blocksWith),
        [['summary'], ['everyday'], ['summary'], ['large']],
      );
    });

    it('relates the rate after a fault to that of the same round, and tells cold starts', () => {
      assert.deepEqual(row(blocks.large, 'after a failover'), ['0.80 (0.25–0.90)', '', '']);
      assert.match(blocks.large, /after a failover: warm, warm, cold \(changed\)/);
    });

    it('states its conditions beside the table', () => {
      assert.match(blocks.large, /3\.2 GB.*`max_wal_size` 4GB/s);
    });

    it('gives the README the size and release of its run, and only rows that compare', () => {
      assert.match(blocks.summary, /3\.2 GB.*release 1\.2\.3\./s);
      assert.doesNotMatch(blocks.summary, /failover/);
      assert.match(blocks.summary, /"neither" means/);
    });

    it('tells the README of a single round, and of runs of different releases', () => {
      const other = { ...everyday, release: '1.2.2+0', size: { ...everyday.size, rounds: 1 } };
      const { summary } = blocksOf({ ...committed, large, everyday: other });
      assert.match(summary, /release 1\.2\.2 and 1\.2\.3\..*measured once/);
      assert.doesNotMatch(blocks.summary, /measured once/);
    });

    it('shows no figure before a run is published, and is no part of the nightly check', () => {
      assert.doesNotMatch(blocksOf({ ...committed, large: undefined }).summary, /\d/);
      assert.deepEqual(fallenRatios({ ...committed, large }, { ...committed, large: undefined }), []);
    });
  });

  it('shows everyday jobs with ratios of times, and no ratio where a system lacks the job', () => {
    const size = { scale: 1, rows: 1000, tables: 100, nodes: 1, rounds: 3 };
    const figures = {
      copying: { [OURS]: [300, 200, 900], [ALONE]: [100, 150, 200] },
      branching: { [OURS]: [60], [EARLIER]: [100] },
    };
    const { everyday } = blocksOf({
      ...committed,
      everyday: { ...committed, size, figures, earlier: '0.13.0' },
    });
    assert.deepEqual(row(everyday, 'Milliseconds'), [OURS, ALONE, 'Ratio', 'OpenAurora 0.13.0', 'Ratio']);
    assert.deepEqual(row(everyday, 'copying'), ['300 (200–900)', '150 (100–200)', '2.0', '', '']);
    assert.deepEqual(row(everyday, 'branching'), ['60 (60–60)', '', '', '100 (100–100)', '0.60']);
  });

  describe('checked against a published run', () => {
    const run = (ours: number[], theirs = [100, 100, 100]): Results => ({
      ...committed,
      figures: { 'load: elapsed': { [OURS]: ours, [ALONE]: theirs } },
    });
    const published = run([190, 200, 210]);

    it('fails if a ratio has fallen by over a third in all rounds', () => {
      assert.deepEqual(fallenRatios(published, run([390, 400, 410])), [
        'load, against PostgreSQL alone: 0.25, where the published run has 0.50',
      ]);
    });

    it('passes on a faster machine on which PostgreSQL gains more, unless our own time has risen', () => {
      assert.deepEqual(fallenRatios(published, run([150, 160, 170], [40, 40, 40])), []);
      assert.equal(fallenRatios(published, run([230, 240, 250], [40, 40, 40])).length, 1);
    });

    it('fails if a ratio is no longer measured', () => {
      assert.match(fallenRatios(published, { ...committed, figures: {} }).join(), /^load.*not measured/);
    });

    it('passes on a slower machine, with a small loss or a gain, and if the rounds overlap', () => {
      assert.deepEqual(fallenRatios(committed, committed), []);
      for (const now of [
        run([570, 600, 630], [300, 300, 300]),
        run([270, 280, 290]),
        run([50, 50, 50]),
        run([200, 400, 400]),
      ])
        assert.deepEqual(fallenRatios(published, now), []);
    });
  });
});
