/** How init SQL is read: its file, its statements and its backslash commands. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { initSqlIn } from '../../src/cli/flags/input-files.js';
import { stepsOf } from '../../src/cluster/branches/init-sql/statements.js';
import { assertInitSql, INIT_SQL_BYTES_MAX } from '../../src/cluster/branches/init-sql/stored-script.js';

describe('init SQL', () => {
  it('is split into statements and changes of database', () => {
    const script = `-- mask\nupdate t set a = ';'; do $$ begin\n\\c no\nend $$;\n\\c shop\n\\connect "a ""b"""\nselect :x\n`;
    assert.deepEqual(
      [...stepsOf(script)],
      [
        { line: 2, sql: `update t set a = ';';` },
        { line: 4, sql: 'do $$ begin\n\\c no\nend $$;' },
        { line: 5, database: 'shop' },
        { line: 6, database: 'a "b"' },
        { line: 7, sql: 'select :x' },
      ],
    );
  });

  it('may have comments before a change of database, commands for output, and data for COPY', () => {
    const lines = [
      '\ufeff\\set ON_ERROR_STOP on',
      '/* a /* nested */ comment */ -- and more',
      '\\connect Shop;',
      `\\timing \\echo 'it\\'s \\! here' \\\\ select 1`,
      '\\set VERBOSITY terse',
      '; copy t from stdin; select 2;',
      `\\N\t'`,
      '\\.',
      'select 3;',
    ];
    for (const end of ['\n', '\r\n'])
      assert.deepEqual(
        [...stepsOf(lines.join(end))].map((step) =>
          'sql' in step ? [step.sql.replace(/\s+;/, ';'), ...(step.data ?? [])] : step.database,
        ),
        ['Shop', ['select 1;'], ['copy t from stdin;', `\\N\t'${end}`], ['select 2;'], ['select 3;']],
      );
  });

  it('is refused as a whole for any other backslash command', async () => {
    for (const line of [
      '\\! date',
      '\\i more.sql',
      '\\c shop me elsewhere',
      '\\c host=elsewhere',
      '\\c postgresql://elsewhere',
      '\\c :name',
      '/* a */ truncate t \\c shop',
      'select \\g',
      '\\echo `date`',
      '\\echo a \\! date',
      `\\echo 'open`,
      '\\echo a\rtruncate t;',
      '\\set ON_ERROR_STOP off',
      '\\unset ON_ERROR_STOP',
      '\\set AUTOCOMMIT off',
      '\\set salt 1',
      '\\encoding LATIN1',
    ])
      await assert.rejects(
        assertInitSql(`select;\n${line}`),
        { code: 'USAGE_INIT_SQL', message: /line 2/ },
        line,
      );
  });

  it('is refused with the reason if its file is too large or in another encoding', async () => {
    const directory = mkdtempSync(path.join(os.tmpdir(), 'init-sql-'));
    const read = (content: Buffer): Promise<string | undefined> => {
      writeFileSync(path.join(directory, 'file'), content);
      return initSqlIn(path.join(directory, 'file'));
    };
    try {
      assert.equal((await read(Buffer.alloc(INIT_SQL_BYTES_MAX, 'é')))!.length, INIT_SQL_BYTES_MAX / 2);
      await assert.rejects(read(Buffer.alloc(INIT_SQL_BYTES_MAX + 2, 'é')), /larger than 4 MiB/);
      await assert.rejects(read(Buffer.from(`select;\nselect 'é'`, 'latin1')), /not UTF-8 text: line 2/);
      for (const mark of ['', '\ufeff'])
        assert.equal(await read(Buffer.from(`${mark}select 'é'`, 'utf16le')), `select 'é'`);
      await assert.rejects(read(Buffer.from('s\0\0\0')), /not UTF-8 text: it has zero bytes/);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
