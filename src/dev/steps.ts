/**
 * The list of what was done to a database: the commands that ran, and each undo, rollback and reset. It has a file for
 * each day, to which any number of processes append a line at the beginning and at the end of a step.
 */
import { randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { jsonOrNull, readIfThere, removeFile, unlessAbsentNow } from '../base/absent-files.js';
import type { Project } from './project.js';

export const KEPT_MS = 7 * 86_400_000;

export interface Step {
  readonly id: string;
  readonly title: string;
  /** The database's volume when the step began. */
  readonly volumeId: string;
  readonly beganMs: number;
  /** The process of its `aurora dev`. */
  readonly pid: number;
  /** Absent while it runs, and if it was killed. */
  readonly endedMs?: number;
  /** It gives the database another volume, so the state before it is the last one of `volumeId`. */
  readonly replaces?: true;
  /** When it had prepared the next volume, whose later commits are those of clients. */
  readonly copiedMs?: number;
  /** When the names of a branch were exchanged. The previous state may then get another password. */
  readonly exchangedMs?: number;
  /** The ID of the step that it undoes. */
  readonly undoes?: string | undefined;
}

export const stepsDirectory = ({ directory }: Project, key = ''): string =>
  path.join(directory, 'steps', key);
const fileOf = (ms: number): string => `${new Date(ms).toISOString().slice(0, 10)}.jsonl`;

/** Returns the step's ID, and the function that notes its times. */
export function beginStep(
  directory: string,
  step: Omit<Step, 'id' | 'pid' | 'beganMs' | 'endedMs'>,
): { id: string; note: (time: 'copiedMs' | 'exchangedMs' | 'endedMs') => void } {
  // Commits have finer times. No process starts and commits within a millisecond, so rounding up is safe at both ends.
  const now = (): number => Date.now() + 1;
  const [id, beganMs] = [randomBytes(3).toString('hex'), now()];
  // The newline comes first, so that a line which a full disk has cut off does not spoil the next.
  const append = (fields: Partial<Step>): void =>
    appendFileSync(path.join(directory, fileOf(beganMs)), `\n${JSON.stringify({ id, ...fields })}`);
  mkdirSync(directory, { recursive: true });
  append({ ...step, beganMs, pid: process.pid });
  return { id, note: (time) => append({ [time]: now() }) };
}

/** The oldest comes first. It also deletes the files that have expired. */
export function readSteps(directory: string): Step[] {
  const steps = new Map<string, Step>();
  for (const name of unlessAbsentNow(() => readdirSync(directory), []).sort()) {
    const file = path.join(directory, name);
    if (name < fileOf(Date.now() - KEPT_MS)) removeFile(file);
    for (const line of readIfThere(file)?.split('\n') ?? []) {
      const fields = jsonOrNull<Step>(line);
      if (fields) steps.set(fields.id, { ...steps.get(fields.id), ...fields });
    }
  }
  return [...steps.values()].filter(({ volumeId }) => volumeId !== undefined);
}

/** The words after which the name of a task, a script or a program follows. */
const RUNNER =
  /^(npm|pnpm|yarn|bunx?|npx|deno|node|tsx|run|exec|task|make|just|bundle|rails|rake|python[\d.]*|manage\.py|uv|poetry|pipenv|alembic|flask|php|artisan|mix|go|cargo|mvnw?|gradlew?|dotnet|knex|prisma|drizzle-kit|sequelize|typeorm|dbmate|aurora)$/;

/** Names a command by its program and its task. Any other argument may hold a secret. */
export function titleOf([program = '', ...args]: readonly string[]): string {
  const words = [/^[\w./+-]+$/.test(program) ? path.basename(program) : 'a program'];
  for (const word of args) {
    if (
      !RUNNER.test(path.basename(words.at(-1)!)) ||
      !/^[\w.][\w./:-]{0,39}$/.test(word) ||
      word.includes('//')
    )
      break;
    words.push(word);
  }
  return [...words, ...(words.length <= args.length ? ['...'] : [])].join(' ');
}
