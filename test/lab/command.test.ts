/**
 * `aurora lab run` as a user has it: an experiment from a file of one's own, on a cluster of ours and on plain
 * PostgreSQL. A run leaves nothing behind, however it ends; after a kill the next run cleans up.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { chosenExperiments } from '../../lab/experiments/all.js';
import { copyExperiment } from '../../lab/experiments/copy.js';
import { packageRoot } from '../../src/base/package-root.js';
import type { Results } from '../../lab/results/results.js';
import { aurora, mustRun, processesWith, type CliOptions, type CliResult } from '../commands/cli.js';
import { thorough } from '../helpers/thorough.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

/** The text of an experiment. It measures with LOAD, or waits with WAIT until it is ended. */
const OWN = (measure: string): string => `
const axis = (title) => ({ title, unit: '' });
const of = (series, start) => ({
  series,
  x: 'one client',
  async prepare(bench) {
    const server = await start(bench);
    bench.say(series + ' is up');
    return { measure: ${measure} };
  },
});
export default {
  name: 'own', question: 'Does it work?', paper: 'None', method: 'By hand', expect: 'Yes',
  points: () => [
    of('OpenAurora', (bench) => bench.cluster({ storageNodes: 1, compute: { switches: { hedgedReads: false } } })),
    of('PostgreSQL', (bench) => bench.postgres()),
  ],
  charts: [{ title: 'Who is faster?', value: 'tps', kind: 'bars', x: axis('Load'), y: axis('Transactions a second') }],
};
`;
const LOAD = `async () => {
      await bench.fill(server, 1);
      return { tps: (await bench.load(server, { clients: 1 })).tps };
    }`;
const WAIT = "() => new Promise((_, reject) => bench.signal.addEventListener('abort', reject))";

describe('aurora lab', function () {
  this.timeout(300_000);
  const temp = useDirectory();
  let temporary: string;

  before(async () => {
    temporary = temp.path('t');
    await fs.mkdir(temporary, { mode: 0o711 });
    await fs.writeFile(temp.path('own.mjs'), OWN(LOAD));
    await fs.writeFile(temp.path('waits.mjs'), OWN(WAIT));
  });

  const run = (file: string, out: string, options: CliOptions = {}): Promise<CliResult> =>
    aurora(['lab', 'run', file, '--quick', '--rounds', '1', '--seconds', '1', '--out', out, '--json'], {
      cwd: temp.dir,
      env: { TMPDIR: temporary },
      ...options,
    });

  /** Sends the signal when both servers are up. */
  const endedBy = (signal: NodeJS.Signals, out: string): Promise<CliResult> =>
    run('./waits.mjs', out, {
      started: (child) => {
        let said = '';
        let isSent = false;
        child.stderr!.on('data', (chunk: Buffer) => {
          said += chunk.toString();
          if (!isSent && said.includes('PostgreSQL is up')) isSent = child.kill(signal);
        });
      },
    });

  // In CI: the next case cleans up, library/library runs an experiment, and lab/report draws charts.
  thorough('removes the servers of a killed run in the next run, which draws its chart', async () => {
    assert.equal((await endedBy('SIGKILL', 'killed')).status, null);
    const [left] = await fs.readdir(temporary);
    assert.notDeepEqual(await processesWith(path.join(temporary, left!)), []);
    const { stderr, stdout } = succeeded(await run('./own.mjs', 'out'));
    assert.match(stderr, new RegExp(`removed the leftovers of an earlier run in ${temporary}/${left}`));
    const { experiments, machine } = JSON.parse(stdout) as Results;
    assert.equal(machine.folder, temporary);
    const [ours, plain] = experiments[0]!.points;
    for (const { rounds } of [ours!, plain!])
      assert.ok(Number(rounds[0]!['tps']) > 1, JSON.stringify(rounds));
    const { applied, ...asked } = ours!.servers[0]!;
    assert.deepEqual(asked, {
      kind: 'cluster',
      storageNodes: 1,
      compute: { switches: { hedgedReads: false } },
    });
    assert.equal(applied![0]!.postgres['shared_buffers'], '512MB');
    assert.deepEqual((await fs.readdir(temp.path('out'))).sort(), [
      'own-1-column.svg',
      'own-1.csv',
      'own-1.svg',
      'report.html',
      'results.csv',
      'results.json',
    ]);
    assert.deepEqual(await fs.readdir(temporary), []);
    assert.deepEqual(await processesWith(temporary), []);
    const compared = await aurora(['lab', 'compare', 'out', 'out'], { cwd: temp.dir });
    assert.match(compared.stdout, /^0 of 2 figures lie apart[^\n]*\n$/);
  });

  it('keeps the profiles of daemons, with the names of their sources', async () => {
    await fs.writeFile(temp.path('idle.mjs'), OWN('async () => ({ tps: 1 })'));
    const args = ['lab', 'run', './idle.mjs', '--rounds', '1', '--profile', '--out', 'kept'];
    await mustRun(args, { cwd: temp.dir, env: { TMPDIR: temporary } });
    const root = temp.path('kept/own-servers/OpenAurora-one-client/c1');
    const names = await fs.readdir(root);
    for (const kind of ['storage', 'compute']) {
      const name = names.find((one) => new RegExp(`^${kind}-\\w+\\.\\d+\\.0\\.cpuprofile$`).test(one))!;
      assert.match(await fs.readFile(path.join(root, name), 'utf8'), new RegExp(`src/${kind}/main\\.ts"`));
    }
    assert.ok(names.includes('metrics.json'));
    assert.deepEqual(await fs.readdir(temporary), []);
  });

  thorough('cleans up and writes nothing when it is interrupted', async () => {
    const { status, stderr } = await endedBy('SIGINT', 'interrupted');
    assert.equal(status, 130, stderr);
    assert.match(stderr, /error: interrupted by SIGINT\n$/);
    assert.equal(existsSync(temp.path('interrupted')), false);
    assert.deepEqual(await fs.readdir(temporary), []);
    assert.deepEqual(await processesWith(temporary), []);
  });

  it('copies each of its own experiments into a project, and runs the shortest', async () => {
    await fs.mkdir(temp.path('node_modules'));
    await fs.symlink(packageRoot(), temp.path('node_modules/openaurora'));
    const copy = (await mustRun(['lab', 'copy', 'this-machine'], { cwd: temp.dir })).trim();
    const imports = chosenExperiments('all').map(({ name }) => {
      const file = copyExperiment(name, temp.dir);
      return `console.log((await import(${JSON.stringify(file)})).default.name);`;
    });
    const loaded = await promisify(execFile)(process.execPath, [
      '--input-type=module',
      '-e',
      imports.join(''),
    ]);
    assert.deepEqual(
      loaded.stdout.trim().split('\n'),
      chosenExperiments('all').map(({ name }) => name),
    );
    const args = ['lab', 'run', copy, '--quick', '--rounds', '1', '--out', 'machine'];
    const stdout = await mustRun(args, { cwd: temp.dir, env: { TMPDIR: temporary } });
    assert.match(stdout, /^this-machine[^]*\nsync +file that grows +\d[^]*\n\S+\/machine\/report.html\n$/);
  });

  it('says what is wrong before it sets anything up', async () => {
    const refused = async (args: string[], says: RegExp): Promise<void> => {
      const { status, stderr } = await aurora(['lab', ...args], { cwd: temp.dir });
      assert.equal(status, 1);
      assert.match(stderr, says);
    };
    await refused(['run', 'nothing'], /there is no experiment "nothing"\n.*hint: There are: /);
    await refused(['run', './none.mjs'], /cannot use the experiment in "\.\/none\.mjs": Cannot find module/);
    await refused(['run', './own.mjs', '--out', '.'], /cannot write results to ".*": it is not empty/);
    await refused(['compare', '.', '.'], /cannot read the results in "\.": No such file or directory/);
  });
});
