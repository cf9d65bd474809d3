/** Finds the database of a checkout. Each `aurora dev` runs this, so it imports little and asks no daemon. */
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { locateBranch, locateBranches, type LocatedBranch } from '../cluster/branches/list/located.js';
import { MAIN, type Branch } from '../cluster/branches/registry/registry.js';
import { DEFAULT_DATABASE, urlsOf, type Connection, type Urls } from '../cluster/branches/url.js';
import { offerInstallation } from '../cluster/directory/installation.js';
import { clusterLayout, homeLayout } from '../cluster/directory/layout.js';
import { isBeingSetUp } from '../cluster/directory/lock.js';
import { currentDataDir } from '../compute/dirs.js';
import { jsonOrNull, readIfThere, unlessAbsentNow } from '../base/absent-files.js';
import { DbError } from '../base/errors.js';
import { majorOf } from '../engine/majors.js';
import { CHOICES_FILE, type Choices } from './choices.js';
import type { Checkout } from './git.js';
import { isInTurn, isUnusable } from './locks.js';
import { gitBranchOf, helperPrefix, KEPT_SUFFIX } from './names.js';
import { undisputed } from './owners.js';
import { extensionMark, readyLinks } from './programs.js';
import { clusterOf, findProject, hasCluster, prefixOf, type Project } from './project.js';
import { noteDetachedUse, readClaims } from './records.js';
import { hasStorage, primaryHere, runsHere } from '../cluster/computes/here.js';

/** Not "postgres", because frameworks connect to that in order to drop and create their own. */
export const OWN_DATABASE = 'app';

export interface DevDatabase extends Urls {
  /** The name of its branch in the cluster. */
  readonly branch: string;
  /** Null if HEAD is detached. */
  readonly gitBranch: string | null;
  /** The branch's directory, for every command's -D. */
  readonly directory: string;
  /** The cluster is an existing one, which `aurora dev attach` has named. */
  readonly isAttached: boolean;
  readonly connection: Connection;
}

export type Found = LocatedBranch;

/** A database that runs or sleeps. */
export interface Ready extends Found {
  readonly project: Project;
  /** See programs.ts. */
  readonly links: string;
}

/** Null unless nothing is left to do about the database. */
export function readyDatabase(checkout: Checkout, choices: Choices): Ready | null {
  const { commonDir, head } = checkout;
  const project = findProject(commonDir);
  if (project?.commonDir !== commonDir || !project.hasRecords || !hasCluster(project)) return null;
  if (!hasStorage(clusterOf(project)) || abandonedCopies(project).length > 0) return null;
  const found =
    inheritedCopy(project) ?? lookUp(clusterOf(project), undisputed(readClaims(project), head)?.key);
  if (!found || !runsHere(found.directory) || lacksChoices(project, found, choices)) return null;
  if (isUnusable(project, found.key)) return null;
  const links = readyLinks(project, found.directory);
  if (links === null || choices.extensions?.some((name) => !existsSync(extensionMark(links, name))))
    return null;
  offerInstallation(found.directory);
  noteDetachedUse(project, checkout);
  return { ...found, project, links };
}

/** `home`: the cluster's directory. */
export function lookUp(home: string, key: string | null | undefined): Found | null {
  return locateBranch(home, key ?? undefined);
}

/** Lists the branches whose names begin so, the newest first. So children come before their parents. */
export function branchesOf(project: Project, prefix = prefixOf(project)): Found[] {
  return locateBranches(clusterOf(project), prefix)
    .filter(({ key }) => key !== MAIN)
    .sort((a, b) => b.entry.createdAt.localeCompare(a.entry.createdAt));
}

/** The temporary copies whose commands were killed. A command has its database's turn until it has the copy's lock. */
export function abandonedCopies(project: Project): Found[] {
  return branchesOf(project, helperPrefix(prefixOf(project), 'temporary')).filter(
    ({ entry, directory }) =>
      !entry.isProtected &&
      !entry.name.endsWith(KEPT_SUFFIX) &&
      !isInTurn(project, /\.temporary-(\w*)/.exec(entry.name)![1]!) &&
      !isBeingSetUp(clusterLayout(directory)),
  );
}

export function isTemporary(project: Project, { entry }: Found): boolean {
  return entry.name.startsWith(helperPrefix(prefixOf(project), 'temporary'));
}

/** The value of AURORA_DEV, by which `aurora` commands know the database of the `aurora dev` that they run under. */
export function markOf(ready: Ready): string {
  return [
    ready.project.id,
    ready.key,
    isTemporary(ready.project, ready) ? 'temporary' : 'lasting',
    ready.directory,
  ].join(' ');
}

function inheritedMark(): { id?: string; key?: string; kind?: string; directory: string } {
  const [id, key, kind, ...directory] = (process.env['AURORA_DEV'] ?? '').split(' ');
  return { id, key, kind, directory: directory.join(' ') };
}

/** A test script that itself calls `aurora dev` must stay in its temporary copy. Throws DEV_UNKNOWN. */
export function inheritedCopy(project: Project): Found | null {
  const { id, key, kind } = inheritedMark();
  if (id !== project.id || kind !== 'temporary') return null;
  const found = lookUp(clusterOf(project), key);
  if (found) return found;
  throw new DbError('DEV_UNKNOWN', 'the temporary database that this command has inherited is gone', {
    hint: 'The command that it was made for has ended. Run this one under a new "aurora dev --temporary".',
  });
}

/** The database that `directory` was given for, which an undo may have moved since. Null if somebody else has set it. */
export function inheritedDatabase(directory: string | undefined): Found | null {
  const mark = inheritedMark();
  if (mark.directory === '' || mark.directory !== directory) return null;
  const home = homeLayout(clusterLayout(directory));
  return existsSync(home.manifest) ? lookUp(home.root, mark.key) : null;
}

/** Records which choices a database has got. Its directory exists once any database has got some. */
export const appliedFile = ({ directory }: Project, key: string): string =>
  path.join(directory, 'applied', key);

/** It includes what the data directory shows of them, so that a DROP DATABASE or an ALTER SYSTEM is noticed. */
export function appliedText({ entry, directory }: Found, { allow, settings, databases }: Choices): string {
  const inData = (name: string): string => path.join(currentDataDir(primaryHere(directory).dir), name);
  const stored = settings && readIfThere(inData('postgresql.auto.conf'));
  const oids = databases && unlessAbsentNow(() => readdirSync(inData('base')).sort(), []);
  return JSON.stringify({ volumeId: entry.volumeId, allow, settings, databases, stored, oids });
}

export const lastApplied = (project: Project, key: string): Choices | null =>
  jsonOrNull<Choices>(readIfThere(appliedFile(project, key)));

/** A temporary copy gets its choices when it is made. */
export function lacksChoices(project: Project, found: Found, choices: Choices): boolean {
  const [file, wanted] = [appliedFile(project, found.key), appliedText(found, choices)];
  if (isTemporary(project, found)) return false;
  if (!existsSync(path.dirname(file))) return wanted !== appliedText(found, {});
  return wanted !== readIfThere(file) || lacksDestinations(found, choices.allow);
}

export function lacksDestinations({ key, entry }: Found, allow: Choices['allow']): boolean {
  return key !== MAIN && allow !== undefined && allow.join() !== (entry.allowedDestinations ?? []).join();
}

export const databaseNameOf = ({ source }: Project, { database }: Branch): string =>
  database ?? (source ? DEFAULT_DATABASE : OWN_DATABASE);

/** The URL names the server's own port even while a gateway runs, so that it never changes. */
export async function describe(
  { project, entry, directory }: Ready,
  { head }: Checkout,
): Promise<DevDatabase> {
  const { volume, port } = primaryHere(directory);
  const ownPassword =
    entry.password &&
    (await import('../cluster/branches/passwords/own-password.js')).openPassword(
      clusterOf(project),
      entry.password,
    );
  const connection: Connection = {
    host: volume.network?.advertise ?? '127.0.0.1',
    port,
    role: entry.password?.role ?? volume.superuser,
    password: ownPassword ?? (project.source ? null : project.password),
    database: databaseNameOf(project, entry),
  };
  const { url, jdbcUrl } = urlsOf(connection);
  return {
    branch: entry.name,
    gitBranch: gitBranchOf(head),
    directory,
    isAttached: project.source !== undefined,
    // Some drivers, such as Go's pq, require TLS by default, which a project's own cluster does not have.
    url: project.source ? url : `${url}?sslmode=disable`,
    jdbcUrl,
    connection,
  };
}

/** Says which database was chosen, where Git's state leaves room for doubt, and which choices it does not follow. */
export function choiceNotes({ head, isInSubmodule }: Checkout, ready: Ready, choices: Choices): string[] {
  const { project, entry } = ready;
  const { postgresMajor } = majorOf(entry);
  const { postgresVersion = postgresMajor, locale = project.locale } = choices;
  const differs = (wanted: string, found: string): string =>
    `warning: ${CHOICES_FILE} asks for ${wanted}, but the cluster was created ${found}. To change that, save each database with pg_dump, and delete them all with "aurora dev destroy"`;
  return [
    isInSubmodule && `note: this is a submodule, so it uses "${entry.name}" of the repository around it`,
    gitBranchOf(head) === null &&
      !isTemporary(project, ready) &&
      `note: HEAD is detached, so this work tree uses its own branch, "${entry.name}"`,
    postgresVersion !== postgresMajor && differs(`PostgreSQL ${postgresVersion}`, `with ${postgresMajor}`),
    !project.source && locale !== project.locale && differs(`locale "${locale}"`, 'without that choice'),
  ].filter((line) => line !== false);
}
