/** The process that runs a program's operations; see operator.ts. */
import { operations, type Operations } from './operations.js';
import { packError, type Call, type FromOperator, type ToOperator } from './operator-messages.js';

/** A test runner may load the library again for each file, and would otherwise collect these processes. */
const IDLE_MS = 5000;

const running = new Map<number, AbortController>();
const idle = setTimeout(() => running.size === 0 && send({ type: 'idle' }), IDLE_MS);

function send(message: FromOperator): void {
  process.send!(message, () => undefined); // it fails only if the program has ended, and "disconnect" follows
}

async function run({ id, name, args, signal, env }: Call): Promise<void> {
  const aborting = new AbortController();
  running.set(id, aborting);
  if (signal === 'aborted') aborting.abort();
  try {
    for (const variable of Object.keys(process.env)) if (!(variable in env)) delete process.env[variable];
    Object.assign(process.env, env);
    const given =
      signal === 'none' ? args : args.with(-1, { ...(args.at(-1) as object), signal: aborting.signal });
    send({
      type: 'result',
      id,
      value: await Reflect.apply(operations[name as keyof Operations], null, given),
    });
  } catch (err) {
    send({ type: 'error', id, error: packError(err) });
  } finally {
    running.delete(id);
    idle.refresh();
  }
}

process.on('message', (message: ToOperator) =>
  message.type === 'call' ? void run(message) : running.get(message.id)?.abort(),
);
// What is unfinished ends with the program, as a killed command does.
process.on('disconnect', () => process.exit());
if (!process.connected) process.exit();
