/**
 * Server options as pg_ctl accepts them; settings that the cluster depends on are refused however they are
 * written.
 */
import assert from 'node:assert/strict';
import { parseServerOptions } from '../../src/cli/flags/server-options.js';
import { FIXED_SETTINGS } from '../../src/compute/postgres/refused-settings.js';
import { postgresSettings } from '../../src/compute/postgres/settings.js';
import { computeDirs } from '../../src/compute/dirs.js';
import type { ComputeConfig } from '../../src/compute/config.js';
import { isDbError } from '../../src/base/errors.js';

const settings = (text: string | undefined): Record<string, string> => parseServerOptions(text).settings;
const refused = (text: string): void =>
  assert.throws(
    () => parseServerOptions(text),
    (err) => isDbError(err, 'USAGE_BAD_OPTION') && err.reaction === 'usage',
    text,
  );

describe('the parser of server options', () => {
  it('accepts -c name=value, -cname=value and --name=value', () => {
    assert.deepEqual(settings('-c work_mem=64MB -cio_workers=3 --wal-buffers=1MB'), {
      work_mem: '64MB',
      io_workers: '3',
      wal_buffers: '1MB',
    });
    assert.deepEqual(settings(undefined), {});
    assert.deepEqual(settings('  '), {});
  });

  it('keeps blanks and "=" within quotes, and empty values', () => {
    assert.deepEqual(settings(`-c "log_line_prefix=%m [%p] " -c search_path='"$user", public'`), {
      log_line_prefix: '%m [%p] ',
      search_path: '"$user", public',
    });
    assert.deepEqual(settings('-c shared_preload_libraries='), { shared_preload_libraries: '' });
    assert.deepEqual(settings('-c my.option=a=b'), { 'my.option': 'a=b' });
  });

  it('refuses words that are not settings', () => {
    for (const text of ['work_mem=1', '-c', '-c work_mem', '-c =1', '--', '--=x', '-D /x', '-c a=1 stray'])
      refused(text);
  });

  it("accepts the postmaster's single-letter options, separate or combined", () => {
    assert.deepEqual(settings('-N 50 -B128MB -S 8192 -sEd 2'), {
      max_connections: '50',
      shared_buffers: '128MB',
      work_mem: '8192',
      log_statement_stats: 'on',
      log_statement: 'all',
      log_min_messages: 'debug2',
      log_connections: 'on',
      log_disconnections: 'on',
    });
    assert.deepEqual(settings('-fs -f mergejoin -tpl -t executor'), {
      enable_seqscan: 'off',
      enable_mergejoin: 'off',
      log_planner_stats: 'on',
      log_executor_stats: 'on',
    });
    assert.deepEqual(settings('-F -h localhost'), {}, 'it is so already');
    for (const text of ['-h 0.0.0.0', '-i', '-k /tmp', '-D /x', '-C port', '-B', '-f x', '-t p', '-x'])
      refused(text);
  });

  it('keeps the port apart from the settings, however it is written', () => {
    for (const text of ['-p 5433', '-p5433', '-c port=5433', '--port=5433'])
      assert.deepEqual(parseServerOptions(text), { settings: {}, port: 5433 });
    for (const text of ['-p 0', '-p x', '-p 65536', '-p']) refused(text);
  });

  it('refuses every fixed setting in any spelling', () => {
    for (const name of FIXED_SETTINGS) {
      refused(`-c ${name}=x`);
      refused(`--${name.replaceAll('_', '-')}=x`);
      refused(`-c ${name.toUpperCase()}=x`);
    }
  });

  const config = { settings: {}, host: '127.0.0.1', port: 5432, socketDir: '/s' } as unknown as ComputeConfig;

  const dirs = {
    ...computeDirs('/d', '/s', 'primary'),
    data: '/d/data',
    maps: '/d/maps',
    walGate: '/d/gate',
  };

  it("refuses the same settings in a compute's configuration", () => {
    for (const name of ['io_method', 'io-method', 'IO_METHOD'])
      assert.throws(
        () => postgresSettings({ ...config, settings: { [name]: 'io_uring' } }, dirs),
        (err) => isDbError(err, 'USAGE_CONFIG'),
      );
  });

  it('accepts no setting that the daemon would override', () => {
    for (const name of Object.keys(postgresSettings(config, dirs)))
      if (name !== 'port') refused(`-c ${name}=x`);
  });
});
