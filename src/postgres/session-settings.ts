/**
 * Overrides for session settings that a role, a database or the whole server may have changed, and that must
 * not interfere with our own sessions. Any role may set these.
 */
export const OUR_SESSION_SETTINGS: readonly string[] = [
  'search_path=pg_catalog',
  'statement_timeout=0',
  'lock_timeout=0',
  'transaction_timeout=0',
  'idle_session_timeout=0',
  'idle_in_transaction_session_timeout=0',
  'default_transaction_read_only=off',
  'default_transaction_isolation=read\\ committed',
  'default_transaction_deferrable=off',
  'local_preload_libraries=',
  'post_auth_delay=0',
  // The meaning of our statements.
  'standard_conforming_strings=on',
  'array_nulls=on',
  'transform_null_equals=off',
  'restrict_nonsystem_relation_kind=',
  // The text of their results.
  'DateStyle=ISO',
  'IntervalStyle=postgres',
  'extra_float_digits=1',
  'bytea_output=hex',
  'quote_all_identifiers=off',
  'client_min_messages=warning',
  // Their cost: parallel workers would also count as a use of the server.
  'debug_parallel_query=off',
  'max_parallel_workers_per_gather=0',
  'jit=off',
];

/** The same for a superuser, who can also do without other roles, libraries and login triggers. */
export const SUPERUSER_SESSION_SETTINGS: readonly string[] = [
  ...OUR_SESSION_SETTINGS,
  'role=none',
  'session_preload_libraries=',
  'event_triggers=off',
  'temp_file_limit=-1',
];

/** For a superuser's session that looks up names as the user would. */
export const WITH_USERS_NAMES: readonly string[] = SUPERUSER_SESSION_SETTINGS.filter(
  (setting) => !setting.startsWith('search_path='),
);

/** As the `options` of a connection. */
export function sessionOptions(settings: readonly string[]): string {
  return settings.map((setting) => `-c ${setting}`).join(' ');
}
