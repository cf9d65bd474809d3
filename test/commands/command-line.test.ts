/**
 * The command line as PostgreSQL's users type it: help and versions in their words,
 * misspelt commands, PostgreSQL's own programs, output that cannot be written.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import path from 'node:path';
import { CommandHelp, Config } from '@oclif/core';
import { asOclif } from '../../src/cli/run-command.js';
import { hasTerminal, playTerminal } from '../helpers/terminal.js';
import { aurora, PROGRAM } from './cli.js';

describe('the command line', function () {
  this.timeout(60_000);

  it('accepts -h, -? and help for --help, for aurora and for a command', async () => {
    const whole = (await aurora(['--help'])).stdout;
    assert.match(whole, /COMMANDS/);
    for (const args of [['-h'], ['-?'], ['help']]) assert.equal((await aurora(args)).stdout, whole);
    const add = (await aurora(['storage', 'add', '--help'])).stdout;
    assert.match(add, /aurora storage add/);
    for (const args of [
      ['help', 'storage', 'add'],
      ['storage', 'add', '-?'],
    ])
      assert.equal((await aurora(args)).stdout, add);
  });

  it('lists each command and topic once in its help, and begins with those of a first session', async () => {
    const config = await Config.load(path.resolve(import.meta.dirname, '../..'));
    const names = config.commands.filter(({ hidden }) => !hidden).map(({ id }) => id.split(':')[0]!);
    const { stdout, status } = await aurora(['--help']);
    const listed = [...stdout.matchAll(/^ {2}([a-z_]+)(?: \.{3})? {2,}\S/gm)].map(([, name]) => name!);
    assert.equal(status, 0);
    assert.deepEqual(listed.toSorted(), [...new Set(names)].sort(), 'see GROUPS in src/cli/help.ts');
    assert.deepEqual(listed.slice(0, 4), ['initdb', 'start', 'createdb', 'psql']);
    assert.equal((await aurora([])).stdout, stdout);
  });

  it('describes each topic, and has no usage line with an empty alternative', async () => {
    const config = await Config.load(path.resolve(import.meta.dirname, '../..'));
    const described = [...config.commandIDs, ...Object.keys(config.pjson.oclif.topics ?? {})];
    for (const command of config.commands) {
      assert.ok(described.includes(command.id.replace(/:[^:]*$/, '')), `the topic of ${command.id}`);
      // oclif writes one when several flags exclude the same one. Such a command needs a `usage` of its own.
      const help = new CommandHelp(command, config, { maxWidth: 1000, stripAnsi: true, sections: ['usage'] });
      assert.doesNotMatch(help.generate(), /\| +[\]|)]/);
    }
  });

  it('accepts -V and --version, also after a command', async () => {
    const { stdout } = await aurora(['--version']);
    assert.equal((await aurora(['-V'])).stdout, stdout);
    const version = /openaurora\/(\S+)/.exec(stdout)![1]!;
    for (const flag of ['-V', '--version']) {
      const { stdout: said, status } = await aurora(['storage', 'list', flag]);
      assert.deepEqual([said, status], [`aurora storage list (OpenAurora) ${version}\n`, 0]);
    }
  });

  it('accepts -D before the command, and all options before the commands of pg_ctl', () => {
    const expected = {
      '-D c status': 'status -D c',
      '-Dc storage stop 1 -m fast': 'storage stop 1 -Dc -m fast',
      '--pgdata=c -m fast stop': 'stop --pgdata=c -m fast',
      '-l start -D c restart': 'restart -l start -D c',
      '-D status': '-D status',
      '-D c pg_basebackup': '-D c pg_basebackup',
      'psql -d start': 'psql -d start',
      version: '--version',
    };
    const given = Object.keys(expected).map((line) => [line, asOclif(line.split(' ')).join(' ')]);
    assert.deepEqual(Object.fromEntries(given), expected);
  });

  const unknown: [string, RegExp, RegExp][] = [
    ['strat', /unknown command "strat"/, /Perhaps you meant "aurora start"/],
    ['storage ad 4', /unknown command "storage ad 4"/, /"aurora storage add"/],
    ['xyzzy', /unknown command "xyzzy"/, /--help/],
    ['replica create r1', /unknown command "replica create r1"/, /"aurora replica add"/],
    ['storage stpo 1', /unknown command "storage stpo 1"/, /Try "aurora storage --help"/],
    ['failover', /unknown command "failover"/, /"aurora promote --help"/],
    ['pg_ctl start', /"pg_ctl" is a program/, /aurora start, stop/],
  ];
  for (const [line, says, hint] of unknown)
    it(`refuses "aurora ${line}" with a hint`, async () => {
      const { status, stderr } = await aurora(line.split(' '));
      assert.equal(status, 1);
      const [error, advice, ...rest] = stderr.split('\n');
      assert.match(error!, says);
      assert.match(advice!, hint);
      assert.deepEqual(rest, ['']);
    });

  it('escapes control characters of the input that it quotes', async () => {
    const { stderr } = await aurora(['\x1b[2Jx\u009b31m']);
    assert.match(stderr, /unknown command "\\x1B\[2Jx\\u009B31m"/);
  });

  it('uses colours on a terminal, unless NO_COLOR is set', async function () {
    if (!hasTerminal()) this.skip();
    for (const [value, isColoured] of [
      ['', true],
      ['1', false],
    ] as const) {
      const line = `env -u CI -u FORCE_COLOR NO_COLOR=${value} TERM=xterm-256color ${process.execPath} ${PROGRAM} start --help`;
      const { screen } = await playTerminal(line, { rows: 24, columns: 80 }, () => null);
      assert.match(screen, /USAGE/);
      assert.equal(screen.includes('\x1b['), isColoured);
    }
  });

  it('reports a full disk in one line, and is silent about a closed pipe', () => {
    const run = (redirected: string): { status: number | null; stderr: string } =>
      spawnSync('bash', ['-c', `"$0" "$1" --help ${redirected}`, process.execPath, PROGRAM], {
        encoding: 'utf8',
      });
    const { status, stderr } = run('> /dev/full');
    assert.deepEqual(
      [status, stderr],
      [1, 'aurora: error: could not write to standard output: No space left on device\n'],
    );
    assert.equal(run('| true').stderr, '');
  });
});
