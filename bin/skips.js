/**
 * A test that is skipped for want of a program or a right would let CI pass without it. So .ci/run sets NO_SKIPS, and a
 * run then fails for each skipped test that is not listed here, or left to the long tier by test/helpers/thorough.ts.
 */

/** The tests that cannot run on every machine of CI, by their full titles. */
const EXPECTED = [
  // The long tier installs these programs, and runs the same templates with them.
  /pass systemd-analyze verify$/,
  /are built by kustomize$/,
  /have rules that promtool accepts$/,
  /are no more open through PgBouncer, which takes the URL of a branch$/,
  // conda-forge has no package of it yet.
  /with PostgreSQL 19 installed|server headers of 19/,
  // conda-forge's PostgreSQL is built without copy_file_range.
  /makes whole clones of a cold database$/,
];

/** Lists the skipped tests of a mocha suite that has run. */
export function unexpectedSkips(suite) {
  if (suite.isThorough) return [];
  const skipped = suite.tests
    .filter((test) => test.isPending() && !test.isThorough)
    .map((test) => test.fullTitle());
  return [
    ...skipped.filter((title) => !EXPECTED.some((pattern) => pattern.test(title))),
    ...suite.suites.flatMap(unexpectedSkips),
  ];
}

export const mochaHooks = {
  afterAll() {
    const skipped = process.env.NO_SKIPS ? unexpectedSkips(this.test.parent) : [];
    if (skipped.length > 0)
      throw new Error(`tests were skipped, and NO_SKIPS is set:\n${skipped.join('\n')}`);
  },
};
