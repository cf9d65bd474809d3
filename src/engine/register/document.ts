/** The document stored in a volume's register, which lists its members. */
import { DbError, errorMessage } from '../../base/errors.js';
import { parsePlacement, type Placement } from '../placement/placement.js';
import { parseConfiguration, sameConfiguration, type Configuration } from '../quorum/index.js';

/** A later release may add fields, so a change must preserve the fields that it does not know. */
export interface MembersDocument {
  readonly configuration: Configuration;
  /** The names of former members, which are never reused. */
  readonly retired: readonly string[];
  /** Replacements that are in progress: the new node, by the old one's name. */
  readonly replacing: Readonly<Record<string, string>>;
  /** Cluster directories that started a node and keep its data, by the node's name. */
  readonly homes: Readonly<Record<string, string>>;
  /** Cluster directories whose commands have changed the document. */
  readonly hosts: readonly string[];
  /** In the home volume's document only. Absent until the placement is first changed; see newestPlacement(). */
  readonly placement?: Placement;
  /** In the home volume's document only, while both of these nodes have a vote. */
  readonly passing?: PassingVote | undefined;
}

/** A vote that is on its way from one member to another. */
export interface PassingVote {
  readonly from: string;
  readonly to: string;
}

/** The document's passing vote, unless `configuration` has ended or undone it. */
export function stillPassing(
  document: MembersDocument | null,
  { members }: Configuration,
): PassingVote | undefined {
  const { passing } = document ?? {};
  const votes = (id: string): boolean => members.some((member) => member.id === id && member.voter);
  return passing && votes(passing.from) && votes(passing.to) ? passing : undefined;
}

/**
 * The placement that the next change starts from. `known` is the newest that a node has: a new cluster's first
 * placement is on its nodes only.
 */
export function newestPlacement(document: MembersDocument | null, known: Placement | null): Placement | null {
  const stored = document?.placement ?? null;
  return (stored?.version ?? 0) >= (known?.version ?? 0) ? stored : known;
}

/**
 * Whether the document is at least as new as a host's configuration, which may have been changed without the
 * document.
 */
export function isCurrent(
  { configuration }: Pick<MembersDocument, 'configuration'>,
  believed: Configuration,
): boolean {
  return configuration.generation > believed.generation || sameConfiguration(configuration, believed);
}

/**
 * The document that the next change starts from: the stored one, unless there is none yet, or the members
 * were changed without it.
 */
export function asOf(configuration: Configuration, document: MembersDocument | null): MembersDocument {
  if (document && isCurrent(document, configuration)) return document;
  const { retired = [], configuration: before } = document ?? {};
  const gone = before ? leavers(before, configuration) : [];
  return { replacing: {}, homes: {}, hosts: [], ...document, configuration, retired: [...retired, ...gone] };
}

/** The names of the nodes that are members of `before` but not of `after`. */
export function leavers(before: Configuration, after: Configuration): string[] {
  return before.members.map(({ id }) => id).filter((id) => !after.members.some((member) => member.id === id));
}

/** Throws DOCUMENT_UNREADABLE. */
export function parseDocument(text: string): MembersDocument {
  try {
    const value = JSON.parse(text) as Record<string, unknown>;
    const { configuration, retired, replacing, homes, hosts } = value;
    if (!isNames(retired) || !isNames(hosts))
      throw new DbError('WIRE_BAD_VALUE', '"retired" or "hosts" is not a list of names');
    if (!isTextByName(replacing) || !isTextByName(homes))
      throw new DbError('WIRE_BAD_VALUE', '"replacing" or "homes" is not a map of names to strings');
    if (value['passing'] !== undefined && !isTextByName(value['passing']))
      throw new DbError('WIRE_BAD_VALUE', '"passing" does not name two nodes');
    const placement =
      value['placement'] === undefined ? {} : { placement: parsePlacement(value['placement']) };
    return {
      ...value,
      configuration: parseConfiguration(configuration),
      retired,
      replacing,
      homes,
      hosts,
      ...placement,
    };
  } catch (cause) {
    throw new DbError(
      'DOCUMENT_UNREADABLE',
      `the storage nodes hold a membership document that this release cannot read: ${errorMessage(cause)}`,
      { reaction: 'usage', cause, hint: 'Use the release that wrote it, or a newer one.' },
    );
  }
}

function isNames(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((name) => typeof name === 'string');
}

function isTextByName(value: unknown): value is Record<string, string> {
  const isObject = typeof value === 'object' && value !== null && !Array.isArray(value);
  return isObject && Object.values(value).every((text) => typeof text === 'string');
}
