/** More rounds, points and variants of what CI tests with fewer: `npm run test:long -- thorough` runs them all. */
export const THOROUGH = process.env['THOROUGH'] !== undefined;

/** Tells bin/skips.js that the skip is expected. */
const LEFT = { isThorough: !THOROUGH };

// Mocha replaces `it` and `describe` for each file that a process runs, so they are looked up at each call.
export const thorough = (title: string, test: (this: Mocha.Context) => unknown): Mocha.Test =>
  Object.assign((THOROUGH ? it : it.skip)(title, test), LEFT);
export const thoroughSuite = (title: string, suite: (this: Mocha.Suite) => void): void =>
  void Object.assign((THOROUGH ? describe : describe.skip)(title, suite) as Mocha.Suite, LEFT);
