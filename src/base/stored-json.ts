/** Parses the JSON files that hold a host's state. They have no checksum, and a user may have edited one. */
import { Check, type XSchema } from 'typebox/schema';

export const TEXT = { type: 'string' };
export const TEXTS = { type: 'array', items: TEXT };

/** The schema of an object with these fields, and any others. Name only fields that all releases have written. */
export function withFields(properties: Record<string, XSchema>): XSchema {
  return { type: 'object', required: Object.keys(properties), properties };
}

/** Throws `damaged()` unless the text is JSON of this schema. The parser's own message could quote a password. */
export function parseStored<T>(text: string, schema: XSchema, damaged: () => Error): T {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw damaged();
  }
  if (!Check(schema, value)) throw damaged();
  return value as T;
}
