/**
 * The decoders of backups and of their settings, which return today's shapes. A destination may be read-only, so nothing
 * in it is migrated.
 */
import { DbError } from '../base/errors.js';
import { UNRECORDED_MAJOR, type OfMajorVersion } from '../engine/majors.js';
import { BYTE_ORDER_MARK } from '../base/user-file.js';

/**
 * Of volume.json and of the manifests of base backups. In format 1, up to release 0.14, all objects have gzip. Those
 * releases would overlook objects with zstd, so volume.json must have format 2 before the first is written.
 */
export const BACKUP_FORMAT = 2;
const READABLE_FORMATS = new Set([1, BACKUP_FORMAT]);

/** Releases before 0.4 recorded no major version. Throws BACKUP_FORMAT. */
export function decodeVolumeFacts<T extends OfMajorVersion & { readonly format: number }>(
  stored: T,
  volumeId: string,
): T {
  if (!READABLE_FORMATS.has(stored.format))
    throw otherFormat(`the backups of volume ${volumeId} have`, stored.format);
  return { ...stored, postgresMajor: stored.postgresMajor ?? UNRECORDED_MAJOR };
}

/**
 * Early manifests lack the request that they answer, which was then a time. Those that also lack their number of
 * blocks need uncounted-blocks.ts. Throws BACKUP_FORMAT.
 */
export function decodeBaseManifest<T extends { readonly format: number; readonly startedAt: string }>(
  stored: T,
  id: string,
): T & { readonly request: number } {
  if (!READABLE_FORMATS.has(stored.format)) throw otherFormat(`base backup ${id} has`, stored.format);
  return { request: Date.parse(stored.startedAt), ...stored };
}

function otherFormat(subject: string, format: number): DbError {
  return new DbError(
    'BACKUP_FORMAT',
    `${subject} format ${format}, this release reads up to ${BACKUP_FORMAT}`,
  );
}

interface StoredSettings {
  readonly form?: Readonly<Record<string, unknown>> | undefined;
  readonly baseEvery?: unknown;
}

/** Releases 0.10 to 0.13 kept `baseEvery` within `form`, and earlier ones had none. */
export function decodeBackupSettings(stored: StoredSettings): object {
  const { baseEvery = 'auto', ...form } = stored.form ?? {};
  return { baseEvery, ...stored, form };
}

/**
 * Lists what releases up to 0.7.0 made of a passphrase that came from a file, or from a variable with a line ending. They
 * took the bytes for UTF-8, and may have derived a key from that.
 */
export function formerReadings(line: string): string[] {
  const wide = ['', '\n', '\r\n'].flatMap((ending) =>
    [BYTE_ORDER_MARK, ''].flatMap((mark) => {
      const bytes = Buffer.from(mark + line + ending, 'utf16le');
      return [bytes, Buffer.from(bytes).swap16()].map((one) => one.toString().split(/\r?\n/)[0]!);
    }),
  );
  const ended = ['\r', '\n', '\r\n'].map((ending) => line + ending);
  return [...new Set([BYTE_ORDER_MARK + line, ...ended, ...wide])];
}
