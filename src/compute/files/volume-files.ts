/** Files a user may edit; kept in the volume, put back into every new data directory. */
export const CONFIG_FILES = [
  'postgresql.conf',
  'postgresql.auto.conf',
  'pg_hba.conf',
  'pg_ident.conf',
] as const;

/** The one of them that ALTER SYSTEM writes. */
export const ALTERED_FILE = 'postgresql.auto.conf';

/**
 * Cumulative statistics. Only a clean stop stores them, and they are valid only for a start from exactly
 * there.
 */
export const STATISTICS_FILE = 'pg_stat/pgstat.stat';

/**
 * Names under which the volume keeps several files as one, sealed (file-bundle.ts): those that settings name,
 * and those that extensions leave at a clean stop.
 */
export const NAMED_FILES = 'aurora.named-files';
export const KEPT_FILES = 'aurora.kept-files';
/** The files that settings name, without private keys, and not sealed (named-bundles.ts). */
export const OPEN_FILES = 'aurora.open-files';

/** Volumes of releases up to 0.13 have it. Nothing reads it, and it must stay out of data directories. */
export const USED_FEATURES_FILE = 'aurora.used-features';

/** Exists once a minor release that gives columns versions has run the volume (primary/minor-release.ts). */
export const TYPE_VERSIONS_FILE = 'aurora.type-versions';

/** Tells postgresql.conf and postgresql.auto.conf from the files with access rules. */
export function isConf(name: string): boolean {
  return name.startsWith('postgresql.');
}

export const ACCESS_FILES: readonly string[] = ['pg_hba.conf', 'pg_ident.conf'];
