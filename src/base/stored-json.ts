/** Parses the JSON files that hold a host's state. They have no checksum, and a user may have edited one. */
import { isObject, rule, TEXT, type Rule } from './rules.js';

export const TEXTS: Rule<string[]> = rule(
  'a list of texts',
  (all) => Array.isArray(all) && all.every((one) => TEXT.accepts(one)),
);

/** The rule for an object with these fields, and any others. Name only fields that all releases have written. */
export function withFields(fields: Record<string, Rule>): Rule {
  return rule(
    'an object',
    (value) => isObject(value) && Object.keys(fields).every((name) => fields[name]!.accepts(value[name])),
  );
}

/** Throws `damaged()` unless the text is JSON that `shape` accepts. The parser's own message could quote a password. */
export function parseStored<T>(text: string, shape: Rule, damaged: () => Error): T {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw damaged();
  }
  if (!shape.accepts(value)) throw damaged();
  return value as T;
}
