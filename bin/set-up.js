/**
 * The step that the quick start and the tests share: it finds what this machine lacks, shows the command that
 * installs it, and runs that if it may. Only Node's built-ins: the dependencies are among what it installs.
 */
import { spawnSync } from 'node:child_process';
import os from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline/promises';
import {
  compilerProblem,
  installAdvice,
  installCommand,
  installedPostgres,
  lacksPostgres,
  onPath,
} from '../src/postgres/machine.js';
import { platformProblem } from '../src/postgres/platform.js';
import { dependenciesComplete, INSTALL } from './dependencies.js';

const ROOT = path.dirname(import.meta.dirname);

export class SetUp {
  /** `name` begins each error. With `yes`, it installs without asking. */
  constructor(name, { yes }) {
    this.name = name;
    this.yes = yes;
  }

  fail(text, hint) {
    console.error(`\n${this.name}: error: ${text}`);
    if (hint) console.error(`${this.name}: hint: ${hint}`);
    process.exit(1);
  }

  /** Afterwards the system's programs and npm's packages are there. */
  async prepare({ needsPostgres = true } = {}) {
    const unsupported = platformProblem();
    if (unsupported) this.fail(unsupported.reason, unsupported.advice);
    const named = process.env.AURORA_PG_BINDIR;
    if (needsPostgres && named !== undefined && installedPostgres() === null)
      this.fail(`there is no PostgreSQL 18 or 19 in ${named}`, 'Correct or unset AURORA_PG_BINDIR.');
    const problems = () => ({
      postgres: needsPostgres && lacksPostgres() && 'there is no PostgreSQL 18 on this machine',
      compiler: compilerProblem(),
    });
    const found = problems();
    if (found.postgres || found.compiler) {
      await this.#install(found);
      const left = Object.values(problems()).filter(Boolean);
      if (left.length > 0) this.fail(`after that command, ${left.join('; ')}`, 'See docs/start/INSTALL.md.');
    }
    if (dependenciesComplete()) return;
    console.log('\n==> Installing dependencies (npm ci)');
    if (spawnSync('npm', INSTALL, { cwd: ROOT, stdio: 'inherit' }).status !== 0)
      this.fail('npm ci failed', `The command was: npm ${INSTALL.join(' ')}`);
  }

  /** For the benchmarks that run it. */
  async prepareSysbench() {
    if (onPath('sysbench') !== null) return;
    const sysbench = 'there is no sysbench on this machine';
    if (installCommand({ sysbench: true }) !== null) await this.#install({ sysbench });
    if (onPath('sysbench') === null) this.fail(sysbench, 'Install it, with its driver for PostgreSQL.');
  }

  /** Each value of `problems` says what is missing, or is false. */
  async #install(problems) {
    const text = Object.values(problems).filter(Boolean).join('; ');
    const missing = Object.fromEntries(Object.entries(problems).map(([name, why]) => [name, Boolean(why)]));
    const command = installCommand(missing);
    const isAttended = process.stdin.isTTY === true;
    const needsNoAnswer = this.yes || (!isAttended && process.getuid() === 0);
    if (command === null || !(needsNoAnswer || isAttended)) this.fail(text, installAdvice(missing));
    console.log(`\n==> Something is missing: ${text}. This command installs it:\n\n    ${command}\n`);
    if (!needsNoAnswer && !(await confirmed('Run it now? [y/N] ')))
      this.fail('nothing was installed', 'Run that command yourself, then try again.');
    const env = { DEBIAN_FRONTEND: 'noninteractive', ...process.env };
    if (spawnSync('/bin/sh', ['-c', command], { stdio: 'inherit', env }).status !== 0)
      this.fail(`that command failed, and ${text}`, installAdvice(missing));
    // The command may have put micromamba there.
    process.env.PATH += `${path.delimiter}${path.join(os.homedir(), '.local/bin')}`;
  }
}

async function confirmed(question) {
  const terminal = createInterface({ input: process.stdin, output: process.stdout });
  // The end of the input, and ^C, mean no.
  const answer = await new Promise((resolve) => {
    terminal.once('close', () => resolve(''));
    terminal.question(question).then(resolve, () => resolve(''));
  });
  terminal.close();
  return /^y(es)?$/i.test(answer.trim());
}

/** Takes --yes out of a script's arguments. npm keeps it for itself unless it follows "--", and then sets a variable. */
export function withoutYes(args) {
  const rest = args.filter((arg) => arg !== '--yes');
  return { yes: rest.length < args.length || process.env.npm_config_yes === 'true', args: rest };
}
