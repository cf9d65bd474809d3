/**
 * Two thirds of a new cluster's pages belong to template0 and template1. Each rebuild, scrub, backup and comparison of
 * pages goes through them, so tests that make no database do without. THOROUGH keeps them.
 */
export const DROPS_TEMPLATES = process.env['THOROUGH'] === undefined;

export const DROP_TEMPLATES: readonly string[] = (DROPS_TEMPLATES ? ['template0', 'template1'] : []).flatMap(
  (name) => [`alter database ${name} is_template false`, `drop database ${name}`],
);
