/** Finds or compiles the fabric program (program/fabric.h). Only daemons that use remote memory need it. */
import { execFile, spawnSync } from 'node:child_process';
import { promisify } from 'node:util';
import { DbError, errorMessage } from '../../base/errors.js';
import { compilerCommand, prebuildProgram, usableProgram, type NativeProgram } from '../native-program.js';

const run = promisify(execFile);

const FABRIC: NativeProgram = {
  name: 'fabric',
  sourceDirs: ['src/net/fabric/program', 'src/engine/pages/pool/reader'],
  flags: ['-pthread', '-lfabric'],
  canLoad,
};

/** See usableProgram(). Throws FABRIC_BUILD. */
export function usableFabric(dir: string): Promise<string> {
  return usableProgram(FABRIC, dir).catch(failed);
}

/** Whether this machine has a compiler and libfabric's headers. It blocks. */
export function canCompileFabric(): boolean {
  const [compiler, ...words] = compilerCommand();
  const input = '#include <rdma/fabric.h>';
  return spawnSync(compiler!, [...words, '-E', '-o', '/dev/null', '-'], { input }).status === 0;
}

/** For `npm run build`. Throws FABRIC_BUILD. */
export function prebuildFabric(): Promise<void> {
  return prebuildProgram(FABRIC).catch(failed);
}

/** Asks the dynamic linker alone, because libfabric takes a fifth of a second to start. */
function canLoad(program: string): Promise<boolean> {
  return run(program, [], { env: { ...process.env, LD_TRACE_LOADED_OBJECTS: '1' } }).then(
    ({ stdout, stderr }) => !`${stdout}${stderr}`.includes('not found'),
    () => false,
  );
}

function failed(cause: unknown): never {
  const said = /(?:error|cannot find).*/.exec((cause as { stderr?: string }).stderr ?? '')?.[0];
  throw new DbError(
    'FABRIC_BUILD',
    `could not compile the program for libfabric: ${said ?? errorMessage(cause)}`,
    {
      hint: 'It needs Linux, a C compiler and libfabric. On Debian and Ubuntu: apt-get install gcc libfabric-dev',
      cause,
    },
  );
}
