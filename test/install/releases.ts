/** This release, and those from which the tests of updates begin. */
import { readFileSync } from 'node:fs';

const { version, config } = JSON.parse(
  readFileSync(new URL('../../package.json', import.meta.url), 'utf8'),
) as {
  version: string;
  config: Record<'previousRelease' | 'oldestRelease', { version: string; commit: string }>;
};

export const VERSION = version;
export const PREVIOUS_RELEASE = config.previousRelease;
/** The oldest that may run beside this one. */
export const OLDEST_RELEASE = config.oldestRelease;
