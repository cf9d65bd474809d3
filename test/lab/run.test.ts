/** Points of an experiment take turns, all of them or none are in the result, and their servers are removed. */
import assert from 'node:assert/strict';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { isDbError } from '../../src/base/errors.js';
import type { Bench, Experiment, Figures, Point } from '../../src/experiment/index.js';
import { checkCharts } from '../../lab/run/checks.js';
import { runExperiment, type RunOptions } from '../../lab/run/run.js';
import { runLab, THIS_MACHINE } from '../../lab/run/lab.js';
import { compareResults } from '../../lab/report/compare.js';
import { UserModules } from '../../lab/servers/user-modules.js';
import { LabBench } from '../../lab/servers/bench.js';
import { readResults, type Measured } from '../../lab/results/results.js';
import { CHART, experiment, PLAN } from './made.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the run of an experiment', () => {
  let events: string[];
  let directories: string[];
  let stop: AbortController;
  const temp = useDirectory('for each test');

  beforeEach(() => {
    [events, directories, stop] = [[], [], new AbortController()];
  });

  function point(x: string, group?: string, measure: (round: number) => Figures = () => ({ ms: 1 })): Point {
    return {
      series: 's',
      x,
      ...(group === undefined ? {} : { group }),
      async prepare(bench: Bench) {
        events.push(`set up ${x}`);
        directories.push(await bench.folder());
        await fs.writeFile(path.join(directories.at(-1)!, 'server.log'), x);
        return {
          async measure(round): Promise<Figures> {
            events.push(`${x}${round}`);
            return measure(round);
          },
          async close(): Promise<void> {
            events.push(`close ${x}`);
          },
        };
      },
    };
  }

  const run = (one: Experiment, options: Partial<RunOptions> = {}): Promise<Measured> =>
    runExperiment(one, {
      plan: PLAN,
      signal: stop.signal,
      watcher: { progress: () => undefined, say: () => undefined },
      logsTo: temp.path('logs'),
      ...options,
    });
  const nothingLeft = (): void => assert.deepEqual(directories.filter(existsSync), []);

  it('measures all points in turn, forwards and backwards, one group after the other', async () => {
    const measured = await run(experiment([point('a', 'first'), point('c', 'second'), point('b', 'first')]));
    const first = ['set up a', 'set up b', 'a0', 'b0', 'b1', 'a1', 'a2', 'b2', 'close a', 'close b'];
    assert.deepEqual(events, [...first, 'set up c', 'c0', 'c1', 'c2', 'close c']);
    assert.deepEqual(
      measured.points.map(({ x, rounds }) => [x, rounds.length]),
      [
        ['a', 3],
        ['c', 3],
        ['b', 3],
      ],
    );
    nothingLeft();
  });

  it('restores the tables before each round, and records a warning with its round', async () => {
    class Watched extends LabBench {
      override async restoreTables(): Promise<void> {
        events.push('restore');
      }
      override async inspect(): Promise<string[]> {
        return events.at(-1) === 'a1' ? ['a doubt'] : [];
      }
    }
    const newBench = (): LabBench => new Watched(PLAN, stop.signal, () => undefined);
    const { points } = await run(experiment([point('a')]), { newBench });
    assert.deepEqual(events.slice(1, 5), ['restore', 'a0', 'restore', 'a1']);
    assert.deepEqual(points[0]!.warnings, ['round 2: a doubt']);
  });

  it('fails with the name of the point and the reason, and keeps the logs', async () => {
    const broken = point('b', undefined, (round) => {
      if (round === 1) throw new Error('no such luck');
      return { ms: 1 };
    });
    await assert.rejects(run(experiment([point('a'), broken])), (err) => {
      assert.ok(isDbError(err, 'LAB_FAILED'));
      assert.equal(err.message, 'experiment made failed at "s, b": no such luck');
      assert.equal(err.hint, `The logs of its servers are in ${temp.dir}/logs`);
      return true;
    });
    assert.deepEqual(events.slice(-2), ['close a', 'close b']);
    assert.equal((await fs.readdir(temp.path('logs'))).length, 2);
    nothingLeft();
  });

  it('saves the groups before a failure as a partial run, keeps directories, and warns of a busy machine', async () => {
    const broken = point('b', 'second', () => assert.fail('no such luck'));
    const [out, said] = [temp.path('out'), [] as string[]];
    const watcher = { progress() {}, begins() {}, ends() {}, say: (text: string) => void said.push(text) };
    const { machine } = await THIS_MACHINE.describe();
    const site = {
      ...THIS_MACHINE,
      describe: async () => ({ machine: { ...machine, load: machine.processors } }),
    };
    const experiments = [experiment([point('a', 'first'), broken])];
    const options = { experiments, site, out, watcher, modules: new UserModules(), signal: stop.signal };
    await assert.rejects(runLab({ ...options, plan: PLAN, openaurora: '1', keeps: true }), /no such luck/);
    const saved = readResults(out);
    const [{ isPartial, points }] = saved.experiments as [Measured];
    assert.deepEqual([isPartial, points.map(({ x }) => x), saved.failed.length], [true, ['a'], 1]);
    const read = (file: string): Promise<string> => fs.readFile(path.join(out, file), 'utf8');
    assert.match(await read('results.csv'), /^made \(partial\),s,a,3,/m);
    assert.doesNotMatch(await read('report.html'), /<svg/);
    for (const x of 'ab') assert.equal(await read(`made-servers/s-${x}/f1/server.log`), x);
    assert.match(said[0]!, /^warning: this machine is busy/);
    const { unlike } = compareResults({ ...saved, uncommitted: '+a' }, { ...saved, uncommitted: '+b' });
    assert.deepEqual(
      unlike.map(({ what }) => what),
      ['its uncommitted change'],
    );
    nothingLeft();
  });

  it('refuses a figure that is not a number, or that only some rounds have', async () => {
    const none = point('a', undefined, () => ({ ms: NaN }));
    await assert.rejects(run(experiment([none])), /at "s, a": its figure "ms" is NaN/);
    const changing = point('a', undefined, (round): Figures => (round === 0 ? { ms: 1 } : { s: 1 }));
    await assert.rejects(run(experiment([changing])), /it gave the figures s, and ms in the first round/);
  });

  it('ends at once when it is aborted', async () => {
    const reason = new Error('enough');
    const last = point('a', undefined, () => {
      stop.abort(reason);
      return { ms: 1 };
    });
    await assert.rejects(run(experiment([last, point('b')])), reason);
    assert.deepEqual(events, ['set up a', 'set up b', 'a0', 'close a', 'close b']);
    nothingLeft();
  });

  it('refuses an experiment that contradicts itself', async () => {
    const refused = async (one: Experiment, why: RegExp): Promise<void> =>
      assert.rejects(run(one), (err) => isDbError(err, 'LAB_EXPERIMENT') && why.test(err.message));
    await refused(experiment([]), /has no points/);
    await refused(experiment([point('a'), point('a')]), /two points "s, a"/);
    await refused(experiment([point('a')], [{ ...CHART, kind: 'lines' }]), /"How long\?" needs numbers as x/);
  });

  it('keeps the measurements if a chart cannot show them', async () => {
    const measured = await run(experiment([point('a')], [{ ...CHART, value: 'tps' }]));
    assert.equal(measured.points[0]!.rounds.length, 3);
    assert.throws(() => checkCharts(measured), /is not drawn: no point has the figure "tps"/);
  });
});
