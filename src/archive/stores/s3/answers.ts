/** Parses the parts of S3's XML answers that we use. */
import type { StoredObject } from '../object-store.js';

const ENTITIES: Readonly<Record<string, string>> = { lt: '<', gt: '>', amp: '&', quot: '"', apos: "'" };

/** The code of an error, such as NoSuchKey; null when there is none. */
export function answerCode(body: Buffer): string | null {
  return textOf(body.toString('utf8', 0, 4096), 'Code');
}

export interface ListedPage {
  readonly objects: StoredObject[];
  /** The token for the next page; null when this is the last one. */
  readonly next: string | null;
}

/**
 * Parses a page of a listing. Returns null if it is truncated, is an error or a proxy's web page, or lacks a
 * required continuation token.
 */
export function listedObjects(xml: string): ListedPage | null {
  const root = /<([\w:]+)/.exec(xml)?.[1];
  if (root === undefined || /^(html|error)$/i.test(root) || !xml.includes(`</${root}>`)) return null;
  const objects = [...xml.matchAll(/<Contents>(.*?)<\/Contents>/gs)].map(([, entry]) => ({
    name: textOf(entry!, 'Key') ?? '',
    bytes: Number(textOf(entry!, 'Size')),
    modified: new Date(textOf(entry!, 'LastModified') ?? 0),
    ...(/^(GLACIER|DEEP_ARCHIVE)$/.test(textOf(entry!, 'StorageClass') ?? '') && { isArchived: true }),
  }));
  if (textOf(xml, 'IsTruncated') !== 'true') return { objects, next: null };
  const next = textOf(xml, 'NextContinuationToken');
  return next ? { objects, next } : null;
}

export function textOf(xml: string, tag: string): string | null {
  const found = new RegExp(`<${tag}>([^<]*)</${tag}>`).exec(xml)?.[1];
  if (found === undefined) return null;
  return found.replace(/&(?:#(\d+)|#x([0-9a-f]+)|(\w+));/gi, (whole, decimal, hex, name) => {
    if (decimal) return String.fromCodePoint(Number(decimal));
    if (hex) return String.fromCodePoint(parseInt(hex as string, 16));
    return ENTITIES[name as string] ?? whole;
  });
}
