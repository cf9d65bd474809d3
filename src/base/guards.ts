/**
 * Marks for guards: the rare branches that keep data safe. Ordinary use never takes them, so nobody would notice if
 * one were broken. test/commands/tiers.test.ts fails for a mark that no test of CI claims to reach.
 */
import { appendFileSync } from 'node:fs';

/** Returns `applies`. Its only effect is in tests, which name a file because the guard may be in a daemon. */
export function guard(name: string, applies: boolean): boolean {
  const file = applies && process.env['OA_TEST_GUARDS'];
  if (file) appendFileSync(file, `${name}\n`);
  return applies;
}
