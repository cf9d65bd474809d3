/** CRC-32C with the processor's instruction. Its binary is in an optional package, which may be missing. */
import { createRequire } from 'node:module';
import type * as Crc32 from '@node-rs/crc32';
import { DbError } from '../base/errors.js';

function load(): typeof Crc32 {
  try {
    return createRequire(import.meta.url)('@node-rs/crc32') as typeof Crc32;
  } catch (cause) {
    throw new DbError('INSTALL_NATIVE', 'the native part of the package @node-rs/crc32 is missing', {
      hint: 'Install OpenAurora again on this machine, without --omit=optional. See docs/start/INSTALL.md.',
      cause,
    });
  }
}

export const { crc32c } = load();
