/** The reasons for which a database cannot be upgraded, each with what to do about it. Pure. */
import { isUtf8 } from 'node:buffer';
import type { Major } from '../../engine/majors.js';
import type { Inventory } from '../../postgres/inventory.js';
import { refuseFor } from '../../postgres/needs.js';
import { firstWithVersions } from '../../postgres/type-versions.js';
import { bytesOf } from '../../pgwire/text/text.js';
import { cautionOf, type UpgradeCaution } from './cautions.js';
import type { Survey } from './survey.js';

/** What main would lose. A branch has no slots, disables subscriptions, and rolls prepared transactions back. */
export function stateObstacles(
  { prepared, subscriptions, cautions }: Survey,
  slots: readonly string[],
): string[] {
  return [
    ...prepared.map((gid) => `transaction "${gid}" is prepared: commit it or roll it back`),
    ...slots.map(
      (name) => `replication slot "${name}" would be lost: drop it, and create it again afterwards`,
    ),
    ...subscriptions.map(
      (name) => `subscription "${name}" would lose its position: drop it, and create it again afterwards`,
    ),
    ...cautions.flatMap(({ kind, database, objects }) =>
      (kind === 'system-table' ? objects : []).map(
        (name) =>
          `table ${name} of database "${database}" would be lost: move it out of the system schema, or drop it`,
      ),
    ),
  ];
}

/** pg_upgrade takes a name to be in its database's encoding, converts it to that of template1, and logs in with the old bytes. */
export function nameObstacles({ databases }: Survey): string[] {
  const template = databases.find(({ name }) => name === 'template1')?.encoding ?? 'SQL_ASCII';
  return databases
    .filter(({ name, encoding }) => {
      const encodings = [encoding, template];
      const isConverted = encoding !== template && !encodings.includes('SQL_ASCII');
      return isConverted ? /\P{ASCII}/u.test(name) : encodings.includes('UTF8') && !isUtf8(bytesOf(name));
    })
    .map(
      ({ name, oid }) =>
        `pg_upgrade cannot keep the name of database "${name}" (OID ${oid}) in its encoding: rename it to ASCII for the upgrade`,
    );
}

/** pg_upgrade would fail on these without naming the role. */
export function sessionObstacles({ sessionSettings }: Survey, to: Major): string[] {
  return sessionSettings
    .filter(({ setting }) => to.refusedForSessions?.test(setting))
    .map(
      ({ setting, alter }) =>
        `the setting ${setting} is refused: run ${alter} RESET ${setting.split('=')[0]}`,
    );
}

/** `where` names the host. */
export function installObstacles(
  survey: Survey,
  { version, extensions, libraries }: Inventory,
  where: string,
): string[] {
  const lacks = `PostgreSQL ${version} ${where} lacks`;
  // Only pg_upgrade can tell whether a module with a path of its own can be loaded.
  const missing = (names: readonly string[]): string[] =>
    names.filter((name) => !name.includes('/') && !libraries.includes(name));
  const needed = survey.databases.some((one) => one.hasColumnVersions) ? firstWithVersions(version) : null;
  return [
    ...(needed
      ? [
          `PostgreSQL ${version} ${where} is older than the minor release that has written the data: install ${needed} or later`,
        ]
      : []),
    ...missing(survey.preloaded).map((name) => `${lacks} the preloaded library "${name}": install it`),
    ...survey.databases.flatMap((database) => [
      ...database.extensions
        .filter((name) => !extensions.includes(name))
        .map((name) => `${lacks} extension "${name}" of database "${database.name}": install it, or drop it`),
      ...missing(database.libraries).map(
        (name) =>
          `${lacks} library "${name}" of functions in database "${database.name}": install it, or drop them`,
      ),
    ]),
  ];
}

/** The C library's collations are those of the host, and do not change with PostgreSQL. */
export function changedCollations(
  { databases }: Survey,
  { version, collations }: Inventory,
  where: string,
): string[] {
  return databases.flatMap((database) =>
    Object.entries(database.collations)
      .filter(([locale, old]) => collations[locale] !== old)
      .map(
        ([locale, old]) =>
          `ICU locale "${locale}" of database "${database.name}" has version ${old}, but ${collations[locale] ?? 'does not exist'} in PostgreSQL ${version} ${where}`,
      ),
  );
}

/** The indexes that changedCollations() concerns, on any of these hosts. */
export function collationCautions(
  { databases }: Survey,
  inventories: readonly Inventory[],
): UpgradeCaution[] {
  return databases.flatMap(({ name, collations, icuIndexes }) => {
    const changed = icuIndexes.filter(({ locale }) =>
      inventories.some((inventory) => inventory.collations[locale] !== collations[locale]),
    );
    return cautionOf('reindex', name, [...new Set(changed.map((index) => index.name))]);
  });
}

export function icuLocales({ databases }: Survey): string[] {
  return [...new Set(databases.flatMap(({ collations }) => Object.keys(collations)))];
}

/** Throws UPGRADE_OBSTACLE unless the list is empty. */
export function assertNoObstacles(obstacles: readonly string[], major: number): void {
  refuseFor(obstacles, 'UPGRADE_OBSTACLE', `cannot upgrade to PostgreSQL ${major}`);
}
