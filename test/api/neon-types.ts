/** The check of real answers against the types that Neon publishes in its API client. */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { promisify } from 'node:util';

export interface Answer {
  /** Of Neon's client. */
  readonly method: string;
  readonly data: unknown;
}

/** JSON has texts where the types have enums. */
const PREAMBLE = `import type { Api } from '@neondatabase/api-client';
type Json<T> = T extends string ? \`\${T}\` : T extends object ? { readonly [K in keyof T]: Json<T[K]> } : T;
type Answer<M extends keyof Api<unknown>> =
  Api<unknown>[M] extends (...args: never[]) => Promise<{ data: infer D }> ? Json<D> : never;`;

/** Returns a client that adds each of its answers to `answers`. */
export function recording<T extends object>(client: T, answers: Answer[]): T {
  return new Proxy(client, {
    get:
      (target, method: string) =>
      async (...args: unknown[]) => {
        const call = target[method as keyof T] as (...all: unknown[]) => Promise<{ data: unknown }>;
        const response = await call(...args);
        answers.push({ method, data: response.data });
        return response;
      },
  });
}

/** Returns the compiler's complaints; empty: all answers fit. Further fields are allowed. */
export async function typeErrors(installed: string, answers: readonly Answer[]): Promise<string> {
  const lines = answers.map(
    ({ method, data }, i) =>
      `const got${i} = ${JSON.stringify(data)} as const; export const ${method}${i}: Answer<'${method}'> = got${i};`,
  );
  // Below `installed`, the import is found.
  await using directory = await fs.mkdtempDisposable(path.join(installed, 'answers-'));
  await fs.writeFile(path.join(directory.path, 'answers.ts'), [PREAMBLE, ...lines].join('\n'));
  const compilerOptions = { strict: true, noEmit: true, skipLibCheck: true, module: 'nodenext', types: [] };
  await fs.writeFile(path.join(directory.path, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  const tsc = path.join(createRequire(import.meta.url).resolve('typescript/package.json'), '../bin/tsc');
  return await promisify(execFile)(process.execPath, [tsc, '-p', directory.path]).then(
    () => '',
    (err: Error & { stdout?: string }) => err.stdout || err.message,
  );
}
