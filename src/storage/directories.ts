/**
 * The names inside a storage node's directory. They have a file of their own, so that commands can use them
 * without loading the stores.
 */
export const LOG_DIRECTORY = 'log';
/** The saved index of the WAL; see saved-index.ts. */
export const LOG_INDEX_FILE = 'log.index';
export const PAGES_DIRECTORY = 'pages';
/** Damaged pages stay here until the rebuild from the peers is complete. */
export const DAMAGED_PAGES_DIRECTORY = 'pages.damaged';
/**
 * Holds a directory for each branch that the node has a copy of, named by volume id and laid out like the
 * node's own.
 */
export const BRANCHES_DIRECTORY = 'branches';
