/** More rounds, points and variants of what CI tests with fewer: `npm run test:long -- thorough` runs them all. */
export const THOROUGH = process.env['THOROUGH'] !== undefined;
export const thorough = THOROUGH ? it : it.skip;
export const thoroughSuite = THOROUGH ? describe : describe.skip;
