/**
 * Loaded by .mocharc.json. An unhandled rejection would end a daemon, but Mocha only passes it on to the process's
 * other listeners, and then drops it. Thrown from here, it fails the test that is running.
 */
process.on('unhandledRejection', (reason) => {
  throw reason;
});
