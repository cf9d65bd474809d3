// A suite in which each test has its own copy of a seeded database. Copy this directory into a project that has
// openaurora, pg and vitest, and run "npx vitest run" in it.
export default { test: { globalSetup: './global-setup.mjs' } };
