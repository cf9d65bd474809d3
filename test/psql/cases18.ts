/** Cases for the features that psql gained or changed after version 15. */
import { c, opts, script, type Case } from './cases.js';
import { COMMANDS_18 } from './describe-cases.js';

const pipelines: Case[] = [
  script(
    'a pipeline and its counts',
    `\\startpipeline
select $1 as a \\bind one \\sendpipeline
select 'two' as b;
\\echo :PIPELINE_COMMAND_COUNT :PIPELINE_SYNC_COUNT :PIPELINE_RESULT_COUNT
\\syncpipeline
\\echo :PIPELINE_COMMAND_COUNT :PIPELINE_SYNC_COUNT :PIPELINE_RESULT_COUNT
select 'three' as c; select 4 as d
;
\\flushrequest
\\getresults 2
\\echo :PIPELINE_COMMAND_COUNT :PIPELINE_SYNC_COUNT :PIPELINE_RESULT_COUNT
\\getresults
\\echo :PIPELINE_COMMAND_COUNT :PIPELINE_SYNC_COUNT :PIPELINE_RESULT_COUNT
create temp table p (a int);
insert into p values (1), (2) returning a;
\\endpipeline
select count(*) from p;
\\echo :PIPELINE_COMMAND_COUNT :PIPELINE_SYNC_COUNT :PIPELINE_RESULT_COUNT
`,
  ),
  script(
    'errors in a pipeline',
    `\\startpipeline
select 1;
select 1/0;
select 3;
\\syncpipeline
select 4;
\\endpipeline
\\echo :ERROR :SQLSTATE :LAST_ERROR_SQLSTATE
\\startpipeline
select 1/0;
select 2;
\\syncpipeline
\\getresults 1
\\echo :ERROR :SQLSTATE
\\getresults 1
\\echo :ERROR :SQLSTATE
\\getresults
select 5;
\\flushrequest
\\flushrequest
\\getresults
select nothing;
\\endpipeline
\\echo :ERROR :SQLSTATE
select 6;
`,
  ),
  script(
    'notices and transactions in a pipeline',
    `begin;
\\startpipeline
do $$ begin raise notice 'one'; end $$;
select 1 as a;
do $$ begin raise warning 'two'; end $$;
rollback;
select txid_current_if_assigned();
\\endpipeline
\\set AUTOCOMMIT off
\\startpipeline
select 2;
select 3;
\\endpipeline
commit;
`,
  ),
  script(
    'what a pipeline does not take',
    `\\startpipeline
select 1 \\watch
select 1 \\g
select 1 \\gx
select 1 \\gset
select 1 \\gexec
select 1 \\gdesc
\\sendpipeline
\\dn
\\r
select 2 \\crosstabview
select 3;
\\endpipeline
\\sendpipeline
\\getresults
\\getresults -1
\\flush
\\flushrequest
\\syncpipeline
select 4;
\\endpipeline
select 5;
`,
  ),
  script('COPY in a pipeline', `\\startpipeline\ncopy (select 1) to stdout;\n\\endpipeline\nselect 2;\n`),
  script(
    'rows in portions from a pipeline',
    `\\set FETCH_COUNT 2\n\\startpipeline\nselect generate_series(1, 5) as n;\nselect 'b' as b;\n\\endpipeline\n\\startpipeline\n\\endpipeline\n`,
  ),
  script('a pipeline that is never ended', `\\startpipeline\ncreate table never (a int);\n`),
  c('a pipeline by -c', '\\startpipeline', 'select 1', '\\endpipeline', 'select 2'),
  script(
    'ON_ERROR_STOP in a pipeline',
    `\\startpipeline\nselect 1/0;\nselect 2;\n\\endpipeline\n\\echo on\n`,
    '-v',
    'ON_ERROR_STOP=1',
  ),
];

const prepared: Case[] = [
  script(
    'prepared statements by name',
    `select $1::int + $2 as sum \\parse add
\\bind_named add 1 2 \\g
\\bind_named add 3 4 \\gx
\\bind_named add 5 6 \\gset
\\echo :sum
\\bind_named add 1 \\g
\\close_prepared add
\\bind_named add 1 2 \\g
select 'unnamed ' || $1 as u \\parse ''
\\bind_named '' x \\g
\\parse
\\bind_named
\\close_prepared
\\close_prepared nosuch
select $1 as x \\bind 9 \\watch c=2 i=0.01
select 1;
select 2;
`,
  ),
  script(
    'COPY with the extended protocol',
    `create temp table t (a int primary key deferrable initially deferred);
copy t from stdin \\bind \\g
1
2
\\.
copy t from stdin \\bind \\g
x
\\.
copy t to stdout \\bind \\g
insert into t values ($1) \\bind 1 \\g
select 3;
`,
  ),
];

const TABLES = `select U&'caf\\00e9' as "café", 'b' as b;
\\pset format html
select U&'caf\\00e9<' as a;
\\pset format csv
select U&'caf\\00e9,' as a;
\\echo é :ENCODING
\\set x é
select length(:'x'), U&'\\fffd' as damaged;
`;
const JAPANESE = `select U&'\\8868\\793a' as "x", 'a' as b;\n\\pset border 2\nselect U&'\\8868\\793a' as "x", 'a' as b;\n`;

const encodings: Case[] = [
  script(
    'set client_encoding',
    `set client_encoding = 'LATIN1';\n${TABLES}reset client_encoding;\n\\echo :ENCODING\n`,
  ),
  script(
    'the copy of a column',
    `set client_encoding = 'LATIN1';\n\\copy (select U&'caf\\00e9') to stdout\ncopy (select U&'caf\\00e9') to stdout;\n`,
  ),
  script(
    '\\encoding',
    `\\encoding\n\\encoding latin1\n\\encoding\n${TABLES}\\encoding nosuch\n\\encoding\n\\encoding utf-8\n\\echo :ENCODING\n`,
  ),
  { ...script('PGCLIENTENCODING', TABLES), env: { PGCLIENTENCODING: 'LATIN1' } },
  { ...script('an invalid PGCLIENTENCODING', TABLES), env: { PGCLIENTENCODING: 'nosuch' } },
  ...['SJIS', 'EUC_JP', 'GB18030'].map((name) => ({
    ...script(`PGCLIENTENCODING of several bytes a character: ${name}`, JAPANESE),
    env: { PGCLIENTENCODING: name },
  })),
  {
    ...script(
      'a shell command with bytes that are no UTF-8',
      "select U&'\\00e9%' as e \\gset\n\\set x `printf %s :'e' | od -An -tx1`\n\\echo :x\n",
    ),
    env: { PGCLIENTENCODING: 'LATIN1' },
  },
  script(
    'a database without an encoding',
    `create database ascii encoding 'SQL_ASCII' template template0 locale 'C';
\\c ascii
\\echo :ENCODING
select E'caf\\351' as a, E'caf\\303\\251' as b;
create table t as select E'caf\\351' as a;
select count(*) from t where a = E'caf\\351';
\\gset
select a from t \\gset
select :'a' = a as same from t;
\\c postgres
drop database ascii;
`,
  ),
];

const others: Case[] = [
  { ...script('an editor that fails', `select 1\n\\e\n;\nselect 2;\n`), env: { EDITOR: 'false' } },
  script(
    'a replication connection',
    'IDENTIFY_SYSTEM \\gset\n\\echo :timeline :dbname\nselect 1;\n',
    '-d',
    'dbname=postgres replication=database',
  ),
  script(
    'a connection that the server refuses with a hint',
    '',
    '-d',
    'dbname=postgres replication=nonsense',
  ),
  script('a replication stream', 'START_REPLICATION 0/0;\n', '-d', 'dbname=postgres replication=database'),
  script(
    '\\watch with numbers that are too large',
    'select 1 \\watch 10e400\nselect 1 \\watch c=99999999999\nselect 1 \\watch m=99999999999\n',
  ),
  script(
    'FETCH_COUNT without all results',
    `\\set FETCH_COUNT 2\n\\set SHOW_ALL_RESULTS off\nselect generate_series(1, 3) \\; select generate_series(4, 7);\n`,
  ),
];

const SEATS = 'create temp table seat (id int unique deferrable initially deferred);\n\\startpipeline\n';
const TWICE = 'insert into seat values (1), (1);\n';
const COUNTS = '\\echo :ERROR :PIPELINE_COMMAND_COUNT :PIPELINE_SYNC_COUNT :PIPELINE_RESULT_COUNT\n';
/** Far more than a pipe holds. */
const MUCH = 'select generate_series(1, 200000)';
const COPY_SKIPPED = "\nselect 'data';\n\\.\nselect 1/0;\n";

/** What minor releases have fixed, and its relatives. */
const fixes: Case[] = [
  script(
    'the key of \\unrestrict is not expanded',
    "\\set k key\n\\restrict :k\n\\unrestrict `echo key`\n\\unrestrict :k\n\\unrestrict 'key'\n\\unrestrict key ;\r\n\\echo free\n" +
      '\\if false\n\\unrestrict x \\else\n\\echo taken\n\\endif\n',
  ),
  ...[
    '',
    '\\syncpipeline\n',
    '\\syncpipeline\nselect 2;\n',
    `\\syncpipeline\n\\getresults\n${COUNTS}`,
  ].flatMap((between) =>
    ['0', '1'].map((stops) =>
      script(
        `an error at a pipeline's sync, ON_ERROR_STOP=${stops}: ${JSON.stringify(between)}`,
        `${SEATS}${TWICE}${between}\\endpipeline\n${COUNTS}select count(*) from seat;\n`,
        `-vON_ERROR_STOP=${stops}`,
      ),
    ),
  ),
  opts('-o to a command that does not read', ['-o', '|true'], MUCH, 'select 1'),
  opts('-o to a full disk', ['-o', '/dev/full'], 'select 1'),
  ...[
    `${MUCH} \\g |true`,
    `copy (${MUCH}) to stdout \\g |true`,
    `\\o |true\ncopy (${MUCH}) to stdout;`,
    `\\copy (${MUCH}) to program 'true'`,
    'select 1 \\g /dev/full',
    'select 1 \\w /dev/full',
  ].map((line) =>
    script(`lost output stops a script: ${line}`, `${line}\n\\echo after\n`, '-vON_ERROR_STOP=1'),
  ),
  script(
    'a branch not taken leaves no trace in the scanner',
    '\\if false\ncreate function f() begin\n\\endif\nselect 1;\nselect 2;\n\\if false\ncopy t from stdin;\n\\endif\nselect 3;\nselect 4;\n',
    '-e',
  ),
  script('data of a \\copy with an open parenthesis', `\\copy pg_class from stdin (csv${COPY_SKIPPED}`),
  script(
    'data of a COPY that is only parsed',
    `create temp table t (a int);\ncopy t from stdin \\parse s${COPY_SKIPPED}`,
  ),
  script(
    'a COPY that was not asked for',
    'create temp table t (a text);\ncopy t from stdin \\parse s\n\\.\nselect 1 \\bind_named s \\g\nselect 2;\n',
  ),
  script(
    'a long line of COPY data that ends like the mark',
    `create temp table t (a text);\ncopy t from stdin csv;\n${'x'.repeat(200_000)}\\.\n\\.\nselect length(a), 1/0 from t;\nselect length(a) from t;\n`,
    '-f-',
  ),
  script(
    'a statement of many lines',
    `select count(*) from (values (0)\n${`, (1) /* ${'x'.repeat(60)} */\n`.repeat(60_000)}) v;\n`,
  ),
  script(
    '\\l+ for a role that may read all statistics',
    'begin;\ncreate role watcher in role pg_read_all_stats;\nrevoke connect on database template1 from public;\nset role watcher;\n\\l+ template1\nrollback;\n',
  ),
  script(
    '\\lo_export with bytea_output = escape',
    "set bytea_output = escape;\nselect lo_from_bytea(77, 'some text\\012');\n\\lo_export 77 object.txt\n\\! cat object.txt\n\\lo_unlink 77\n",
  ),
  c(
    'WATCH_INTERVAL out of range',
    ...["''", '1e500', '1e-500', '2e6', '0e5'].map((text) => `\\set WATCH_INTERVAL ${text}`),
  ),
  {
    ...opts(
      'the separator of CSV within a character',
      ['--csv', '-Pcsv_fieldsep=|'],
      "select U&'\\30DD' as a, U&'\\30DE' as b",
    ),
    env: { PGCLIENTENCODING: 'SJIS' },
  },
];

export const CATALOG_CASES: Case[] = [
  ...COMMANDS_18.map((command) => c(command, command)),
  c(
    '\\dA*x+',
    '\\dAcx+ btree uuid',
    '\\dAfx+ btree uuid',
    '\\dAox+ btree uuid_ops',
    '\\dApx+ btree uuid_ops',
  ),
  c('\\dC of elsewhere', '\\dC other.pg_catalog.int8', '\\dC a.b.c.d'),
  c('an index of a partition', '\\d app.events_2024_what_idx', '\\d+ app.events_2024_what_idx'),
  c('text search', '\\dF+ simple', '\\dF+ nosuch', '\\dFp+', '\\dFp+ nosuch', '\\dFx+ simple'),
  c('publications', '\\dRp+', '\\dRp+ nosuch', '\\dRpx+ p*'),
  c(
    'letters without a meaning',
    '\\dnq',
    '\\dcq *koi8*',
    '\\dAq',
    '\\dPq',
    '\\dFq',
    '\\deq',
    '\\drq',
    '\\dq',
  ),
];

export const CASES_18: Case[] = [
  ...pipelines,
  ...prepared,
  ...encodings,
  ...others,
  ...fixes,
  ...CATALOG_CASES,
];
