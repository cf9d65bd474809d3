/**
 * Nulls in the body of a request. Many JSON encoders write one for a field that is not set, and the validator
 * would convert it to false, 0 or an empty text: no protection, no password, no init SQL. Pure.
 */

/** The part of a JSON schema that leads to the fields. */
export interface Shape {
  readonly type?: string | readonly string[];
  readonly properties?: Readonly<Record<string, Shape>>;
  readonly items?: Shape;
}

/** Removes the fields that are null, except those whose schema gives null a meaning. */
export function withoutNulls(value: unknown, { properties, items }: Shape = {}): unknown {
  if (Array.isArray(value)) return items ? value.map((item) => withoutNulls(item, items)) : value;
  if (!properties || typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value)
      .filter(([name, field]) => field !== null || [properties[name]?.type].flat().includes('null'))
      .map(([name, field]) => [name, withoutNulls(field, properties[name])]),
  );
}
