#!/usr/bin/env node
/**
 * `npm run quickstart`: from a fresh clone to a running cluster with some
 * data in it, saying each step. Only Node's built-ins: the dependencies are
 * what it installs. Safe to repeat: what is there already is kept and used.
 *
 *   node bin/quickstart.js [--yes] [DIR]     DIR: directory of the cluster (default: ./aurora-data)
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { SetUp, withoutYes } from './set-up.js';

const PACKAGE = path.dirname(path.dirname(fileURLToPath(import.meta.url)));
const DATABASE = 'mydb';
const PORT = 5432;

const { yes, args: given } = withoutYes(process.argv.slice(2));
const setUp = new SetUp('quickstart', { yes });
const fail = (text, hint) => setUp.fail(text, hint);
const dir = path.resolve(given[0] ?? 'aurora-data');
const shown = path.relative(process.cwd(), dir).startsWith('..')
  ? dir
  : `./${path.relative(process.cwd(), dir)}`;

/** As one word of a shell's command line. */
function word(text) {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

function step(text) {
  console.log(`\n==> ${text}`);
}

/** Runs an `aurora` command on the cluster; `quiet` keeps its output for the caller. */
function aurora(args, { quiet = false, mayFail = false } = {}) {
  if (!quiet) console.log(`$ aurora ${args.map(word).join(' ')}`);
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    [path.join(PACKAGE, 'bin/run.js'), ...args],
    {
      encoding: 'utf8',
      stdio: ['ignore', quiet ? 'pipe' : 'inherit', quiet ? 'pipe' : 'inherit'],
      // The cluster is ours: settings for another server in the environment must not lead elsewhere.
      env: {
        ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^PG(?!_)/.test(name))),
        AURORA_HOME: dir,
      },
    },
  );
  if (status !== 0 && !mayFail) {
    if (quiet) process.stderr.write(stderr);
    fail(`aurora ${args[0]} failed`);
  }
  return { status, stdout };
}

function portIsFree(port) {
  return new Promise((resolve) => {
    const server = net.createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}

async function choosePort() {
  if (await portIsFree(PORT)) return PORT;
  for (let port = PORT + 1; port < PORT + 100; port++) if (await portIsFree(port)) return port;
  return fail(`no free port between ${PORT} and ${PORT + 99}`);
}

// A cluster may know a PostgreSQL of its own (--pg-bindir).
await setUp.prepare({ needsPostgres: !existsSync(path.join(dir, 'cluster.db')) });
step('Building (npm run build)');
if (spawnSync('npm', ['run', '--silent', 'build'], { cwd: PACKAGE, stdio: 'inherit' }).status !== 0)
  fail('the build failed', 'The command was: npm run build');

if (existsSync(path.join(dir, 'cluster.db'))) {
  step(`Using the cluster in ${shown}`);
  if (aurora(['status'], { quiet: true, mayFail: true }).status === 3) {
    const { computes } = JSON.parse(aurora(['status', '--json'], { quiet: true, mayFail: true }).stdout);
    const args = (await portIsFree(computes[0].port)) ? [] : ['-p', String(await choosePort())];
    aurora(['start', '-D', shown, ...args]);
  }
} else {
  const port = await choosePort();
  step(`Creating a cluster in ${shown}: 3 storage nodes, 1 primary compute, port ${port}`);
  aurora(['initdb', '-D', shown, '-p', String(port)]);
  step('Starting it');
  aurora(['start', '-D', shown]);
}

const { computes, superuser, socketDir } = JSON.parse(aurora(['status', '--json'], { quiet: true }).stdout);
const listed = aurora(
  ['psql', '-Atc', `select 1 from pg_database where datname = '${DATABASE}'`, 'postgres'],
  { quiet: true },
);
if (listed.stdout.trim() !== '1') {
  step(`Creating the database ${DATABASE}`);
  aurora(['createdb', DATABASE]);
}

step('Running examples/quickstart.sql');
const from = JSON.parse(aurora(['status', '--json'], { quiet: true }).stdout).volume.commitLsn;
aurora(['psql', '-v', 'ON_ERROR_STOP=1', '-f', path.join(PACKAGE, 'examples/quickstart.sql'), DATABASE]);

step("The transfer's records in the write-ahead log: all that it sent over the network");
console.log(
  transfer(aurora(['inspect', 'wal', '-s', from], { quiet: true }).stdout.trimEnd().split('\n')).join('\n'),
);

step('Its state');
aurora(['status', '-D', shown]);

const dsn = `postgresql://${encodeURIComponent(superuser)}@/${DATABASE}?host=${encodeURIComponent(socketDir)}&port=${computes[0].port}`;
console.log(`
The cluster is running. To use it from this shell, in any directory:

    export PATH=${word(path.join(PACKAGE, 'bin'))}:"$PATH" AURORA_HOME=${word(dir)}

Connect:  aurora psql ${DATABASE}
          ${dsn}
Learn:    docs/start/TUTORIAL.md takes 15 minutes
Stop:     aurora stop             ("aurora start" starts it again)
Remove:   aurora stop && rm -r ${word(dir)}
`);

/** From the first UPDATE of a user's table (its file number is 16384 or more) to the commit that follows. */
function transfer(lines) {
  const first = lines.findIndex((line) => {
    const rel = /desc: (?:HOT_)?UPDATE .* rel \d+\/\d+\/(\d+) /.exec(line);
    return rel !== null && Number(rel[1]) >= 16384;
  });
  const commit = lines.findIndex((line, i) => i > first && line.includes('desc: COMMIT'));
  return first < 0 || commit < 0 ? lines.slice(-5) : lines.slice(first, commit + 1);
}
