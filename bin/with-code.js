/**
 * A bundle (bin/bundle.js) with what V8 compiled of it before. Compiling that each time would be a good part
 * of a process's start. The code lies beside the bundle; the first process after a build, or with another
 * Node.js, writes it when it ends, if it may: where the package is read-only, each process compiles again.
 */
import {
  accessSync,
  chmodSync,
  closeSync,
  constants,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import Module, { createRequire } from 'node:module';
import path from 'node:path';
import vm from 'node:vm';
// Not by name: Node.js 18 would refuse this file before node-version.js can say why.
import zlib from 'node:zlib';

/** A file of compiled code ends with its CRC: V8 checks only header and length, and crashes on a damaged body. */
const CRC_BYTES = 4;

function withCrc(compiled) {
  const crc = Buffer.alloc(CRC_BYTES);
  crc.writeUInt32LE(zlib.crc32(compiled));
  return Buffer.concat([compiled, crc]);
}

/** Returns undefined if the file is missing or damaged, as it can be after a power failure: it is not synced. */
function readCode(file) {
  const stored = readIfThere(file);
  if (stored === undefined || stored.length <= CRC_BYTES) return undefined;
  const compiled = stored.subarray(0, -CRC_BYTES);
  return zlib.crc32(compiled) === stored.readUInt32LE(compiled.length) ? compiled : undefined;
}

function readIfThere(file) {
  try {
    return readFileSync(file);
  } catch {
    return undefined; // not there, or not for us to read
  }
}

/** Reads a bundle into its place inside a module's wrapper: V8 would copy a joined string into its heap. */
function readWrapped(bundle, size) {
  const [head, tail] = [Module.wrapper[0], Module.wrapper[1]];
  const bytes = Buffer.allocUnsafe(head.length + size + tail.length);
  let end = bytes.write(head);
  const fd = openSync(bundle, 'r');
  for (let count = 1; count > 0; end += count)
    count = readSync(fd, bytes, end, head.length + size - end, null);
  closeSync(fd);
  return bytes.toString('latin1', 0, end + bytes.write(tail, end));
}

function isWritable(directory) {
  try {
    accessSync(directory, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/**
 * Does require(bundle), faster. `worthKeeping` decides by a process's exit status whether its compiled code is kept.
 * Processes of one bundle that run other parts of it, or with other options of V8, each name a `variant`, and so a file of
 * their own; until that is there they take the one without.
 * With `grows` a process also replaces code that it was given, when it has a twentieth more; to find that out takes 10 ms.
 */
export function requireWithCode(bundle, worthKeeping, { variant = '', grows = false } = {}) {
  const directory = path.dirname(bundle);
  // The build time is part of the name, because V8 itself compares only the length of the source.
  const { mtimeMs, size } = statSync(bundle);
  const made = Math.trunc(mtimeMs).toString(36);
  const name = path.basename(bundle, '.cjs');
  const stem = path.join(directory, `${name}-${made}-${process.version}-${process.arch}`);
  const code = `${stem}${variant}.code`;
  const require = createRequire(bundle);
  const source = readWrapped(bundle, size);
  const own = readCode(code);
  const cachedData = own ?? readCode(`${stem}.code`);
  const script = new vm.Script(source, { filename: bundle, cachedData });
  // V8 refuses code that was made with other options than now.
  const givenBytes = own && !script.cachedDataRejected ? own.length : 0;
  if ((givenBytes === 0 || grows) && isWritable(directory))
    process.once('exit', (status) => worthKeeping(status) && keep(script, code, givenBytes * 1.05));
  // oclif requires the bundle once more, to get at the commands in it: it must not get a second one.
  const module = new Module(bundle);
  require.cache[bundle] = module;
  script.runInThisContext()(module.exports, require, module, bundle, directory);
  module.loaded = true;
  return module.exports;
}

/** Whole or not at all: others may be reading it. */
function keep(script, code, leastBytes) {
  const compiled = script.createCachedData();
  if (compiled.length < leastBytes) return;
  const scratch = `${code}.${process.pid}`;
  try {
    writeFileSync(scratch, withCrc(compiled));
    chmodSync(scratch, 0o644);
    renameSync(scratch, code);
  } catch {
    rmSync(scratch, { force: true }); // the directory is full: the next process compiles again
  }
}
