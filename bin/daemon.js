#!/usr/bin/env node
/**
 * node bin/daemon.js storage|compute CONFIG.json: a daemon, from its bundle in dist/daemons/ (made by
 * bin/bundle.js). The same as dist/src/KIND/main.js CONFIG.json, with less processor time at the start.
 */
import { readFileSync } from 'node:fs';
import Module, { SourceMap } from 'node:module';
import path from 'node:path';
import { cachedDataVersionTag, setFlagsFromString } from 'node:v8';
import { requireWithCode } from './with-code.js';

const [kind, ...args] = process.argv.slice(2);
// Only commands start a backup reader.
if (!['storage', 'compute', 'reader'].includes(kind)) {
  console.error('usage: daemon.js storage|compute CONFIG.json');
  process.exit(2);
}
const BUNDLE = path.join(import.meta.dirname, '..', 'dist', 'daemons', `${kind}.cjs`);

let map;
/** Returns null if the package was removed while this daemon runs. */
function readMap() {
  try {
    return new SourceMap(JSON.parse(readFileSync(`${BUNDLE}.map`, 'utf8')));
  } catch {
    return null; // stack traces then name the bundle
  }
}
/**
 * Node.js reads no source map of a script with code of its
 * own; it is read here, when the first stack trace is wanted.
 */
function inSources(frame) {
  if (frame.getFileName() !== BUNDLE) return String(frame);
  if (map === undefined) map = readMap();
  if (map === null) return String(frame);
  const line = frame.getLineNumber() - 1;
  const column = frame.getColumnNumber() - 1 - (line === 0 ? Module.wrapper[0].length : 0);
  const { originalSource, originalLine, originalColumn } = map.findEntry(line, column);
  if (originalSource === undefined) return String(frame);
  const place = `${path.resolve(path.dirname(BUNDLE), originalSource)}:${originalLine + 1}:${originalColumn + 1}`;
  return String(frame).replace(/\(?[^( ]*:\d+:\d+\)?$/, (was) =>
    was.startsWith('(') ? `(${place})` : place,
  );
}
/**
 * Node.js asks for the trace of each error of a stream, and throws it away. Errors of these calls skip the source map:
 * reading it would stall the daemon just when a peer has died.
 */
const IO = new Set(['connect', 'read', 'shutdown', 'write', 'writev']);
Error.prepareStackTrace = (err, frames) => {
  const place = IO.has(err?.syscall) ? String : inSources;
  return [String(err), ...frames.map((frame) => `    at ${place(frame)}`)].join('\n');
};

/**
 * While any option of V8 differs from its default, V8 refuses the code that comes with Node.js for its own modules, and
 * compiles them again: an eighth of a start. So the defaults hold while code is loaded and kept. The heap is sized by now.
 */
const DEFAULTS = [
  '--max-semi-space-size=0',
  '--initial-old-space-size=0',
  '--heap-growing-percent=0',
  '--turbo-fast-api-calls',
];
const RUNNING = [
  ...process.execArgv.filter((option) => option.startsWith('--heap-growing-percent=')),
  // V8 aborts the process if it discards optimized code during such a call, as it can within Node.js 26.15's Buffer.copy().
  '--no-turbo-fast-api-calls',
];
const setFlags = (flags) => flags.forEach((flag) => setFlagsFromString(flag));

setFlags(DEFAULTS);
// A daemon that is started with other options, by hand for instance, must not replace the code of the others.
const variant = `-${cachedDataVersionTag().toString(36)}`;
// A daemon that stopped in order has compiled the code that the next one will need. The first one may have done little,
// or have lived so long that V8 dropped the code of its start: one in sixteen looks for more.
const grows = Math.random() < 1 / 16;
const { run } = requireWithCode(BUNDLE, (status) => status === 0, { variant, grows });
setFlags(RUNNING);
const status = await run(args);
setFlags(DEFAULTS);
if (process.connected) process.disconnect();
process.exit(status);
