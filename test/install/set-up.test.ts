/**
 * The README's two commands on a machine without a compiler. Its package manager is a script that records its
 * arguments and provides the compiler; its npm records that it was reached, and fails.
 */
import assert from 'node:assert/strict';
import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { installCommand, onPath } from '../../src/postgres/machine.js';
import { hasTerminal, playTerminal } from '../helpers/terminal.js';
import { useDirectory } from '../helpers/fixture.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const IS_ROOT = process.getuid?.() === 0;
const NOBODY = 65534;

for (const script of ['quickstart.js', 'test.js'])
  describe(`bin/${script} without a compiler`, function () {
    this.timeout(60_000);
    const temp = useDirectory('for each test');
    const at = (name: string): string => temp.path(name);
    const calls = (): string => fs.readFileSync(at('calls'), 'utf8');
    const program = (name: string, text: string): void =>
      fs.writeFileSync(at(`tools/${name}`), `#!/bin/sh\n${text}\n`, { mode: 0o755 });

    before(function () {
      if (installCommand({ compiler: true }) === null) this.skip(); // no command is known for this system
    });
    beforeEach(() => {
      fs.mkdirSync(at('tools'));
      fs.writeFileSync(at('calls'), '');
      for (const name of ['.', 'tools', 'calls']) fs.chmodSync(at(name), 0o777);
      const sources = ['machine.js', 'platform.js'].map((name) => `src/postgres/${name}`);
      for (const name of ['bin', 'package.json', 'package-lock.json', ...sources])
        fs.cpSync(path.join(ROOT, name), at(name), { recursive: true, dereference: true });
      const provide = `${onPath('ln')} -sf ${onPath('true')} ${at('tools/cc')}`;
      for (const name of ['apt-get', 'dnf', 'zypper', 'pacman'])
        program(name, `echo "$*" >> ${at('calls')}; ${provide}`);
      program('sudo', 'exec "$@"');
      program('micromamba', 'exit 1'); // so that PostgreSQL is not missing
      program('npm', `echo "npm $1" >> ${at('calls')}; exit 1`);
    });

    function run(args: string[], { asRoot = false, env = {} } = {}): SpawnSyncReturns<string> {
      return spawnSync(process.execPath, [at(`bin/${script}`), ...args], {
        cwd: temp.dir,
        env: { PATH: at('tools'), HOME: temp.dir, ...env },
        encoding: 'utf8',
        ...(IS_ROOT && !asRoot ? { uid: NOBODY, gid: NOBODY } : {}),
      });
    }

    it('gives a user without a terminal the line to run, and runs nothing', () => {
      const { status, stderr } = run([]);
      assert.match(stderr, /no C compiler: "cc" was not found.*\n.*hint: Run this.*\n {4}sudo .*gcc/);
      assert.deepEqual([status, calls()], [1, '']);
    });

    it('shows the command and runs it with --yes, also if npm has taken that flag', () => {
      for (const [args, env] of [
        [['--yes'], {}],
        [[], { npm_config_yes: 'true' }],
      ] as const) {
        fs.rmSync(at('tools/cc'), { force: true });
        fs.truncateSync(at('calls'));
        assert.match(run([...args], { env }).stdout, /This command installs it:\n\n {4}sudo .*gcc/);
        assert.match(calls(), /gcc.*\nnpm ci\n$/);
      }
    });

    it('does not ask root without a terminal', function () {
      if (!IS_ROOT) this.skip();
      run([], { asRoot: true });
      assert.match(calls(), /gcc.*\nnpm ci\n$/);
    });

    it('asks once on a terminal, and obeys the answer', async function () {
      if (!hasTerminal()) this.skip();
      const command = `cd ${temp.dir} && PATH=${at('tools')} ${process.execPath} bin/${script}`;
      const answer = async (keys: string): Promise<string> => {
        const play = (screen: string): string | null => (screen.includes('[y/N]') ? keys : null);
        return (await playTerminal(command, { rows: 24, columns: 200 }, play)).screen;
      };
      assert.match(await answer('\r'), /nothing was installed[^]*status 1/);
      assert.equal(calls(), '');
      assert.equal((await answer('y\r')).split('Something is missing').length, 2);
      assert.match(calls(), /gcc.*\nnpm ci\n$/);
    });

    it('stops if the command fails, or does not help', () => {
      for (const [text, says] of [
        ['exit 1', /that command failed, and no C compiler/],
        ['exit 0', /after that command, no C compiler/],
      ] as const) {
        program('sudo', text);
        const { status, stderr } = run(['--yes']);
        assert.match(stderr, says);
        assert.deepEqual([status, calls()], [1, '']);
      }
    });

    it('refuses an AURORA_PG_BINDIR without PostgreSQL', () => {
      const { status, stderr } = run(['--yes'], { env: { AURORA_PG_BINDIR: temp.dir } });
      assert.match(stderr, /there is no PostgreSQL 18 or 19 in /);
      assert.deepEqual([status, calls()], [1, '']);
    });
  });

describe('npm run bench without sysbench', function () {
  this.timeout(60_000);
  const temp = useDirectory('for each test');

  it('gives a user without a terminal the line that installs it', function () {
    if (installCommand({ sysbench: true }) === null) this.skip(); // no command is known for this system
    fs.chmodSync(temp.dir, 0o755);
    const sources = ['machine.js', 'platform.js'].map((name) => `src/postgres/${name}`);
    for (const name of ['bin', 'package.json', 'package-lock.json', ...sources])
      fs.cpSync(path.join(ROOT, name), temp.path(name), { recursive: true, dereference: true });
    const { status, stderr } = spawnSync(process.execPath, ['bin/jobs.js', 'bench', '--check'], {
      cwd: temp.dir,
      env: { PATH: temp.dir },
      encoding: 'utf8',
      ...(IS_ROOT ? { uid: NOBODY, gid: NOBODY } : {}),
    });
    assert.match(stderr, /there is no sysbench.*\n.*hint: Run this.*\n {4}.* sysbench/);
    assert.equal(status, 1);
  });
});
