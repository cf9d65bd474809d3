/**
 * Ends the process with advice if this Node.js is too old to load the program. It is written in syntax that
 * every Node.js with ES modules knows, so npm's scripts run it first, as a program of its own.
 */
import zlib from 'node:zlib';

// This is the newest function that is used before platform.js can check the exact version.
if (zlib.crc32 === undefined) {
  console.error(`aurora: error: OpenAurora needs Node.js 20.19, or 22.2 or later, and this is ${process.versions.node}
aurora: hint: Install a current Node.js from https://nodejs.org/en/download, then try again.`);
  process.exit(1);
}
