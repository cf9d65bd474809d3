/**
 * Runs the `console` blocks of a page of the manual in one shell, and compares what the commands print with the page.
 *
 * A line that begins with "$ " is a command, and must succeed. Lines with psql's prompt are typed into the command before
 * them. All other lines are output: they must appear in this order, among other lines. "..." stands for any text, and
 * values that differ from run to run are not compared.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';

interface Step {
  command: string;
  typed: string[];
  shown: string[];
}

export interface Shell {
  cwd: string;
  env: NodeJS.ProcessEnv;
  uid?: number;
  gid?: number;
}

const PSQL_PROMPT = /^\w+@\w+=# /;
/** LSNs; process IDs, ports and other long numbers; and what gossip says of a node, which depends on timing. */
const VARYING = /\b[0-9A-F]+\/[0-9A-F]+\b|\d{3,}|\b(?:alive|suspect|dead|left)\b/g;
const END_OF_STEP = '@@ exit status ';
const TIMEOUT_MS = 300_000;

function stepsOf(page: string): Step[] {
  const steps: Step[] = [];
  for (const [, block] of page.matchAll(/^```console\n(.*?)^```$/gms))
    for (const line of block!.split('\n').filter((text) => text.trim() !== ''))
      if (line.startsWith('$ ')) steps.push({ command: line.slice(2), typed: [], shown: [] });
      else if (PSQL_PROMPT.test(line)) steps.at(-1)!.typed.push(line.replace(PSQL_PROMPT, ''));
      else steps.at(-1)!.shown.push(line);
  return steps;
}

const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

function scriptOf({ command, typed }: Step): string {
  if (typed.length > 0) assert.equal(typed.at(-1), '\\q', `the reader is left inside "${command}"`);
  // A live view needs a terminal, and its comment may name the key that ends it. Keys typed before it starts are lost.
  const key = command === 'aurora top' ? 'q' : /# .*\b(\w) quits$/.exec(command)?.[1];
  const program =
    key === undefined
      ? command
      : `while printf ${key}; do sleep 0.5; done | script -qec ${quoted(command)} /dev/null`;
  return `{ ${program}\n} 2>&1 <<< ${quoted(typed.join('\n'))}
status=$?; printf '\\n${END_OF_STEP}%s\\n' $status; [ $status = 0 ] || exit`;
}

const comparable = (line: string): string => line.replace(VARYING, '#').trim().replace(/\s+/g, ' ');

/** Returns the first of the shown lines that the output lacks. */
export function missingLine(shown: readonly string[], output: string): string | undefined {
  const lines = output.split('\n').map(comparable);
  let next = 0;
  return shown.find((line) => {
    const parts = comparable(line).split('...');
    const pattern = new RegExp(`^${parts.map((part) => part.replace(/[^\w ]/g, '\\$&')).join('.*')}$`);
    next = lines.findIndex((printed, i) => i >= next && pattern.test(printed)) + 1;
    return next === 0;
  });
}

/** Runs the page's commands, and returns their number. The caller stops any cluster that a failure leaves running. */
export async function runTranscript(page: string, shell: Shell): Promise<number> {
  const steps = stepsOf(page);
  const child = spawn('bash', ['-c', steps.map(scriptOf).join('\n')], {
    ...shell,
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  });
  const timer = setTimeout(() => process.kill(-child.pid!, 'SIGKILL'), TIMEOUT_MS);
  let said = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (said += text));
  await once(child, 'close').finally(() => clearTimeout(timer));
  const parts = said.split(new RegExp(`\n${END_OF_STEP}(\\d+)\n`));
  steps.forEach(({ command, shown }, i) => {
    const [output = '', status = 'none'] = parts.slice(2 * i);
    assert.equal(status, '0', `$ ${command}\n${output}\nexit status ${status}`);
    const missing = missingLine(shown, output);
    assert.equal(missing, undefined, `$ ${command}\n${output}\nThe page shows:\n${missing}`);
  });
  return steps.length;
}
