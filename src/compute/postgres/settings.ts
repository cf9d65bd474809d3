/** Settings that the daemon starts PostgreSQL with, as primary or replica, and the access rules of its own sessions. */
import os from 'node:os';
import path from 'node:path';
import type { Logger } from 'pino';
import type { RunDirs } from '../dirs.js';
import type { ComputeConfig } from '../config.js';
import type { PgInstall } from '../../postgres/install.js';
import { refusal, refusedSetting } from './refused-settings.js';
import { limitSettings, type Limits } from './standby-limits.js';

/** Name under which the shipper is PostgreSQL's synchronous standby, and of its slot. */
export const SHIPPER_NAME = 'aurora';
/**
 * Blocks that replay prefetches. On a new replica nearly every block is absent and needs a network round
 * trip, so with PostgreSQL's default of 16 it could not keep up with a busy primary.
 */
const REPLAY_PREFETCH = '128';
/** pg_ident map that lets the daemon's own sessions in. */
const IDENT_MAP = 'aurora';

/** Fixed settings that are the same on every compute; postgresSettings() says why. */
export const FIXED_VALUES: Readonly<Record<string, string>> = {
  unix_socket_permissions: '0700',
  fsync: 'off',
  full_page_writes: 'off',
  wal_log_hints: 'off',
  restart_after_crash: 'off',
  synchronous_standby_names: SHIPPER_NAME,
  logging_collector: 'off',
  archive_mode: 'off',
};

/** Further fixed settings of a replica. */
export const STANDBY_VALUES: Readonly<Record<string, string>> = {
  hot_standby: 'on',
  primary_slot_name: '',
  restore_command: '',
  wal_receiver_create_temp_slot: 'off',
  wal_receiver_status_interval: '1s',
  wal_retrieve_retry_interval: '200ms',
  recovery_target_timeline: 'latest',
  // A replica replays forever, whatever the volume's settings say. At a target it would stop, or become a
  // primary that the volume does not know.
  recovery_target: '',
  recovery_target_lsn: '',
  recovery_target_name: '',
  recovery_target_time: '',
  recovery_target_xid: '',
  archive_cleanup_command: '',
  recovery_end_command: '',
};

/**
 * Returns the settings for PostgreSQL's command line: those that the design depends on, out of reach of
 * postgresql.conf and ALTER SYSTEM. The local disk is a cache, so nothing is synced to it, and full pages
 * are logged only for ordinary standbys (slots/standbys.ts). COMMIT waits for the shipper, and so for the write quorum. After a crash a new data directory
 * is created, and this one is never recovered. Throws USAGE_CONFIG if the configuration has a refused value.
 * docs/architecture/changes-without-wal.md says what the lack of full pages means for standbys.
 */
export function postgresSettings(config: ComputeConfig, dirs: RunDirs): Record<string, string> {
  return {
    ...acceptable(config.settings),
    listen_addresses: config.tcp ? config.host : '',
    port: String(config.port),
    unix_socket_directories: config.socketDir,
    hba_file: path.join(dirs.data, 'pg_hba.conf'),
    ident_file: path.join(dirs.data, 'pg_ident.conf'),
    ...FIXED_VALUES,
  };
}

/** The commands refuse these too, but a configuration can come from elsewhere (AURORA_COMPUTE_SETTINGS). */
function acceptable(settings: Record<string, string>): Record<string, string> {
  for (const [given, value] of Object.entries(settings)) {
    const refused = refusedSetting({ name: given.replaceAll('-', '_'), value });
    if (refused) throw refusal('USAGE_CONFIG', refused, value);
  }
  return settings;
}

/**
 * Returns a replica's settings. They are a primary's, except that it receives WAL from `relay`, and has
 * limits such as max_connections at least as high as the primary's, without which a hot standby refuses to
 * start. It has no shipper, so if it ever wrote, no commit would be acknowledged.
 */
export function standbySettings(
  config: ComputeConfig,
  dirs: RunDirs,
  relay: { socketDir: string; port: number },
  limits: Limits,
): Record<string, string> {
  const quoted = (text: string): string => `'${text.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`;
  const conninfo = {
    host: relay.socketDir,
    port: String(relay.port),
    user: 'aurora',
    application_name: config.name,
  };
  const settings = acceptable(config.settings);
  const fixed = postgresSettings({ ...config, settings: {} }, dirs);
  return {
    hot_standby_feedback: 'on',
    maintenance_io_concurrency: REPLAY_PREFETCH,
    // All tablespaces of a volume are directories, imported ones too; recovery would panic at them.
    allow_in_place_tablespaces: 'on',
    ...settings,
    ...fixed,
    ...limitSettings(limits),
    primary_conninfo: Object.entries(conninfo)
      .map(([name, value]) => `${name}=${quoted(value)}`)
      .join(' '),
    ...STANDBY_VALUES,
  };
}

/**
 * Returns the variables with the rules that the postmaster loads (preload/clients/settings-files.h). The first
 * rules admit the daemon's own sessions, so that no edit can lock it out and stop WAL shipping. The user's
 * files are included after them.
 */
export function accessEnvironment(
  config: ComputeConfig,
  dirs: RunDirs,
  install: PgInstall,
): Record<string, string> {
  const accounts = new Set([os.userInfo().username, ...(install.runAs ? [install.runAs.name] : [])]);
  const quoted = (text: string): string => `"${text.replaceAll('"', '""')}"`;
  const role = quoted(config.superuser);
  const before = (file: string, rules: readonly string[]): string =>
    [...rules, `include ${quoted(path.join(dirs.data, file))}\n`].join('\n');
  return {
    AURORA_PAGEIN_HBA: before(
      'pg_hba.conf',
      ['all', 'replication'].map((database) => `local ${database} ${role} peer map=${IDENT_MAP}`),
    ),
    AURORA_PAGEIN_IDENT: before(
      'pg_ident.conf',
      [...accounts].map((account) => `${IDENT_MAP} ${quoted(account)} ${role}`),
    ),
  };
}

/**
 * Returns command-line settings that override refused values in the settings files, and logs each one. Such
 * values occur if an older release accepted them, the cluster was imported, or the file is outside the data
 * directory.
 */
export function insteadOfRefused(
  values: ReadonlyMap<string, { value: string; where: string }>,
  log: Logger,
): Record<string, string> {
  return Object.fromEntries(
    [...values].flatMap(([name, { value, where }]) => {
      const refused = refusedSetting({ name, value });
      if (!refused) return [];
      const { instead, why, hint } = refused;
      log.warn(
        { setting: name, stored: value, where, used: instead, hint },
        `the stored setting ${name} is ignored: ${why}`,
      );
      return [[name, instead]];
    }),
  );
}
