#!/usr/bin/env node
/**
 * npm run test:long -- coverage [FILE... | --tier=NAME]: runs the first tier, these test files or that selection, and
 * writes c8's report of src/ to long-tier/coverage/. Only a failed test fails it: there is no threshold. It needs a
 * build, which jobs.js makes.
 */
import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { mergeProcessCovs } from '@bcoe/v8-coverage';
import { Report } from 'c8';
import { withoutYes } from './set-up.js';

process.chdir(path.dirname(import.meta.dirname));
const ROOT = `${pathToFileURL('.').href.replace(/\/$/, '')}/`;
const REPORT = 'long-tier/coverage';
const CORE = ['src/engine', 'src/storage', 'src/compute', 'src/net'];

function runTests(files, counts) {
  const run = (command, args, env) =>
    spawnSync(command, args, { stdio: 'inherit', env: { ...process.env, ...env } }).status ?? 1;
  const isTier = files[0]?.startsWith('--tier=') ?? true;
  const selection = isTier ? files : ['--node-option=import=./bin/compiled-tests.js', ...files];
  return (
    run('npm', ['run', '--silent', 'typecheck']) ||
    run(process.execPath, ['bin/test.js', ...selection], {
      OA_TEST_BUILT: '1',
      NODE_V8_COVERAGE: counts,
      NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --require ${JSON.stringify(path.resolve('bin/coverage-hook.js'))}`,
    })
  );
}

/**
 * Yields the counts of each file under the names of dist/src. Tests run the same text under the names of the sources
 * (compiled-tests.js), unless they start a program with tsx, whose text has other offsets.
 */
function* readCounts(directory) {
  const withTsx = new Set();
  // coverage-PID-TIME-THREAD.json
  for (const name of readdirSync(directory).sort()) {
    const pid = name.split('-')[1];
    let scripts;
    try {
      scripts = JSON.parse(readFileSync(path.join(directory, name), 'utf8')).result;
    } catch (err) {
      if (err instanceof SyntaxError) continue; // its process was killed while it wrote
      throw err;
    }
    if (scripts.some(({ url }) => url.includes('/node_modules/tsx/'))) withTsx.add(pid);
    const compiled = (url) =>
      withTsx.has(pid) ? url : url.replace(`${ROOT}src/`, `${ROOT}dist/src/`).replace(/\.tsx?$/, '.js');
    yield {
      result: scripts
        .map((script) => ({ ...script, url: compiled(script.url) }))
        .filter(({ url }) => url.startsWith(`${ROOT}dist/src/`)),
    };
  }
}

/** Merges in batches, because c8 either holds all of these thousands of files in memory, or merges them one by one. */
function merge(directory) {
  let batch = [];
  for (const counts of readCounts(directory)) if (batch.push(counts) > 200) batch = [mergeProcessCovs(batch)];
  return mergeProcessCovs(batch);
}

async function report(merged) {
  const tempDirectory = path.join(REPORT, 'v8');
  rmSync(REPORT, { recursive: true, force: true });
  mkdirSync(tempDirectory, { recursive: true });
  writeFileSync(path.join(tempDirectory, 'merged.json'), JSON.stringify(merged));
  // A file with nothing but types is never loaded.
  const hasCode = (file) =>
    !/^(\/\*[^]*?\*\/|\/\/.*|\s)*export \{\};\s*\/\/#.*\s*$/.test(readFileSync(file, 'utf8'));
  await Report({
    tempDirectory,
    reportsDirectory: REPORT,
    reporter: ['html', 'json', 'json-summary', 'text-summary'],
    all: true,
    src: ['dist/src'],
    include: ['dist/src/**/*.js'],
    exclude: globSync('dist/src/**/*.js').filter((file) => !hasCode(file)),
    omitRelative: true,
  }).run();
}

/** Prints the figures of the core, and lists each function that never ran. */
function summarize() {
  const read = (name) =>
    Object.entries(JSON.parse(readFileSync(path.join(REPORT, name), 'utf8'))).map(([file, value]) => [
      path.relative('.', file),
      value,
    ]);
  const summary = read('coverage-summary.json');
  for (const directories of [...CORE.map((one) => [one]), CORE]) {
    const own = summary.filter(([file]) => directories.some((one) => file.startsWith(`${one}/`)));
    const figures = ['lines', 'functions', 'branches'].map((kind) => {
      const sum = (field) => own.reduce((total, [, figures]) => total + figures[kind][field], 0);
      return `${((100 * sum('covered')) / sum('total')).toFixed(1)}% of ${sum('total')} ${kind}`;
    });
    console.log(`${(directories === CORE ? 'the core' : directories[0]).padEnd(13)}${figures.join(', ')}`);
  }
  const unreached = read('coverage-final.json').flatMap(([file, { fnMap, f }]) =>
    Object.entries(fnMap)
      .filter(([id]) => f[id] === 0)
      .map(([, { line, name }]) => `${file}:${line} ${name}\n`),
  );
  writeFileSync(path.join(REPORT, 'unreached.txt'), unreached.join(''));
  console.log(`The report is in ${REPORT}: see index.html and unreached.txt.`);
}

const counts = mkdtempSync(path.join(tmpdir(), 'oa-coverage-'));
// Some tests run commands as an ordinary user.
chmodSync(counts, 0o1777);
process.on('exit', () => rmSync(counts, { recursive: true, force: true }));
// The tests get the signal as well, and this process ends after them.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
process.exitCode = runTests(withoutYes(process.argv.slice(2)).args, counts);
await report(merge(counts));
summarize();
