/** psql with this process's own streams, for tests that need a real process. */
import { processIo } from '../../src/psql/io.js';
import { runPsql } from '../../src/psql/main.js';
import { rawArguments } from '../../src/psql/raw-arguments.js';

process.exitCode = await runPsql(rawArguments(process.argv.slice(2)), processIo(), () => null);
process.stdin.destroy();
