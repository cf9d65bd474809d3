/**
 * A compute's process that starts before it is known what for. Some commands wait for a server, and a good part of that is
 * the start of two Node.js, one after the other: here the second one starts while the first is loading. It waits for word
 * of its starter (src/cluster/daemons/spare.ts), and ends with it.
 */
import { spawn } from 'node:child_process';
import { randomInt, randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';

/** As in src/cluster/point-in-time/start.ts: numbers that name a session. */
const SESSION_PORTS = 1024;
/** As in src/cluster/daemons/daemon-process.ts. */
const NODE_FLAGS = ['--initial-old-space-size=64'];
const DIRECTORY = /^(?:-D|--pgdata|--dir)(?:=|$)|^-D/;

/**
 * Node.js reads the certificates that this variable names when it starts, which can take it
 * as long as the rest of its start. A session talks only to its cluster, which has its own.
 */
const FOR_SESSION = { AURORA_SPARE: 'past', NODE_EXTRA_CA_CERTS: undefined };

export function startForSession(env) {
  const port = randomInt(1, SESSION_PORTS);
  if (env.AURORA_HOME) start(env, [env.AURORA_HOME, 'run', `compute-session-${port}.json`], { port });
}

/** `args`: of the command. */
export function startForBranch(args, env) {
  const home = directoryIn(args) ?? env.AURORA_HOME;
  if (!home || args.some((text) => text === '--no-compute' || text === '--help')) return;
  const name = primaryOf(home);
  const volumeId = randomUUID();
  // As branchDirectory() in src/cluster/directory/layout.ts has it.
  const directory = volumeId.slice(0, 13);
  if (name) start(env, [home, 'branches', directory, 'run', `compute-${name}.json`], { volumeId });
}

/** `args`: of `start`, which starts the primary as well, or of `compute start`, which names a compute. */
export function startForCompute(args, env) {
  const home = directoryIn(args) ?? env.AURORA_HOME;
  if (!home || args.some((text) => text.startsWith('--as-of') || text === '--help')) return;
  const config = (name) => [home, 'run', `compute-${name}.json`];
  const names = [...args.filter((text) => /^[\w-]{1,32}$/.test(text)), primaryOf(home)];
  // It has run before.
  const name = names.find((text) => text && existsSync(path.join(...config(text))));
  if (name) start(env, config(name), {});
}

/** Starts the process. Its configuration is a guess: after a wrong one the process is not used. */
function start(env, configPath, made) {
  if (env.AURORA_NODE_OPTIONS || env.DEBUG) return;
  // By the name of its configuration a daemon is known in the list of processes.
  const config = path.resolve(...configPath);
  const daemon = path.join(import.meta.dirname, 'daemon.js');
  const child = spawn(process.execPath, [...NODE_FLAGS, daemon, 'compute', config], {
    detached: true,
    cwd: '/',
    env: { ...env, ...(made.port ? FOR_SESSION : { AURORA_SPARE: 'today' }) },
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  });
  child.on('error', () => undefined); // it is missed when it is wanted
  child.unref();
  child.channel?.unref();
  globalThis[Symbol.for('openaurora.spare')] = { ...made, config, child };
}

/** -D DIR, in all ways to write it. */
function directoryIn(args) {
  const at = args.findIndex((text) => DIRECTORY.test(text));
  if (at < 0) return undefined;
  const given = args[at].replace(/^--\w+=?|^-D=?/, '');
  return given === '' ? args[at + 1] : given;
}

/** A branch's compute is called like this one. Null: it is not known here. */
function primaryOf(home) {
  try {
    const { name } = JSON.parse(readFileSync(path.join(home, 'sockets', 'primary.json'), 'utf8'));
    return typeof name === 'string' && /^[\w-]{1,32}$/.test(name) ? name : null;
  } catch {
    return null; // it has never run, or its sockets are elsewhere
  }
}
