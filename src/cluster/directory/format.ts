/** Formats of cluster.db, the manifest of a cluster, and which of them this release reads. */

/**
 * Each change of the format adds a number and a migration.
 *
 * 1: a new cluster.
 * 2: the secret's file may have two lines (net/security/secret.ts), which older releases would read as one secret. It
 *    is marked when the cluster is copied or moved.
 * 3: a host that joined a cluster. It may have no compute, whereas older releases expect one.
 * 4: a branch, which has no storage nodes of its own.
 * 5: a restore has made another volume main. An older release would keep using the former one.
 * 6: a volume with backups has changed its timeline. An older release's "backup configure" would change the
 *    names of its segments.
 * 7: a branch has its own password or init SQL. An older release would reset it without them.
 * 8: the cluster has a placement. An older release would give page nodes a vote, and remove nodes that have the only
 *    copies of pages.
 * 9: main follows another server, or has done so. An older release would start a primary in it.
 * 10: main follows a database by logical replication, or has done so. An older release would let applications write.
 */
export const FORMAT = 1;
export const FORMAT_SECRETS = 2;
export const FORMAT_HOSTS = 3;
export const FORMAT_BRANCH = 4;
export const FORMAT_MAIN = 5;
export const FORMAT_TIMELINE = 6;
export const FORMAT_SET_UP = 7;
export const FORMAT_SPREAD = 8;
export const FORMAT_FOLLOW = 9;
export const FORMAT_LOGICAL = 10;
export const FORMATS: readonly (number | undefined)[] = [
  FORMAT,
  FORMAT_SECRETS,
  FORMAT_HOSTS,
  FORMAT_BRANCH,
  FORMAT_MAIN,
  FORMAT_TIMELINE,
  FORMAT_SET_UP,
  FORMAT_SPREAD,
  FORMAT_FOLLOW,
  FORMAT_LOGICAL,
];
