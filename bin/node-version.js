/**
 * Ends the process with advice if this Node.js is too old. It is written in syntax that every Node.js with
 * ES modules knows, so npm's scripts run it first, as a program of its own.
 */
const [major, minor] = process.versions.node.split('.').map(Number);

if (major < 26 || (major === 26 && minor < 1)) {
  console.error(`aurora: error: OpenAurora needs Node.js 26.1 or later, and this is ${process.versions.node}
aurora: hint: Install a current Node.js from https://nodejs.org/en/download, then try again.`);
  process.exit(1);
}
