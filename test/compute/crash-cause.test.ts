import { strict as assert } from 'node:assert';
import { crashCause } from '../../src/postgres/crash-cause.js';

const logOf = (...lines: string[]): string =>
  lines.map((line) => (line.startsWith('\t') ? line : `2026-01-01 00:00:00.000 UTC [7] ${line}`)).join('\n');

describe('the cause of a crash', () => {
  it('names the signal, and has no statement, row or earlier error', () => {
    const killed = 'client backend (PID 8) was terminated by signal 9: Killed';
    const log = logOf(
      'FATAL:  the database system is starting up',
      'ERROR:  invalid input syntax for type integer: "secret"',
      "STATEMENT:  select 'PANIC:  secret',",
      "\t'PANIC:  secret'",
      `LOG:  ${killed}`,
      "DETAIL:  Failed process was running: alter role alice password 'secret'",
      'LOG:  terminating any other active server processes',
    );
    assert.equal(crashCause(log), `LOG: ${killed}`);
  });

  it('begins with a PANIC, or with the error of a process that has exited', () => {
    const aborted = 'checkpointer process (PID 8) was terminated by signal 6: Aborted';
    assert.equal(
      crashCause(logOf('PANIC:  could not write to file', `LOG:  ${aborted}`)),
      `PANIC: could not write to file; LOG: ${aborted}`,
    );
    const exited = 'startup process (PID 8) exited with exit code 1';
    assert.equal(
      crashCause(logOf('FATAL:  recovery aborted', `LOG:  ${exited}`, 'FATAL:  terminating connection')),
      `FATAL: recovery aborted; LOG: ${exited}`,
    );
  });

  it('is empty if the log has none', () => {
    assert.equal(crashCause(logOf('FATAL:  password authentication failed for user "alice"')), '');
  });
});
