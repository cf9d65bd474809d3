/**
 * Chooses the RocksDB binding of this process. Both are optional dependencies, and neither runs everywhere.
 *
 * A process must never load both: the dynamic linker merges static variables of the two releases of RocksDB,
 * and the process crashes.
 */
import { closeSync, openSync, readSync } from 'node:fs';
import { DbError, errorMessage } from '../../errors.js';
import { BINDING_NAMES, type Binding, type BindingName } from './binding.js';
import { loadHarper, needsHarper } from './harper.js';
import { loadNxtedition } from './nxtedition.js';

/**
 * The x64 binary of nxtedition is compiled for AMD Zen: without these it would kill the process with SIGILL.
 */
const NXTEDITION_FLAGS = ['avx2', 'bmi2'];

const LOADERS: Record<BindingName, () => Binding> = {
  nxtedition() {
    const missing = process.platform === 'linux' && process.arch === 'x64' ? missingFlags(cpuInfo()) : [];
    if (missing.length > 0) throw new Error(`the processor lacks ${missing.join(' and ')}`);
    return loadNxtedition();
  },
  harper: loadHarper,
};
let inUse: Binding | null = null;

/** The beginning of /proc/cpuinfo, which describes the first processor; empty without /proc. */
function cpuInfo(): string {
  let fd: number;
  try {
    fd = openSync('/proc/cpuinfo', 'r');
  } catch {
    return '';
  }
  try {
    const text = Buffer.alloc(4096);
    return text.toString('latin1', 0, readSync(fd, text));
  } finally {
    closeSync(fd);
  }
}

/**
 * The instruction sets that nxtedition needs but /proc/cpuinfo does not list. Empty if it lists no flags at
 * all.
 */
export function missingFlags(info: string): string[] {
  const flags = /^flags\s*:(.*)\n/m.exec(info)?.[1]!.split(' ');
  return flags ? NXTEDITION_FLAGS.filter((flag) => !flags.includes(flag)) : [];
}

function namesWanted(wanted: string | undefined): readonly BindingName[] {
  if (!wanted) return BINDING_NAMES;
  const name = BINDING_NAMES.find((each) => each === wanted);
  if (name) return [name];
  throw new DbError('USAGE_BAD_OPTION', `AURORA_ROCKSDB is "${wanted}"`, {
    hint: `Set it to ${BINDING_NAMES.join(' or ')}, or leave it unset.`,
  });
}

/**
 * Returns the `wanted` binding, or else the first that loads. A store that harper has opened always needs
 * harper. Throws INSTALL_NATIVE, USAGE_BAD_OPTION.
 */
export function chooseBinding(
  dir: string,
  wanted: string | undefined,
  load: (name: BindingName) => Binding,
): Binding {
  const isMarked = needsHarper(dir);
  const reasons: string[] = [];
  for (const name of isMarked ? (['harper'] as const) : namesWanted(wanted))
    try {
      return load(name);
    } catch (err) {
      reasons.push(`${name}: ${errorMessage(err).trim().split('\n')[0]}`);
    }
  const what = isMarked
    ? `the page store in ${dir} was written by RocksDB 11, whose binding cannot be loaded`
    : `no binding of RocksDB can be loaded on ${process.platform}-${process.arch}`;
  throw new DbError('INSTALL_NATIVE', `${what} (${reasons.join('; ')})`, {
    reaction: 'usage',
    hint: 'Install OpenAurora again with Node.js 22.18 or later, without --omit=optional. See docs/INSTALL.md.',
  });
}

/**
 * The binding of this process, which is determined by the first store that it opens. A storage node opens a
 * volume before its branches. Throws like chooseBinding(), and NODE_STORE_OPEN.
 */
export function bindingFor(dir: string): Binding {
  inUse ??= chooseBinding(dir, process.env['AURORA_ROCKSDB'], (name) => LOADERS[name]());
  if (inUse.name === 'harper' || !needsHarper(dir)) return inUse;
  throw new DbError(
    'NODE_STORE_OPEN',
    `the page store in ${dir} was written by RocksDB 11, but this process has opened another with RocksDB 9`,
    { reaction: 'usage', hint: 'Start it again with AURORA_ROCKSDB=harper in its environment.' },
  );
}
